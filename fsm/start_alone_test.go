package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func trioLeaderDown(s *State) {
	trioPublishes("a", func(m *events.Member) { m.State = "start failed" })(s)
}

func trioUnanswered(s *State) { s.Rejoin.comparisonFailed(s.Now, s.Settings.LoopWait) }

func trioTaggedNoStream(s *State) { s.Settings.Tags.NoStream = true }

func TestOnlyAComparedMemberFollowsByTheArchive(t *testing.T) {
	trioCases[bool]{
		"it was compared":         {trioAsIs, true},
		"it never was":            {func(s *State) { s.Postgres.Compared = 0 }, false},
		"it has written since":    {func(s *State) { s.Postgres.Wrote = true }, false},
		"it may be the successor": {trioNoLeader, false},
		"it is to stream":         {func(s *State) { s.Settings.Tags.NoStream = false }, false},
	}.check(t, trioWith(trioTaggedNoStream, func(s *State) { s.Postgres.Compared = s.Now }), (*State).FollowsByArchive)
}

func TestUnderALeaderAServerIsStartedAloneOnlyIfItCannotBeCompared(t *testing.T) {
	justStopped := func(s *State) { s.Since = s.Now }
	trioCases[bool]{
		"a comparison can be tried":          {trioAsIs, false},
		"the leader's PostgreSQL is down":    {trioLeaderDown, true},
		"the same, with a reinit waiting":    {trioInTurn(trioLeaderDown, trioReinit), true},
		"the same, but not for long":         {trioInTurn(trioLeaderDown, justStopped), false},
		"the leader stays a standby":         {trioPublishes("a", func(m *events.Member) { m.Role = "replica" }), true},
		"it has only just got the lock":      {trioInTurn(trioLeaderDown, func(s *State) { s.Store.LeaderSince = s.Now }), false},
		"it has published no address":        {trioPublishes("a", func(m *events.Member) { m.ConnURL = "" }), true},
		"a comparison has just failed":       {trioUnanswered, true},
		"the next one is due":                {trioInTurn(trioUnanswered, func(s *State) { s.Now = s.Rejoin.JudgeAfter }), false},
		"it was with another leader":         {trioInTurn(trioUnanswered, func(s *State) { s.Rejoin.Leader = "c" }), false},
		"nostream, and the first has failed": {trioInTurn(trioTaggedNoStream, justStopped, trioUnanswered), true},
		"nostream, stopped for a reinit":     {trioInTurn(trioTaggedNoStream, trioReinit), false},
		"nostream, stopped for a rewind":     {trioInTurn(trioTaggedNoStream, trioVerdict(events.VerdictRewind)), false},
	}.check(t, trioWith(trioRejoining, trioStopped), trioApplies("start-alone"))

	controlSays := func(state string) func(*State) { return func(s *State) { s.Postgres.State.Data.ControlState = state } }
	trioCases[bool]{
		"a standby tagged nostream needs no leader": {controlSays("shut down in recovery"), true},
		"a former primary waits for its successor":  {controlSays("shut down"), false},
	}.check(t, trioWith(trioRejoining, trioStopped, trioTaggedNoStream, trioLeaderDown, justStopped), trioApplies("start-alone"))

	trioCases[bool]{
		"a former primary stays down beside a running leader": {trioAsIs, false},
		"but not if the leader's PostgreSQL is down":          {trioLeaderDown, true},
		"nor if it is tagged nostream":                        {trioTaggedNoStream, true},
	}.check(t, trioWith(trioRejoining, trioStopped, trioUnanswered, controlSays("shut down")), trioApplies("start-alone"))
}

func TestASlowStartWithoutAnUpstreamGoesOnIfThereIsNoneToGet(t *testing.T) {
	awaitsWAL := func(s *State) { s.Postgres.State.AwaitsWAL = true }
	trioCases[bool]{
		"the leader may answer":           {trioAsIs, true},
		"its PostgreSQL is down":          {trioLeaderDown, false},
		"it has not answered":             {trioUnanswered, false},
		"the same, and the WAL has ended": {trioInTurn(trioUnanswered, awaitsWAL), true},
		"it is tagged nostream":           {trioTaggedNoStream, false},
	}.check(t, trioWith(trioRejoining, trioStarting, trioNoAnswer), trioApplies("leader-appeared"))
}

func TestAStandbyThatWasDownReplacesALeaderThatCannotStart(t *testing.T) {
	t.Parallel()
	w := calmWorld(t, 1, nil)
	members := w.byRole()
	for _, n := range members[1:] {
		w.perform(n, "k")
	}
	old := members[0]
	old.pg.noStart = true
	old.pg.die(false, false)
	w.run(time.Second, nil)
	w.perform(members[1], "s")
	w.run(leaderGrace, nil)
	w.expect("a failover", func() bool { return w.primary() == members[1] })
}

func TestACascadingStandbyComparesWithItsUpstreamWhileTheLeaderDoesNotAnswer(t *testing.T) {
	cascades := func(s *State) { s.Settings.Tags.ReplicateFrom = "c" }
	trioCases[events.NodeName]{
		"after a failure":              {trioAsIs, "c"},
		"after two":                    {trioUnanswered, "a"},
		"at first":                     {func(s *State) { s.Rejoin.Unanswered = 0 }, "a"},
		"it does not cascade":          {func(s *State) { s.Settings.Tags.ReplicateFrom = "" }, "a"},
		"it has been a primary":        {func(s *State) { s.Postgres.Wrote = true }, "a"},
		"its data is a primary's":      {func(s *State) { s.Postgres.State.Data.ControlState = "shut down" }, "a"},
		"the upstream may have forked": {trioPublishes("c", func(m *events.Member) { m.Timeline = 2 }), "a"},
	}.check(t, trioWith(trioRejoining, cascades, trioUnanswered), func(s *State) events.NodeName {
		return trioCarryOut(s, "judge")[0].Action.(Judge).Upstream.Name
	})
}

func TestAStandbysAnswerIsNoEvidenceAgainstTheData(t *testing.T) {
	answer := func(v events.Verdict) func(*State) {
		return trioOutcome(Judge{}, events.Done, events.Result{Divergence: &events.Divergence{Verdict: v, UpstreamRecovering: true, Gone: true}})
	}
	type found struct {
		verdict events.Verdict
		gone    bool
	}
	trioCases[found]{
		"follow": {answer(events.VerdictFollow), found{verdict: events.VerdictFollow}},
		"rewind": {answer(events.VerdictRewind), found{}},
		"clone":  {answer(events.VerdictClone), found{}},
	}.check(t, trioWith(trioRejoining), func(s *State) found { return found{s.verdict(), s.Rejoin.Gone} })
}
