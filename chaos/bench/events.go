package bench

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
)

// The subjects of the comparison, and the databases.
const (
	regent, patroni, bare         = "Regent", "Patroni", "bare PostgreSQL"
	empty, busy, archived         = "empty", "busy", "archived"
	ofInit, grown, sick, diverged = "init", "growth", "sick", "diverged"
	// quorum is an empty database on etcd, with the mode and the timings of regent init.
	quorum = "quorum"
)

const (
	// restoreDelay is what each restore_command takes on the archived database.
	restoreDelay = 500 * time.Millisecond
	// perHost is how long the writer tries each member in the long events. With the usual timeout, the outage after a silent death
	// would say more about the writer than about the cluster.
	perHost      = 150 * time.Millisecond
	idleSessions = 5000
)

// event is one row of a table.
type event struct {
	name, title string
	steps       string // see live.Compose
	// floor is the same for bare PostgreSQL, if the event needs no agent.
	floor string
	// probe replaces the steps in a row that measures no outage.
	probe func(context.Context, *live.Session) (map[string]float64, error)
	// alone replaces them in a row that creates its own cluster.
	alone func(context.Context, rig) measurement
	// onlyRegent is set if Patroni is not measured.
	onlyRegent bool
	// long gives it the fewer trials of the events that wait for a timeout.
	long bool
}

// The events that tables refer to.
const (
	switchover, stop       = "switchover", "stop"
	rate, memory           = "ways-rate", "ways-memory"
	cost, sessions, rewind = "cost", "sessions", "rewind"
)

const (
	writes = "; " + Writes
	// The cable goes first, so that no connection is closed or refused.
	hostDies  = "cut primary from everything; kill node of primary" + writes + "; wait 500ms; heal primary; start agent of primary"
	killed    = "kill node of primary" + writes + "; start agent of primary"
	agentAway = "kill agent of primary; wait 30s; start agent of primary"
	// inQuorum changes nothing after regent init. It tells the judge what is promised.
	inQuorum = "settings synchronous_mode=quorum; "
	// asAfterInit are the modes that regent init turns on, except that it chooses a quorum.
	asAfterInit = "settings synchronous_mode=true failsafe_mode=true regent.takeover_in_failsafe=true; "
)

func planned() event {
	return event{name: switchover, title: "Switchover", steps: Switchover + writes, floor: FloorSwitchover}
}

func agentKilled() event {
	return event{name: "agent", title: "The primary's agent is killed, and stays away for 30 s",
		steps: "allow lost rows; " + agentAway, long: true}
}

func silentInSync() event {
	return event{name: "host-sync", title: "The primary's host dies silently, in synchronous mode",
		steps: "settings synchronous_mode=true; " + hostDies, long: true}
}

func shortEvents() []event {
	return []event{
		planned(),
		{name: stop, title: "The primary's agent is stopped", steps: StopAgent},
		{name: "crash", title: "The postmaster is killed", steps: Crash, floor: FloorCrash},
	}
}

// quorumEvents are the rows of the README. A crash does not fit in: Patroni then has no quorum for a cycle, while its standbys still
// report one, and would meet the next trial without a successor.
func quorumEvents() []event {
	return []event{
		{name: switchover, title: planned().title, steps: inQuorum + planned().steps},
		{name: "host", title: "The primary's host dies silently", steps: inQuorum + hostDies},
		{name: agentKilled().name, title: agentKilled().title, steps: inQuorum + agentAway + writes, long: true},
	}
}

func archiveEvents() []event {
	return []event{{name: switchover, title: "Switchover, when each `restore_command` takes 0.5 s", steps: Switchover + writes}}
}

// longEvents are those that wait for a timeout.
func longEvents() []event {
	return []event{
		agentKilled(),
		{name: "host", title: "The primary's host dies silently", steps: "allow lost rows; " + hostDies, long: true},
		silentInSync(), // last, because its setting stays
	}
}

// changes are the changes of the primary that all ways to connect see.
func changes() []event {
	return []event{
		{name: "ways-switchover", title: "Switchover", steps: asAfterInit + Switchover + writes},
		{name: "ways-stop", title: "The primary's agent is stopped", steps: asAfterInit + StopAgent},
		{name: "ways-killed", title: "All processes of the primary are killed", steps: asAfterInit + killed},
		{name: "ways-host", title: "The primary's host dies silently", steps: asAfterInit + hostDies},
	}
}

// absences are too short for a failover.
func absences() []event {
	const stays = writes + "; expect timeline is the one it was"
	return []event{
		{name: "ways-agent", title: "The primary's agent is away for 4 s",
			steps: asAfterInit + "kill agent of primary; wait 4s; start agent of primary" + stays},
		{name: "ways-network", title: "The primary's network is away for 5 s",
			steps: asAfterInit + "cut primary from everything; wait 5s; heal primary" + stays},
	}
}

// costs are what the router takes. Their values are named after the ways.
func costs() []event {
	return []event{
		{name: rate, probe: func(ctx context.Context, s *live.Session) (map[string]float64, error) {
			return s.Application().Rates(ctx, ways.Router, ways.HAProxy)
		}},
		{name: memory, probe: func(ctx context.Context, s *live.Session) (map[string]float64, error) {
			rss, err := s.Application().RouterMemory(ctx, idleSessions)
			return map[string]float64{string(ways.Router): rss}, err
		}},
	}
}

// installedEvents are for the cluster that regent init makes.
func installedEvents() []event {
	return []event{
		{name: switchover, title: "Switchover", steps: inQuorum + Switchover + writes},
		{name: "killed", title: "All processes of the primary are killed", steps: inQuorum + killed},
		{name: "host", title: "The primary's host dies silently", steps: inQuorum + hostDies},
	}
}

// installedCost must come last, because it ends the judge's clients.
func installedCost() event {
	return event{name: cost, probe: func(ctx context.Context, s *live.Session) (map[string]float64, error) {
		s.StopClients()
		return Cost(ctx, s.Cluster(), nil, longWindow)
	}}
}

func sickEvents() []event {
	with := func(delay time.Duration, planned bool) func(context.Context, rig) measurement {
		return func(ctx context.Context, o rig) measurement { return o.SickArchive(ctx, delay, planned) }
	}
	return []event{
		{name: "killed-slow", title: "The primary is killed, and each `restore_command` takes 3 s", alone: with(3*time.Second, false)},
		{name: "killed-hangs", title: "The primary is killed, and `restore_command` hangs", alone: with(time.Hour, false), onlyRegent: true},
		{name: "switchover-hangs", title: "Switchover, while `restore_command` hangs", alone: with(time.Hour, true), onlyRegent: true},
	}
}

func rewindEvent() event {
	return event{name: rewind, alone: func(ctx context.Context, o rig) measurement { return o.Rewind(ctx) }}
}

// part is events that one subject goes through before the next. They share a cluster, unless they create their own.
type part struct {
	database string
	events   []event
	// remote keeps the writer off the members' hosts, and has it give up on a silent one soon.
	remote bool
	// allWays is for Regent alone, with the default timings. The other parts have one way, except that of regent init.
	allWays bool
}

// compared are the parts of the comparison of outages. They have the timings of live.Beside.
func compared() []part {
	return []part{
		{database: empty, events: shortEvents()},
		{database: archived, events: archiveEvents()},
		{database: empty, events: longEvents(), remote: true},
		{database: busy, events: []event{planned()}},
	}
}

// parts are in the order in which they run. Those with several trials come last, when the run may have to hurry.
func parts() []part {
	all := []part{
		{database: ofInit, events: append(installedEvents(), installedCost())},
		{database: quorum, events: quorumEvents(), remote: true},
		{database: diverged, events: []event{rewindEvent()}},
		{database: sick, events: sickEvents()},
	}
	for _, e := range growthEvents() { // both agents use a size's data before the next is made
		all = append(all, part{database: grown, events: []event{e}})
	}
	return append(append(all, compared()...), part{database: empty, events: slices.Concat(changes(), absences(), costs()), allWays: true})
}
