package figures

import (
	"context"
	"time"

	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
)

// The subjects of the comparison, and the databases.
const (
	regent, patroni, bare = "Regent", "Patroni", "bare PostgreSQL"
	empty, busy, archived = "empty", "busy", "archived"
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
}

// The events that goals refer to.
const (
	switchover, stop = "switchover", "stop"
	silentHost       = "ways-host"
	rate, memory     = "ways-rate", "ways-memory"
)

const (
	writes = "; " + trials.Writes
	// The cable goes first, so that no connection is closed or refused.
	hostDies = "cut primary from everything; kill node of primary" + writes + "; wait 500ms; heal primary; start agent of primary"
	// asAfterInit are the modes that regent init turns on, except that it chooses a quorum.
	asAfterInit = "settings synchronous_mode=true failsafe_mode=true regent.takeover_in_failsafe=true; "
)

func shortEvents() []event {
	return []event{
		{name: switchover, title: "Switchover", steps: trials.Switchover + writes, floor: trials.FloorSwitchover},
		{name: stop, title: "The primary's agent is stopped", steps: trials.StopAgent},
		{name: "crash", title: "The postmaster is killed", steps: trials.Crash, floor: trials.FloorCrash},
	}
}

func archiveEvents() []event {
	return []event{{name: switchover, title: "Switchover, when each `restore_command` takes 0.5 s", steps: trials.Switchover + writes}}
}

// longEvents are those that wait for a timeout.
func longEvents() []event {
	return []event{
		{name: "agent", title: "The primary's agent is killed, and stays away for 30 s",
			steps: "allow lost rows; kill agent of primary; wait 30s; start agent of primary"},
		{name: "host", title: "The primary's host dies silently", steps: "allow lost rows; " + hostDies},
		// This one comes last, because its setting stays.
		{name: "host-sync", title: "The primary's host dies silently, in synchronous mode", steps: "settings synchronous_mode=true; " + hostDies},
	}
}

// changes are the changes of the primary that all ways to connect see.
func changes() []event {
	return []event{
		{name: "ways-switchover", title: "Switchover", steps: asAfterInit + trials.Switchover + writes},
		{name: "ways-stop", title: "The primary's agent is stopped", steps: asAfterInit + trials.StopAgent},
		{name: "ways-killed", title: "All processes of the primary are killed",
			steps: asAfterInit + "kill node of primary" + writes + "; start agent of primary"},
		{name: silentHost, title: "The primary's host dies silently", steps: asAfterInit + hostDies},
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

// part is the events that share one cluster for each subject.
type part struct {
	database string
	events   []event
	long     bool
	// allWays is for Regent alone, with the default timings. The other parts have one way, and the timings of live.Beside.
	allWays bool
	// overhead has the default timings, no application, and one trial for each event.
	overhead bool
}

// parts are in the order in which they run. Those that no goal depends on come last, when the run may have to hurry.
func parts() []part {
	return []part{
		{database: empty, events: shortEvents()},
		{database: archived, events: archiveEvents()},
		{database: empty, events: append(append(changes(), absences()...), costs()...), allWays: true},
		{database: empty, events: overheads(), overhead: true},
		{database: empty, events: longEvents(), long: true},
		{database: busy, events: shortEvents()},
	}
}
