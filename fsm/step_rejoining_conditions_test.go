package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// trioRejoining has b's standby run without a stream, with its history yet to be compared with a's.
func trioRejoining(s *State) {
	trioNoStream(s)
	s.Phase, s.Rejoin = Rejoining, RejoinWork{Leader: "a", Since: s.Store.LeaderSince, Timeline: 1}
	s.Settings.UsePgRewind, s.Settings.RemoveDataDir, s.Postgres.State.Data.CanRewind = true, true, true
}

func trioVerdict(v events.Verdict) func(*State) {
	return func(s *State) { s.Rejoin.Verdict = &events.Divergence{Verdict: v} }
}

func trioReinit(s *State) { s.Rejoin.Reinit = true }

func TestAComparisonIsCancelledForAStandbyThatMayTakeOver(t *testing.T) {
	trioCases[bool]{
		"the leader is silent":       {trioAsIs, true},
		"it is heard again":          {func(s *State) { s.absorbHeartbeat(events.PulseChanged{Member: "a", Pulse: events.PulseBeats}) }, false},
		"PostgreSQL is down":         {trioStopped, false},
		"the data is to be replaced": {trioReinit, false},
	}.check(t, trioWith(trioRejoining, trioDoing(Judge{}), trioLeaderSilent), trioApplies("judge-void"))
}

func TestALeaderLockWithoutDataIsReleased(t *testing.T) {
	trioCases[bool]{
		"b has the lock":     {trioLocked, true},
		"another member has": {trioAsIs, false},
	}.check(t, trioWith(trioRejoining, trioEmptied), trioApplies("release-without-server"))
}

func TestRemovedWALIsBlamedForAFailedStartOnlyIfPostgreSQLIsDown(t *testing.T) {
	trioCases[string]{
		"it is down": {trioStopped, "failed to start postgres: " + walGone},
		"it runs":    {trioAsIs, "pausing after a failed attempt: a timeout"},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Gone, s.Rejoin.Why = true, "a timeout" }), trioStatus("pause-after-failure"))
}

func TestWhenAStreamEndsTheRejoining(t *testing.T) {
	streams := func(s *State) { s.Postgres.State.Streaming, s.Postgres.State.Upstream = true, "a:5432" }
	trioCases[bool]{
		"it has begun to stream":            {trioAsIs, true},
		"it needs a rewind":                 {trioVerdict(events.VerdictRewind), false},
		"it needs a new copy":               {trioVerdict(events.VerdictClone), false},
		"the last try after broken streams": {func(s *State) { s.Rejoin.Stalls, s.Rejoin.Gone = maxStalls, true }, true},
		"many, for no known cause":          {func(s *State) { s.Rejoin.Stalls = maxStalls + 1 }, true},
		"too many streams have broken":      {func(s *State) { s.Rejoin.Stalls, s.Rejoin.Gone = maxStalls+1, true }, false},
		"after those, one that lasts": {func(s *State) { s.Rejoin.Stalls, s.Rejoin.Gone, s.Postgres.Lasts = maxStalls+1, true, true },
			true},
		"it is to be reinitialized":    {trioReinit, false},
		"the same, while nobody leads": {func(s *State) { trioReinit(s); trioNoLeader(s) }, true},
	}.check(t, trioWith(trioRejoining, streams), trioApplies("up"))
}

func TestWhyAStandbyThatHasVotedStopsRejoining(t *testing.T) {
	trioCases[string]{
		"the leader has its lock": {trioAsIs, "a successor may be needed, and PostgreSQL runs as a standby"},
		"the lock is free":        {trioNoLeader, "there is no leader, and PostgreSQL runs as a standby"},
	}.check(t, trioWith(trioRejoining, trioVoted), trioReason("up"))
}

func TestAMissingStreamCountsOnlyAgainstAnUpstreamThatWasFollowed(t *testing.T) {
	trioCases[int]{
		"it followed the leader already": {trioAsIs, 1},
		"it was started just now":        {func(s *State) { s.Rejoin.Stage = rejoinStart }, 0},
		"it had another upstream so far": {func(s *State) { s.Postgres.State.ConfiguredUpstream = "c:5432" }, 0},
	}.check(t, trioWith(trioRejoining, trioVerdict(events.VerdictFollow)), func(s *State) int {
		trioCarryOut(s, "up")
		return s.Rejoin.Stalls
	})
}

func TestWithoutALeaderAStoppedServerIsStartedAlone(t *testing.T) {
	trioCases[bool]{
		"it is down":       {trioStopped, true},
		"it is starting":   {trioNoAnswer, false},
		"there is no data": {trioEmptied, false},
	}.check(t, trioWith(trioRejoining, trioNoLeader), trioApplies("start-alone"))
}

func TestAFormerPrimaryThatIsStartedAloneIsRememberedAsOne(t *testing.T) {
	trioCases[bool]{
		"a standby's data": {trioAsIs, false},
		"a primary's data": {func(s *State) { s.Postgres.State.Data.ControlState = "shut down" }, true},
	}.check(t, trioWith(trioRejoining, trioNoLeader, trioStopped), func(s *State) bool {
		trioCarryOut(s, "start-alone")
		return s.Postgres.Wrote
	})
}

func TestAReinitDoesNotWaitForAStart(t *testing.T) {
	trioCases[bool]{
		"the server is kept":        {trioAsIs, true},
		"it is to be reinitialized": {trioReinit, false},
	}.check(t, trioWith(trioRejoining, trioNoAnswer), trioApplies("still-starting"))
}

func TestRejoiningWaitsForAPrimaryThatItCanUse(t *testing.T) {
	trioCases[bool]{
		"the leader is a primary": {trioAsIs, false},
		"it has no member key":    {trioWithout("a"), true},
		"it published no address": {func(s *State) { s.Store.View.Members[0].ConnURL = "" }, true},
		"b has voted against it":  {trioVoted, true},
	}.check(t, trioWith(trioRejoining, trioStopped), trioApplies("wait-for-primary"))
}

func TestAStandbyIsStoppedOnlyForACopyThatCanBegin(t *testing.T) {
	trioCases[bool]{
		"a copy is due":          {trioAsIs, true},
		"a rewind will do":       {trioVerdict(events.VerdictRewind), false},
		"the leader is stopping": {func(s *State) { s.Store.View.Members[0].State = "stopping" }, false},
	}.check(t, trioWith(trioRejoining, trioVerdict(events.VerdictClone)), trioApplies("stop-to-clone"))
}

func TestTheStatusSaysWhyACopyIsMade(t *testing.T) {
	trioCases[string]{
		"an operator asked":      {trioReinit, "trying to bootstrap from leader 'a'"},
		"the histories diverged": {trioVerdict(events.VerdictClone), "reinitializing due to diverged timelines"},
	}.check(t, trioWith(trioRejoining, trioStopped), func(s *State) string {
		trioCarryOut(s, "clone")
		return trioStatus("clone")(s)
	})
}

func TestNothingIsRewoundWithoutUsePgRewind(t *testing.T) {
	trioCases[bool]{
		"it is on":  {trioAsIs, true},
		"it is off": {func(s *State) { s.Settings.UsePgRewind = false }, false},
	}.check(t, trioWith(trioRejoining, trioStopped, trioVerdict(events.VerdictRewind)), trioApplies("rewind"))
}

func TestWhoWaitsForTheLeadersFirstCheckpoint(t *testing.T) {
	trioCases[bool]{
		"who needs a rewind":        {trioVerdict(events.VerdictRewind), true},
		"who can't be compared yet": {trioVerdict(events.VerdictWait), true},
		"not who can follow":        {trioVerdict(events.VerdictFollow), false},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Store.View.Members[0].CheckpointPending = true }), (*State).awaitsCheckpoint)
}

func TestReinitIfWALRemovedNeedsALeaderThatHasAllLocalWAL(t *testing.T) {
	judged := func(d events.Divergence) func(*State) {
		return trioOutcome(Judge{}, events.Done, events.Result{Divergence: &d})
	}
	follows := judged(events.Divergence{Verdict: events.VerdictFollow})
	tooOld := judged(events.Divergence{Verdict: events.VerdictFollow, Gone: true})
	noStart := trioOutcome(StartStandby{}, events.Unavailable, events.Result{Gone: true})
	trioCases[bool]{
		"it is too old to stream":  {tooOld, true},
		"it is too old to start":   {func(s *State) { follows(s); noStart(s) }, true},
		"the setting is off":       {func(s *State) { tooOld(s); s.Settings.ReinitIfWALRemoved = false }, false},
		"the archive supplies WAL": {func(s *State) { tooOld(s); s.Rejoin.replays() }, false},
		"it merely doesn't stream": {follows, false},
		"it can't be rewound":      {func(s *State) { tooOld(s); judged(events.Divergence{Verdict: events.VerdictClone})(s) }, false},
		"a new leader is not compared yet": {func(s *State) {
			tooOld(s)
			s.Store.LeaderSince++
			s.Rejoin.beginComparison("a", s.Store.LeaderSince, 1)
		}, false},
	}.check(t, trioWith(trioRejoining, func(s *State) {
		s.Settings.RemoveDataDir, s.Settings.ReinitIfWALRemoved, s.Rejoin.Stalls = false, true, maxStalls+1
	}), trioYes((*State).needsClone))
}

func TestDataIsReplacedOnlyAfterAllTriesAndOnlyOnce(t *testing.T) {
	trioCases[bool]{
		"WAL is gone, and a try is left":   {func(s *State) { s.Rejoin.Gone, s.Rejoin.Stalls = true, maxStalls }, false},
		"WAL is gone, and none is left":    {func(s *State) { s.Rejoin.Gone, s.Rejoin.Stalls = true, maxStalls+1 }, true},
		"WAL was gone from another leader": {func(s *State) { s.Rejoin.Gone, s.Rejoin.Stalls, s.Rejoin.Since = true, maxStalls+1, 1 }, false},
		"a rewind was only tried":          {func(s *State) { s.Rejoin.Rewinds, s.Rejoin.Stalls, s.Rejoin.Starts = 1, 1000, 1000 }, false},
		"it never streams":                 {func(s *State) { s.Rejoin.Stalls = 1000 }, false},
		"it never starts":                  {func(s *State) { s.Rejoin.Starts = 1000 }, false},
		"rewound, and it never streams":    {func(s *State) { s.Rejoin.Rewound, s.Rejoin.Stalls = true, maxStalls+1 }, false},
		"rewound, and its port is taken": {func(s *State) {
			s.Rejoin.Rewound, s.Rejoin.Starts = true, maxStarts+1
			trioOutcome(StartStandby{}, events.Unavailable, events.Result{Obstacle: true})(s)
		}, false},
		"rewound, and a start is left":  {func(s *State) { s.Rejoin.Rewound, s.Rejoin.Starts = true, maxStarts }, false},
		"rewound, and no start is left": {func(s *State) { s.Rejoin.Rewound, s.Rejoin.Starts = true, maxStarts+1 }, true},
		"a copy does not start either": {func(s *State) { s.Rejoin.Rewound, s.Rejoin.Starts, s.Rejoin.Copied = true, maxStarts+1, true },
			false},
	}.check(t, trioWith(trioRejoining), trioYes((*State).needsClone))
}

func TestWhichFailuresANewComparisonForgets(t *testing.T) {
	type failures struct{ rewinds, comparisons int }
	trioCases[failures]{
		"none under the same leader":  {trioAsIs, failures{1, 2}},
		"it has taken the lock again": {func(s *State) { s.Store.LeaderSince = s.Now }, failures{1, 0}},
		"they were against another":   {func(s *State) { s.Rejoin.Leader = "c" }, failures{1, 0}},
		"all on a new timeline":       {trioForkAt(100), failures{}},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Rewinds, s.Rejoin.Unanswered = 1, 2 }), func(s *State) failures {
		trioCarryOut(s, "judge")
		return failures{s.Rejoin.Rewinds, s.Rejoin.Unanswered}
	})
}

func trioOutcome(a Action, class events.Class, result events.Result) func(*State) {
	return func(s *State) {
		e, ev := &effects{State: s}, events.ActionFinished{Action: a.Kind(), Class: class, Why: string(class), Result: result}
		if _, follows := a.(Follow); follows {
			e.outcomeFollow(ev)
		} else {
			e.outcomeRejoin(ev)
		}
	}
}

func TestOnlyAFailureReplacesTheLastError(t *testing.T) {
	trioCases[string]{
		"a failure": {trioOutcome(Rewind{}, events.Refused, events.Result{}), "refused"},
		"a success": {trioOutcome(Rewind{}, events.Done, events.Result{}), "an earlier error"},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Why = "an earlier error" }), func(s *State) string { return s.Rejoin.Why })
}

func TestAComparisonWithoutAVerdictIsRepeated(t *testing.T) {
	s := trioWith(trioRejoining, trioOutcome(Judge{}, events.Done, events.Result{}))()
	if !trioApplies("judge")(s) || s.Rejoin.Gone {
		t.Errorf("something was concluded from it: %+v", s.Rejoin)
	}
}

func TestOnlyAFailedChangeOfUpstreamDelaysTheNext(t *testing.T) {
	failed := trioOutcome(Follow{}, events.Unavailable, events.Result{})
	trioCases[time.Duration]{
		"it failed":                     {func(s *State) { s.Store.LeaderSince = s.Now; failed(s) }, 500 * time.Millisecond},
		"it still fails after a minute": {failed, 3 * time.Second},
		"it succeeded":                  {trioOutcome(Follow{}, events.Done, events.Result{}), 0},
		"it failed in a race":           {func(s *State) { trioRacing(s); failed(s) }, 0},
	}.check(t, trioReplica, func(s *State) time.Duration { return max(s.Rejoin.NotBefore.Sub(s.Now), 0) })
}

func TestWhichFailedRewindsCount(t *testing.T) {
	after := func(putOff int, class events.Class, result events.Result) func(*State) {
		return func(s *State) { s.Rejoin.PutOff = putOff; trioOutcome(Rewind{}, class, result)(s) }
	}
	trioCases[int]{
		"the data is the cause":             {after(0, events.Refused, events.Result{}), 2},
		"it ran":                            {after(0, events.Done, events.Result{}), 2},
		"an obstacle, however often":        {after(1000, events.Refused, events.Result{Obstacle: true}), 1},
		"the source is away, however often": {after(1000, events.Unavailable, events.Result{}), 1},
		"it was interrupted":                {after(0, events.Unknown, events.Result{}), 1},
		"the agent restarted":               {func(s *State) { s.Rejoin.agentRestarted() }, 0},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Rewinds = 1 }), func(s *State) int { return s.Rejoin.Rewinds })
}

func TestTheStatusTellsOfFailedComparisonsUnlessSomethingElseIsDone(t *testing.T) {
	const failing = "comparing the timeline history with that of a failed, and is being retried: a timeout"
	trioCases[string]{
		"between two tries":   {trioAsIs, failing},
		"during the next":     {trioDoing(Judge{}), failing},
		"it is started alone": {trioDoing(StartStandby{}), "starting as a secondary"},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Unanswered, s.Rejoin.Why = 1, "a timeout" }), rejoinStatus)
}

func TestWhatIsSaidOfAStandbyThatCannotStream(t *testing.T) {
	trioCases[string]{
		"its WAL is gone": {func(s *State) { s.Rejoin.Gone = true }, walGone},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Stalls, s.Settings.RemoveDataDir = maxStalls+1, true }),
		func(s *State) string {
			_, why := s.needsClone()
			return why
		})
}

func TestOnlyAStartThatWaitedForWALCountsAsOneWithoutAStream(t *testing.T) {
	trioCases[int]{
		"it waited in vain": {trioOutcome(StartStandby{}, events.Unavailable, events.Result{Stalled: true}), 1},
		"it ended":          {trioOutcome(StartStandby{}, events.Unavailable, events.Result{}), 0},
	}.check(t, trioWith(trioRejoining), func(s *State) int { return s.Rejoin.Stalls })
}

func TestWhatWithdrawsTheEvidenceAgainstAStandby(t *testing.T) {
	type evidence struct {
		stalls        int
		gone, rewound bool
	}
	stands := evidence{2, true, true}
	next := func(change func(was, now *events.PostgresState)) func(*State) {
		return func(s *State) {
			now := s.pg()
			change(&s.Postgres.State, &now)
			s.observe(now)
		}
	}
	trioCases[evidence]{
		"nothing is replayed":            {next(func(_, _ *events.PostgresState) {}), stands},
		"replay advances":                {next(func(_, now *events.PostgresState) { now.Replayed++ }), evidence{}},
		"replay is delayed":              {next(func(_, now *events.PostgresState) { now.ReplayDelayed = true }), evidence{}},
		"it replays again after a start": {next(func(_, now *events.PostgresState) { now.Replayed++; now.PID++ }), stands},
		"it answers again":               {next(func(was, _ *events.PostgresState) { was.Ready, was.Replayed = false, 0 }), stands},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Stalls, s.Rejoin.Gone, s.Rejoin.Rewound = 2, true, true }),
		func(s *State) evidence {
			return evidence{s.Rejoin.Stalls, s.Rejoin.Gone, s.Rejoin.Rewound}
		})
}

func TestWhenDataCountsAsRewound(t *testing.T) {
	rewound := trioWith(trioRejoining, trioStopped, trioOutcome(Rewind{}, events.Done, events.Result{}),
		func(s *State) { s.Postgres.State.Data.ID = "d" })
	trioCases[bool]{
		"it has lost its identity":  {func(s *State) { s.Postgres.State.Data.ID = "" }, true},
		"it has kept it":            {trioAsIs, false},
		"a server runs on it":       {func(s *State) { s.Postgres.State.Running = true }, true},
		"a server failed to start":  {func(s *State) { s.Rejoin.Starts = 1 }, true},
		"a server failed to stream": {func(s *State) { s.Rejoin.Stalls = 1 }, true},
		"the agent was restarted":   {func(s *State) { s.Rejoin.Stalls = 1; absorbStart(s, events.AgentStarted{Scope: s.Scope}) }, false},
	}.check(t, rewound, func(s *State) bool {
		s.observe(s.pg())
		return s.Rejoin.Rewound
	})
}

func TestWALThatOnlyACascadingReplicaLacksCondemnsNoData(t *testing.T) {
	cascades := func(s *State) { s.Settings.Tags.ReplicateFrom = "c" }
	fails := func(r events.Result, before ...func(*State)) func(*State) {
		return func(s *State) {
			for _, change := range before {
				change(s)
			}
			trioCarryOut(s, "follow")
			trioOutcome(StartStandby{}, events.Unavailable, r)(s)
		}
	}
	gone := events.Result{Stalled: true, Gone: true}
	trioCases[int]{
		"the leader lacks it":         {fails(gone), maxStalls + 1},
		"another replica lacks it":    {fails(gone, cascades), 1},
		"it was started alone":        {fails(events.Result{Stalled: true}, cascades, trioVoted), 1},
		"it failed for another cause": {fails(events.Result{}, cascades), 0},
	}.check(t, trioWith(trioRejoining, trioStopped), func(s *State) int { return s.Rejoin.Stalls })
}

func TestALongWaitIsPolledLessOften(t *testing.T) {
	for waited, want := range map[time.Duration]time.Duration{0: time.Second, time.Minute: 3 * time.Second, time.Hour: 10 * time.Second} {
		s := &State{Now: events.Instant(waited), Settings: events.Settings{LoopWait: 10 * time.Second}}
		if got := s.pollPause(time.Second, 0); got != want {
			t.Errorf("after %s the pause is %s, want %s", waited, got, want)
		}
	}
}
