package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// trioQuorum has the commits of a wait for b or c.
func trioQuorum(s *State) {
	trioSynchronous(s)
	k := &s.Store.View.Sync
	s.Settings.SyncQuorum, k.Standbys, k.Quorum, k.History = true, []events.NodeName{"b", "c"}, 1, events.SyncHistory{Timeline: 1}
	k.Data = append(k.Data, events.SyncData{Member: "c", ID: "C", LSN: 80})
}

// trioElected gives b the vote of c, which lags.
func trioElected(s *State) {
	trioVoted(s)
	trioQuorum(s)
	s.Phase = Racing
	s.Race.Peers = []events.Peer{{Name: "c", Reachable: true, Timeline: 1, Position: 90, DataID: "C", Detached: new(events.Revision(9))}}
}

func trioPublishes(name events.NodeName, change func(*events.Member)) func(*State) {
	return func(s *State) {
		all := s.Store.View.Members
		change(&all[slices.IndexFunc(all, func(m events.Member) bool { return m.Name == name })])
	}
}

func trioClaim(s *State) string {
	k, first := s.syncKeyClaim()
	return fmt.Sprintf("%s | %s", quorum.OfKey(k), first.Text())
}

func TestWhatASuccessorInheritsInAFailover(t *testing.T) {
	const nothing = " | "
	level := func(s *State) { s.Race.Peers[0].Position = s.position() }
	strict := func(s *State) { s.Settings.SyncStrict = true }
	diedPromoting := func(s *State) { s.Store.View.Sync.History.Fork = 85 }
	trioCases[string]{
		"the voter lags":                      {trioAsIs, "any 1 of c,a | ANY 1 (c)"},
		"it is level":                         {level, "c | ANY 1 (c)"},
		"it is ahead":                         {func(s *State) { s.Race.Peers[0].Position = s.position() + 1 }, nothing},
		"it is on a later timeline":           {func(s *State) { s.Race.Peers[0].Timeline = 2 }, nothing},
		"its data was replaced":               {func(s *State) { s.Race.Peers[0].DataID = "other" }, nothing},
		"it is tagged nosync":                 {trioPublishes("c", func(m *events.Member) { m.Tags.NoSync = true }), nothing},
		"it runs Patroni":                     {trioPublishes("c", func(m *events.Member) { m.Regent = "" }), nothing},
		"the leader died in its promotion":    {diedPromoting, " | ANY 1 (c)"},
		"it did, and the voter is level":      {trioInTurn(diedPromoting, level), "c | ANY 1 (c)"},
		"an earlier release wrote the key":    {func(s *State) { s.Store.View.Sync.History.Timeline = 0 }, " | ANY 1 (c)"},
		"strict mode would need the dead one": {strict, "any 1 of c,a | " + events.SyncHolder},
		"strict mode with a level voter":      {trioInTurn(strict, level), "c | ANY 1 (c)"},
		"a forced failover without the votes": {func(s *State) { trioChosen(s); s.Race.Peers[0].Detached = nil }, nothing},
		"no quorum mode":                      {func(s *State) { s.Settings.SyncQuorum = false }, nothing},
	}.check(t, trioWith(trioElected, trioLocked), trioClaim)
}

func TestCommitsDoNotWaitForAStandbyThatMayHaveDiverged(t *testing.T) {
	const nothing, named = " | ", "c | ANY 1 (c)"
	waitsForBoth := func(s *State) { s.Settings.SyncCount, s.Store.View.Sync.Quorum = 2, 0 }
	silent := func(s *State) { s.Race.Peers[0] = events.Peer{Name: "c"} }
	attached := func(s *State) { s.Race.Peers[0].Detached = nil }
	seized := func(s *State) { s.Takeover.Sent = &SeizeLeader{} }
	led := func(s *State) { s.Store.View.Sync.Leader, s.Store.View.Sync.Standbys = "b", []events.NodeName{"c"} }
	restarted := func(s *State) { led(s); s.Phase, s.Store.View.Sync.History.Fork = Following, s.position() }
	trioCases[string]{
		"it has voted":                           {seized, named},
		"it has not, and the leader may live":    {trioInTurn(attached, seized), nothing},
		"it has not, and the lease is over":      {attached, named},
		"it has not answered":                    {silent, nothing},
		"it is still replaying":                  {func(s *State) { s.Race.Peers[0].AtLeast = true }, nothing},
		"all of its WAL is from this member":     {trioInTurn(silent, led), named},
		"the agent has restarted since the race": {restarted, nothing},
		"it has, and that race needed all votes": {func(s *State) { restarted(s); s.Settings.SyncCount = 1 }, named},
	}.check(t, trioWith(trioElected, trioLocked, waitsForBoth), trioClaim)
}

func TestWhatASuccessorInheritsInAHandover(t *testing.T) {
	handed := trioInTurn(func(s *State) { s.Store.Handed = s.position() },
		trioPublishes("a", func(m *events.Member) { m.Role, m.State = "demoted", "stopped" }))
	remoteOnly := trioInTurn(func(s *State) { s.Settings.Site, s.Settings.CrossSite = "x", events.CrossSiteRemoteOnly },
		trioPublishes("a", func(m *events.Member) { m.Site = "y" }), trioPublishes("c", func(m *events.Member) { m.Site = "x" }))
	strict := func(s *State) { s.Settings.SyncStrict = true }
	waitsForBoth := func(s *State) { s.Settings.SyncCount, s.Store.View.Sync.Quorum = 2, 0 }
	leaderIs := func(role string) func(*State) {
		return trioInTurn(strict, trioPublishes("a", func(m *events.Member) { m.Role, m.State = role, "running" }))
	}
	const blocked = "any 1 of a,c | " + events.SyncHolder
	trioCases[string]{
		"strict mode would need the leader's vote": {strict, blocked},
		"it would, and the leader's key is old":    {leaderIs("primary"), blocked},
		"it would, and the key is less old":        {leaderIs("demoted"), blocked},
		"it would, and the leader is a standby":    {leaderIs("replica"), "any 1 of a,c | ANY 1 (a,c)"},
		"strict mode needs no vote":                {trioInTurn(strict, waitsForBoth), "a,c | ANY 2 (a,c)"},
		"both others":                              {trioAsIs, "any 1 of a,c | ANY 1 (a,c)"},
		"the leader has left":                      {trioWithout("a"), "any 1 of c,a | ANY 1 (c)"},
		"one is in the wrong site":                 {remoteOnly, " | ANY 1 (a)"},
		"the names may not apply in time": {func(s *State) {
			s.Sync.Unverified, s.Sync.First = true, events.SyncNames{Names: []events.NodeName{"c"}, Any: 1}
		}, " | ANY 1 (c)"},
	}.check(t, trioWith(trioQuorum, trioLocked, handed), trioClaim)
}

func TestWhenAVoteFromAnEarlierTimelineCounts(t *testing.T) {
	followed := func(s *State) {
		p := &s.Postgres.State
		p.Timeline, p.Parent, p.ForkedAt, s.Store.View.Sync.History.Fork = 2, 1, 90, 90
	}
	diverged := func(s *State) { s.Race.Peers[0].Position = 500 }
	recorded := func(s *State) { s.Store.View.Sync.History = events.SyncHistory{Timeline: 2} }
	leaderOnThird := func(lines ...events.HistoryLine) func(*State) {
		return func(s *State) {
			s.Store.View.Sync.History, s.Store.View.History.Lines = events.SyncHistory{Timeline: 3}, lines
		}
	}
	trioCases[bool]{
		"the leader has gone on from this one": {
			trioInTurn(diverged, leaderOnThird(events.HistoryLine{Timeline: 1, LSN: 90}, events.HistoryLine{Timeline: 2, LSN: 600})), true},
		"the leader has skipped this timeline":  {trioInTurn(diverged, leaderOnThird(events.HistoryLine{Timeline: 1, LSN: 500})), false},
		"the voter is at the fork":              {trioAsIs, true},
		"it has unacknowledged WAL beyond that": {diverged, true},
		"the leader has recorded the timeline":  {trioInTurn(diverged, recorded), true},
		"this timeline forks too early":         {func(s *State) { s.Postgres.State.ForkedAt = 85 }, false},
		"it does, but after the voter's WAL":    {func(s *State) { s.Postgres.State.ForkedAt, s.Race.Peers[0].Position = 85, 85 }, true},
		"its fork is not known":                 {func(s *State) { s.Postgres.State.Parent = 0 }, false},
		"the leader has made no such timeline":  {func(s *State) { s.Store.View.Sync.History.Fork = 0 }, false},
		"the key has no history":                {func(s *State) { s.Store.View.Sync.History = events.SyncHistory{} }, false},
		"the voter's timeline is not known":     {func(s *State) { s.Race.Peers[0].Timeline = 0 }, false},
		"the voter's timeline is later":         {func(s *State) { recorded(s); s.Race.Peers[0].Timeline = 3 }, false},
		"this one was promoted by hand to the leader's number": {func(s *State) {
			recorded(s)
			s.Store.View.History = events.History{Version: 3, Lines: []events.HistoryLine{{Timeline: 1, LSN: 90}}}
			s.Postgres.Wrote, s.Postgres.State.Received = true, 0
		}, false},
	}.check(t, trioWith(trioElected, followed), func(s *State) bool { return s.race().Elected() })
}

func TestAStandbyBeyondTheClaimedForkDoesNotFollowUnchecked(t *testing.T) {
	trioCases[bool]{
		"it is at the fork": {func(s *State) { s.Store.View.Sync.History.Fork = s.position() }, false},
		"it is beyond":      {func(s *State) { s.Store.View.Sync.History.Fork = s.position() - 1 }, true},
	}.check(t, trioWith(trioQuorum), (*State).needsComparison)
}

func TestTheSyncKeyIsWeakenedOnlyOnFreshFacts(t *testing.T) {
	const kept, emptied = "nothing", "write []"
	served := func(s *State) { s.Postgres.Served, s.Postgres.Led = s.pg().PID, s.pg().Timeline }
	noStream := func(change func(*events.PostgresState)) func(*State) {
		return func(s *State) {
			p := s.pg()
			p.Standbys = nil
			change(&p)
			s.observe(p)
		}
	}
	crashed := noStream(func(p *events.PostgresState) { p.Checkpointer++ })
	standbyDown := trioPublishes("c", func(m *events.Member) { m.State = "crashed" })
	reports := func(s *State) {
		next := s.view()
		next.Members = slices.Clone(next.Members)
		next.Members[1].ReplicationState = ""
		(&effects{State: s}).noteStreamReports(next)
		s.Store.View = next
	}
	observed := func(after time.Duration) func(*State) {
		return func(s *State) {
			absorbPostgres(&effects{State: s, entry: events.Entry{Event: events.PostgresObserved{State: s.pg(), Began: s.Now.Add(after)}}})
		}
	}
	overdue := func(s *State) { crashed(s); s.Now, s.Settings.RetryTimeout = s.Now.Add(10*time.Second), time.Minute }
	trioCases[string]{
		"the stream has ended under a working primary": {noStream(func(*events.PostgresState) {}), emptied},
		"the primary gives no answer":                  {noStream(func(p *events.PostgresState) { p.Ready = false }), kept},
		"it was restarted":                             {noStream(func(p *events.PostgresState) { p.PID++ }), kept},
		"it was promoted":                              {noStream(func(p *events.PostgresState) { p.Timeline++ }), kept},
		"it has crashed between two observations":      {crashed, kept},
		"the standby may have voted since":             {func(s *State) { crashed(s); s.Now = s.Now.Add(endVotesEvery) }, "write [c]"},
		"the standby has not returned in time":         {func(s *State) { overdue(s); s.Postgres.At = s.Now }, emptied},
		"it may have since the last observation":       {overdue, "write [c]"},
		"the standby has crashed too":                  {trioInTurn(crashed, standbyDown), emptied},
		"the standby has left":                         {trioInTurn(crashed, trioWithout("c")), emptied},
		"only the standby knows of the stream's end":   {reports, kept},
		"an observation from before that arrives":      {trioInTurn(reports, observed(-1)), kept},
		"a later one still has a stream":               {trioInTurn(reports, observed(0)), emptied},
		"the standby gives its own agent no answer": {
			trioPublishes("c", func(m *events.Member) { m.State, m.ReplicationState, m.Timeline = "starting", "", 0 }), kept},
	}.check(t, trioWith(trioSyncPrimary, served), trioSyncStep)
}

func TestALeaderThatIsStoppingReleasesNobody(t *testing.T) {
	for how, leaves := range map[string]func(*State){
		"asks to be released": trioPublishes("c", func(m *events.Member) { m.Tags.NoSync = true }),
		"has no stream":       func(s *State) { s.Postgres.State.Standbys = nil },
		"has left":            trioWithout("c"),
	} {
		stops := func(s *State) { s.Shutdown = "SIGTERM" }
		trioCases[string]{
			"the standby " + how:                       {trioAsIs, "write []"},
			"the leader stops, and the standby " + how: {stops, "nothing"},
			"commits don't wait, and the standby " + how: {
				func(s *State) { stops(s); s.Postgres.State.SyncNames = "" }, "write []"},
		}.check(t, trioWith(trioSyncPrimary, leaves), trioSyncStep)
	}
}

func TestALeaderThatIsStoppingReplacesItsStandbyByOneThatStays(t *testing.T) {
	replaceable := func(s *State) {
		s.Store.View.Members = append(s.Store.View.Members, trioMember("d", "replica"))
		other := s.Postgres.State.Standbys[0]
		other.Name, other.SyncState = "d", "async"
		s.Postgres.State.Standbys = []events.StandbyState{other}
	}
	stoppingFor := func(d time.Duration) func(*State) {
		return func(s *State) { s.Shutdown, s.ShutdownAt = "SIGTERM", s.Now.Add(-d) }
	}
	otherStops := trioPublishes("d", func(m *events.Member) { m.State = "stopping" })
	trioCases[string]{
		"the other one may be stopping too": {stoppingFor(stopsTogetherWithin - 1), "nothing"},
		"it has not said so":                {stoppingFor(stopsTogetherWithin), "write [d,c]"},
		"it has":                            {trioInTurn(stoppingFor(time.Minute), otherStops), "nothing"},
	}.check(t, trioWith(trioSyncPrimary, replaceable), trioSyncStep)
}

func TestAPromotionHasFailedOnlyOnAPositiveFact(t *testing.T) {
	ended := func(class events.Class, then ...func(*State)) func(*State) {
		return func(s *State) {
			(&effects{State: s}).outcomePromote(events.ActionFinished{Class: class})
			trioInTurn(then...)(s)
		}
	}
	long := func(s *State) { s.Postgres.After = s.Now.Add(-s.hungTimeout()) }
	overrun := func(s *State) { s.Postgres.State.Refused, s.Postgres.State.Data.Standby = true, false }
	promoting := func(s *State) { s.Phase, s.Postgres.After, s.Postgres.At = Promoting, s.Now, s.Now }
	open := ended(events.Unknown)
	trioCases[string]{
		"done, and no answer":                  {ended(events.Done, trioNoAnswer), "promoted"},
		"done, and the server is down":         {ended(events.Done, trioStopped), "failed"},
		"refused":                              {ended(events.Refused), "failed"},
		"not begun, and no answer":             {ended(events.Unavailable, trioNoAnswer), "failed"},
		"unknown, and no answer":               {ended(events.Unknown, trioNoAnswer), "promotion-unanswered"},
		"unknown, and no answer for long":      {ended(events.Unknown, trioNoAnswer, long), "failed"},
		"unknown, and no connection is left":   {ended(events.Unknown, trioNoAnswer, long, overrun), "promotion-unanswered"},
		"unknown, and still in recovery":       {open, "promote-again"},
		"the same, again and again":            {trioInTurn(open, open, open, open), "failed"},
		"the same, and then there's no answer": {trioInTurn(open, open, open, open, trioNoAnswer), "promotion-unanswered"},
	}.check(t, trioWith(trioLocked, promoting), func(s *State) string {
		rules := promotingRules()
		return rules[slices.IndexFunc(rules, func(r rule) bool { return trioApplies(r.id)(s) })].id
	})
}
