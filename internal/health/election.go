package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// A forecast has no rules of its own. It gives the members' reports to package succession, as a real leader race would
// give it their answers. Only the words for an obstacle are chosen here.

// election is the predicted outcome of a leader race.
type election struct {
	// winner is the zero value if nobody would win. obstacles then has a phrase for each member, which begins with its name.
	winner    Report
	obstacles []string
	// waits is how long the winner would wait for other members, after the leader lock has become free.
	waits time.Duration
}

// elect predicts the race after the death of the leader, and of the members that are lost with it.
func (a *assessor) elect(lost func(Report) bool) election {
	left := slices.DeleteFunc(slices.Clone(a.Reports), func(r Report) bool { return r.Member == a.Leader || lost(r) })
	levelOut(left)
	var e election
	timeouts := succession.Situation{Settings: a.settings(Report{})}
	for _, waited := range []time.Duration{0, timeouts.ComebackWait(), timeouts.RecoveryWait()} {
		a.fetch(left, waited)
		e = election{waits: waited}
		for _, r := range left {
			race := a.race(r, left, waited)
			if why := a.obstacle(r, race); why != "" {
				e.obstacles = append(e.obstacles, string(r.Member)+" "+why)
			} else if outranked, _ := race.Outranked(); e.winner.Member == "" || !outranked {
				e.winner = r
			}
		}
		if e.winner.Member != "" {
			e.winner = a.report(e.winner.Member)
			break
		}
	}
	return e
}

// successor predicts the race after the death of the leader alone.
func (a *assessor) successor() election { return a.elect(func(Report) bool { return false }) }

// levelOut gives the standbys that keep up the same position. Their reports are from slightly different moments.
func levelOut(reports []Report) {
	var furthest events.LSN
	for _, r := range reports {
		if r.Streaming {
			furthest = max(furthest, r.Position)
		}
	}
	for i, r := range reports {
		if gain := furthest - r.Position; r.Streaming && gain <= succession.LittleWAL {
			reports[i].Position, reports[i].Replayed = furthest, r.Replayed+gain
		}
	}
}

// fetch lets members get WAL from those that are ahead and don't take the leader lock.
func (a *assessor) fetch(left []Report, waited time.Duration) {
	for i, r := range left {
		race := a.race(r, left, waited)
		if from, _ := race.Source(); from != "" && a.bar(r, race) == "" {
			left[i].Position = max(r.Position, a.report(from).Position)
		}
	}
}

func (a *assessor) settings(r Report) *events.Settings {
	return &events.Settings{
		TTL: a.Rules.TTL, PrimaryStartTimeout: a.Rules.StartTimeout, MaximumLagOnFailover: a.Rules.MaximumLag, Sync: a.Rules.Synchronous,
		Pause: a.Rules.Paused, Failsafe: a.Rules.Failsafe, CheckTimeline: a.Rules.CheckTimeline, Tags: r.Key.Tags,
	}
}

// race is what a member would know when the leader lock has been free for that long, and only those left answer.
func (a *assessor) race(r Report, left []Report, waited time.Duration) *succession.Race {
	const free = events.Instant(1000 * time.Hour) // long after everything that the zero value dates
	indexOf := func(name events.NodeName) int {
		return slices.IndexFunc(left, func(l Report) bool { return l.Member == name })
	}
	view := a.View // the keys of the lost members expire with the leader lock
	view.Members = slices.DeleteFunc(slices.Clone(view.Members), func(m events.Member) bool { return indexOf(m.Name) < 0 })
	race := &succession.Race{
		Self: r.Member, Now: free.Add(waited), Settings: a.settings(r), View: &view, Position: r.Position,
		Sync: a.Rules.Synchronous && a.View.Sync.Leader != "", SyncData: a.View.Sync.Data, StandbyCluster: a.Rules.Standby,
		Postgres: &events.PostgresState{
			Ready: r.Answers, Timeline: r.Key.Timeline, Replayed: r.Replayed, Watchdog: r.Key.Barred, Data: events.DataDir{ID: r.Key.DataID},
		},
		AskedUnder: a.View.Sync.Version, Unlocked: true, FreeFor: waited, LeaderSince: free, BehindSince: free, GainedAt: free, Voted: true,
		Lasted: r.Streaming || r.Position >= a.leader.Position,
		Last:   succession.LastCluster{Known: true, Leader: a.Leader, Position: a.View.Status.Optime, Members: a.View.Members},
	}
	if r.Key.Unfit != "" {
		race.Failures = 1
	}
	for _, other := range a.Reports {
		if i := indexOf(other.Member); i < 0 {
			race.Peers = append(race.Peers, events.Peer{Name: other.Member})
		} else if other.Member != r.Member {
			race.Peers = append(race.Peers, a.peer(left[i]))
		}
	}
	return race
}

// peer is what a member would answer in a race.
func (a *assessor) peer(r Report) events.Peer {
	p := events.Peer{
		Name: r.Member, Answered: r.Unreachable == "", Reachable: r.Answers, AtLeast: r.Unreachable == "" && !r.Answers, Primary: r.Primary,
		Timeline: r.Key.Timeline, Position: r.Position, Replayed: r.Replayed, DataID: r.Key.DataID, Tags: r.Key.Tags,
		Barred: r.Key.Barred != "" || r.Unusable != "",
	}
	if r.Trouble.Code != StoreUnreachable { // otherwise it doesn't learn that the leader lock is free
		p.Detached = &a.View.Sync.Version
	}
	return p
}

// bar says why a member would not even try for the leader lock, as a phrase to follow its name, or "" if it would.
func (a *assessor) bar(r Report, race *succession.Race) string {
	c := succession.Candidate{
		Situation: race.Situation, Unusable: r.Unusable, HasLease: true, StoreDown: r.Trouble.Code == StoreUnreachable,
		StandbyUp: r.Answers && !r.Primary && r.Phase != events.PhaseAside,
	}
	_, blocked := r.finding(PromotionBlocked)
	switch may, why := c.MayRace(); {
	case may && blocked:
		return "can't run its pre_promote script"
	case r.Trouble.Code == AgentLoginRefused && !r.Answers:
		return "has an agent that can't log in"
	case may:
		return ""
	case r.TLS != nil:
		return "can't be asked because of a TLS error"
	case r.Unreachable != "":
		return "doesn't answer"
	case r.Trouble.Code == DataHidden:
		return "runs on hidden data"
	case r.Key.Tags.NoFailover && !r.Key.Misconfigured:
		return "is tagged nofailover"
	case !r.Answers:
		return "has no PostgreSQL that answers"
	case r.Primary:
		return "runs as a primary"
	case c.StoreDown:
		return "can't reach the store"
	case r.Unusable != "":
		return "can't apply the configuration"
	case r.Key.Barred != "" && r.Trouble.Code == PostgresStalled:
		return "has a PostgreSQL that can't work"
	case r.Key.Barred != "":
		return "needs a watchdog, which doesn't work"
	case race.Outsider(r.Member):
		return "is not a synchronous standby"
	default:
		return "may not lead (" + why + ")"
	}
}

// obstacle says why a member would not win the race, as a phrase to follow its name, or "" if it would.
func (a *assessor) obstacle(r Report, race *succession.Race) string {
	if why := a.bar(r, race); why != "" {
		return why
	}
	lacksVotes, _ := race.LacksVotes()
	switch defers, why := race.MustDefer(); {
	case !defers:
		return ""
	case lacksVotes:
		return fmt.Sprintf("needs the answers of %d quorum standbys, and only %d answer", a.View.Sync.Quorum+1, len(race.Votes()))
	case race.TooFarBehind(r.Member, r.Position):
		return "is " + events.Size(a.behind(r)) + " behind, more than maximum_lag_on_failover"
	default:
		return "would wait (" + why + ")"
	}
}

func (a *assessor) inSync(name events.NodeName) bool {
	return a.Rules.Synchronous && quorum.Has(a.View.Sync.Standbys, name)
}
