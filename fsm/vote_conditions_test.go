package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

// voteNotGiven is raceQuorum before b has detached.
func voteNotGiven() *State {
	s := raceQuorum()
	s.Vote = Vote{}
	return s
}

func TestOnlyADetachedStandbyReportsAVote(t *testing.T) {
	for _, stage := range []VoteStage{"", takeover.Assumed, takeover.Leaving, takeover.Given} {
		s := election()
		s.Vote.Stage = stage
		if (s.Detached() != nil) != (stage == takeover.Given) {
			t.Errorf("at the stage %q it reports a vote: %v", stage, s.Detached() != nil)
		}
	}
}

func TestOnlyAMemberOfAQuorumAssumesAVoteAfterAStart(t *testing.T) {
	raceCases{
		"commits wait for any of b and c": {raceUnchanged, true},
		"they wait for both":              {func(s *State, _ *events.Peer) { s.Store.View.Sync.Quorum = 0 }, false},
		"they wait for any of two others": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Standbys[0] = "d" }, false},
	}.check(t, voteNotGiven, "b assumes a vote", func(s *State) bool { s.assumeVote(); s.reviewVote(); return s.mayHaveVoted() })
}

func TestAnUpstreamInTheFilesEndsOnlyAnAssumedVote(t *testing.T) {
	base := func() *State {
		s := takeoverDue()
		s.Vote.Stage, s.Postgres.State.ConfiguredUpstream = takeover.Assumed, "a:5432"
		return s
	}
	raceCases{
		"the files name the leader":     {raceUnchanged, false},
		"they name nobody":              {func(s *State, _ *events.Peer) { s.Postgres.State.ConfiguredUpstream = "" }, true},
		"the standby is just detaching": {func(s *State, _ *events.Peer) { s.Vote.Stage = takeover.Leaving }, true},
	}.check(t, base, "the vote stands", func(s *State) bool { s.reviewVote(); return s.mayHaveVoted() })
}

// In strict mode a Patroni keeps the sync key as it is until a standby streams, so its commits would wait for the voters for ever.
func TestAVoteEndsWhenAPatroniTakesItsLeaderLockBack(t *testing.T) {
	base := func() *State {
		s := raceQuorum()
		s.Store.View.Leader, s.Store.View.Members[0].Regent = events.Leader{Name: "a", Version: 10}, ""
		return s
	}
	raceCases{
		"the last leader has it again": {raceUnchanged, false},
		"it is a Regent":               {func(s *State, _ *events.Peer) { s.Store.View.Members[0].Regent = "test" }, true},
		"it has no member key":         {func(s *State, _ *events.Peer) { s.Store.View.Members = nil }, true},
		"the sync key is another's":    {func(s *State, _ *events.Peer) { s.Store.View.Sync.Leader = "d" }, true},
		"it is free":                   {func(s *State, _ *events.Peer) { s.Store.View.Leader = events.Leader{} }, true},
		"b has voted without the DCS":  {func(s *State, _ *events.Peer) { (&effects{State: s}).leaveForVote() }, true},
	}.check(t, base, "the vote stands", func(s *State) bool { s.reviewVote(); return s.mayHaveVoted() })
}

func TestWhenAStrictLeaderRewritesTheSyncKeyToEndVotes(t *testing.T) {
	base := func() *State {
		s := voteNotGiven()
		s.Settings.SyncStrict, s.Sync.TriedAt = true, s.Now.Add(-s.Settings.LoopWait)
		s.Phase, s.Store.View.Sync = Leading, events.Sync{Version: 9, Leader: "b", Standbys: []events.NodeName{"c"}}
		return s
	}
	raceCases{
		"c has been away for a loop_wait": {raceUnchanged, true},
		"the last write is more recent":   {func(s *State, _ *events.Peer) { s.Sync.TriedAt++ }, false},
		"c has no agent":                  {func(s *State, _ *events.Peer) { s.Store.View.Members = s.Store.View.Members[:1] }, false},
		"c streams": {func(s *State, _ *events.Peer) { s.Postgres.State.Standbys = []events.StandbyState{{Name: "c"}} },
			false},
		"the mode is not strict": {func(s *State, _ *events.Peer) { s.Settings.SyncStrict = false }, false},
	}.check(t, base, "the key is written again", func(s *State) bool { return s.takeover().EndsVotes(s.Sync.TriedAt) })
}

func TestNobodyVotesWhileAPrimaryMayServeWithoutTheLeaderKey(t *testing.T) {
	leftGone := func(s *State, p *events.Peer) { s.Pause.Left, *p = new(raceMember("a")), events.Peer{Name: "a"} }
	raceCases{
		"the leader key is free":     {raceUnchanged, true},
		"synchronous mode is off":    {func(s *State, _ *events.Peer) { s.Settings.Sync = false }, false},
		"the store does not answer":  {func(s *State, _ *events.Peer) { s.Store.DownSince = s.Now }, false},
		"maintenance mode is on":     {func(s *State, _ *events.Peer) { s.Settings.Pause = true }, false},
		"c has not heard of its end": {func(s *State, _ *events.Peer) { s.Store.ResumedAt, s.Store.View.Members[1].Pause = s.Now, true }, false},
		"a failsafe promise binds":   {func(s *State, _ *events.Peer) { s.Failsafe.Promise = FailsafePromise{To: "a", Until: s.Now + 1} }, false},
		"the store is being changed": {func(s *State, _ *events.Peer) { s.Store.View.Move = &events.StoreMove{Phase: events.MoveBoth} }, false},
		"primary_race_backoff is not over": {func(s *State, _ *events.Peer) {
			s.Phase, s.Settings.RaceBackoff, s.Postgres.State.Streaming = Following, time.Second, true
		}, false},
		"a primary without an agent is gone": {leftGone, true},
		"it answers as a primary":            {func(s *State, p *events.Peer) { leftGone(s, p); p.Reachable, p.Primary = true, true }, false},
		"it is gone, but still followed":     {func(s *State, p *events.Peer) { leftGone(s, p); s.Race.Kept = true }, false},
	}.check(t, voteNotGiven, "b's vote is called for", (*State).voteNeeded)
}

func TestInFailsafeModeACandidateAsksTheLastLeaderBeforeItVotes(t *testing.T) {
	base := func() *State {
		s := voteNotGiven()
		s.Settings.Failsafe = true
		return s
	}
	raceCases{
		"a has not been asked":   {raceUnchanged, false},
		"it is a primary":        {func(_ *State, p *events.Peer) { *p = events.Peer{Name: "a", Reachable: true, Primary: true} }, false},
		"it does not answer":     {func(_ *State, p *events.Peer) { *p = events.Peer{Name: "a"} }, true},
		"its address is unknown": {func(s *State, _ *events.Peer) { s.Store.View.Members = s.Store.View.Members[1:] }, true},
		"b does not race":        {func(s *State, _ *events.Peer) { s.Settings.Tags.NoFailover = true }, true},
		"b has voted before":     {func(s *State, _ *events.Peer) { s.Vote.Stage = takeover.Given }, true},
	}.check(t, base, "b's vote is called for", (*State).voteNeeded)
}

func TestAStandbyThatMayNotLeadVotesInATakeoverOnlyForAQuorum(t *testing.T) {
	raceCases{
		"commits wait for any of b and c": {func(s *State, _ *events.Peer) { s.Settings.Tags.NoFailover = true }, true},
		"they wait for both": {func(s *State, _ *events.Peer) { s.Settings.Tags.NoFailover, s.Store.View.Sync.Quorum = true, 0 },
			false},
	}.check(t, takeoverDue, "b's vote is called for", (*State).voteNeeded)
}

func TestUnderALeaderOnlyATakeoverCallsForAVote(t *testing.T) {
	raceCases{
		"the leader is heard":                         {func(s *State, _ *events.Peer) { s.Takeover.Heard = nil }, false},
		"it is dead, and b may lead without a quorum": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Quorum = 0 }, true},
	}.check(t, takeoverDue, "b's vote is called for", (*State).voteNeeded)
}

func TestWhenAStandbyIsDetachedForAVote(t *testing.T) {
	raceCases{
		"its vote is needed":          {raceUnchanged, true},
		"it has voted":                {func(s *State, _ *events.Peer) { s.Vote.Stage = takeover.Given }, false},
		"its vote is not needed":      {func(s *State, _ *events.Peer) { s.Settings.Pause = true }, false},
		"the same, once it has begun": {func(s *State, _ *events.Peer) { s.Settings.Pause, s.Vote.Stage = true, takeover.Leaving }, true},
		"an operation is under way":   {func(s *State, _ *events.Peer) { raceUnderWay(s, Follow{}) }, false},
		"PostgreSQL does not answer":  {func(s *State, _ *events.Peer) { s.Postgres.State.Ready = false }, false},
		"an attempt has just failed":  {func(s *State, _ *events.Peer) { s.Vote = Vote{Stage: takeover.Leaving, Again: s.Now + 1} }, false},
		"the next attempt is due":     {func(s *State, _ *events.Peer) { s.Vote = Vote{Stage: takeover.Leaving, Again: s.Now} }, true},
	}.check(t, voteNotGiven, "b is detached", raceAnswer(voteRule().when))
}

// Only a certain detachment proves that the standby confirms no more WAL.
func TestAVoteBeginsWithACertainDetachment(t *testing.T) {
	s := voteNotGiven()
	raceUnderWay(s, Checkpoint{}) // so that the next action has an id that is not zero
	if got := raceOrders[Follow](s, voteRule().do); len(got) != 1 || !got[0].Certain || got[0].Upstream != nil {
		t.Fatalf("it orders %+v", got)
	}
	if want := (Vote{Stage: takeover.Leaving, Sync: 9, By: s.Op.ID}); s.Vote != want {
		t.Errorf("the vote is %+v, want %+v", s.Vote, want)
	}
	if r := voteRule(); r.id != "vote" || r.status(s) != raceStatus(s) {
		t.Errorf("it is reported as %s: %s", r.id, r.status(s))
	}
}

func TestOnlyTheOutcomeOfItsOwnDetachingGivesAVote(t *testing.T) {
	own, other, now := events.ActionID{Seq: 7}, events.ActionID{Seq: 6}, raceQuorum().Now
	leaving, given := Vote{Stage: takeover.Leaving, By: own}, Vote{Stage: takeover.Given, By: own}
	for name, c := range map[string]struct {
		before  Vote
		outcome events.ActionFinished
		after   Vote
	}{
		"it has succeeded": {leaving, events.ActionFinished{ID: own, Class: events.Done}, given},
		"it may have failed": {leaving, events.ActionFinished{ID: own, Class: events.Unknown},
			Vote{Stage: takeover.Leaving, By: own, Again: now.Add(raceRetry)}},
		"another action has succeeded": {leaving, events.ActionFinished{ID: other, Class: events.Done}, leaving},
		"a second outcome arrives":     {given, events.ActionFinished{ID: own, Class: events.Unknown}, given},
	} {
		e := &effects{State: raceQuorum()}
		e.Vote = c.before
		e.Vote.Finish(c.outcome, e.Now.Add(raceRetry))
		if e.Vote != c.after {
			t.Errorf("%s: the vote is %+v, want %+v", name, e.Vote, c.after)
		}
	}
}

func TestWhoHasAllAcknowledgedCommitsByTheSyncKey(t *testing.T) {
	raceCases{
		"its leader, without any vote": {func(s *State, _ *events.Peer) {
			s.Vote, s.Store.View.Sync.Leader, s.Store.View.Sync.Standbys[0] = Vote{}, "b", "a"
		}, true},
		"a member that it does not name, even with its leader's vote": {func(s *State, p *events.Peer) {
			s.Store.View.Sync.Standbys[0], *p = "d", raceStandby("a", 100)
		}, false},
		"a standby on a timeline that the history key lacks": {func(s *State, c *events.Peer) { s.Postgres.State.Timeline, c.Timeline = 2, 2 },
			true},
	}.check(t, raceQuorum, "b is elected", raceHolds((*succession.Race).Elected))
}

func TestAFreeLeaderKeyDoesNotReplaceVotes(t *testing.T) {
	raceCases{
		"c has voted": {raceUnchanged, false},
		"c has not":   {func(_ *State, c *events.Peer) { c.Detached = nil }, true},
		"c has not, and b has the leader's final position": {func(s *State, c *events.Peer) {
			c.Detached, s.Store.View.Status.Final = nil, &events.FinalPosition{LSN: 100, End: 100, Timeline: 1}
		}, false},
		"c has voted, and the leader key is still held": {func(s *State, _ *events.Peer) { s.Store.View.Leader = takeoverDue().leader() }, false},
		"c has not, and the mode is off":                {func(s *State, c *events.Peer) { c.Detached, s.Settings.Sync = nil, false }, false},
	}.check(t, raceQuorum, "b lacks votes", raceVerdict((*succession.Race).LacksVotes))
}

func TestAPatroniWithoutATimelineIsComparedByItsPosition(t *testing.T) {
	for name, c := range map[string]struct {
		race   func() *State
		regent string
		at     events.LSN
		defers bool
	}{
		"it is ahead":            {raceAsync, "", 101, true},
		"it is behind":           {raceAsync, "", 99, false},
		"it is ahead in quorum":  {raceQuorum, "", 101, true},
		"it is behind in quorum": {raceQuorum, "", 99, false},
		"a Regent gives no vote": {raceQuorum, "test", 99, true},
	} {
		s := c.race()
		p := s.Race.Peers[0]
		p.Timeline, p.Position = 0, c.at
		s.Store.View.Members[1].Regent, s.Race.Peers, s.Race.Probe = c.regent, nil, events.ActionID{Seq: 1}
		absorbPeer(&effects{State: s}, events.PeerObserved{ID: s.Race.Probe, Peer: p})
		if defers, why := s.race().MustDefer(); defers != c.defers {
			t.Errorf("%s: b defers: %t (%s)", name, defers, why)
		}
	}
}

func TestOnlyAQuorumOverrulesAPeerOnAnotherTimeline(t *testing.T) {
	d := raceStandby("d", 100)
	d.Timeline = 2
	raceCases{
		"b has the votes":       {raceUnchanged, true},
		"b lacks them":          {func(_ *State, c *events.Peer) { c.Detached = nil }, false},
		"all share a timeline":  {func(s *State, c *events.Peer) { s.Postgres.State.Timeline, c.Timeline = 2, 2 }, false},
		"commits wait for both": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Quorum = 0 }, false},
		"the mode is off, and b has the leader's final position": {func(s *State, _ *events.Peer) {
			s.Settings.Sync, s.Store.View.Status.Final = false, &events.FinalPosition{LSN: 100, End: 100, Timeline: 1}
		}, false},
	}.check(t, raceQuorum, "d is outvoted", func(s *State) bool { return s.race().Outvoted(d) })

	d.Timeline, d.OwnTimeline = 1, true
	raceCases{
		"b has the votes against its namesake": {raceUnchanged, true},
		"b lacks them against its namesake":    {func(_ *State, c *events.Peer) { c.Detached = nil }, false},
	}.check(t, raceQuorum, "d is outvoted", func(s *State) bool { return s.race().Outvoted(d) })
}
