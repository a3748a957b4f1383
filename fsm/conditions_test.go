package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// These tests cover single conditions that no script or simulation depends on. `make mutants` finds them.

func TestAVoteEndsWithItsSyncKeyOnly(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*State)
		ends   bool
	}{
		"nothing has changed":           {func(*State) {}, false},
		"another version":               {func(s *State) { s.Store.View.Sync.Version++ }, true},
		"the mode is off":               {func(s *State) { s.Settings.Sync = false }, false},
		"the key names nobody":          {func(s *State) { s.Store.View.Sync.Leader = "" }, false},
		"the mode is off, with no key":  {func(s *State) { s.Settings.Sync, s.Store.View.Sync.Leader = false, "" }, true},
		"another version, not yet read": {func(s *State) { s.Store.View.Sync.Version, s.Store.Read = 10, 0 }, false},
	} {
		s := election()
		s.Store.Read = 1
		c.change(s)
		s.reviewVote()
		if s.mayHaveVoted() == c.ends {
			t.Errorf("%s: the vote stands: %v", name, s.mayHaveVoted())
		}
	}
}

// A member that may not lead sends no probes, so it would never find the primary dead.
func TestWhoDoesNotRaceVotesWithoutAskingAnOrphan(t *testing.T) {
	s := election()
	s.Lease.ID, s.Pause.Left = "L", &events.Member{Name: "a"}
	if s.voteNeeded() {
		t.Error("a candidate votes before it has asked the former primary")
	}
	s.Settings.Tags.NoFailover = true
	if !s.voteNeeded() {
		t.Error("a member that is tagged nofailover gives no vote")
	}
}

func TestAnOperatorOverridesVotesOnlyWhenTheLeaseIsOver(t *testing.T) {
	s := election()
	s.Race.Peers, s.Store.View.Failover = nil, events.FailoverRequest{Version: 3, Candidate: "b"}
	if lacks, why := s.race().LacksVotes(); lacks {
		t.Errorf("with a free leader key: %s", why)
	}
	s.Store.View.Leader = events.Leader{Name: "a", Version: 2, Lease: "L"}
	if lacks, _ := s.race().LacksVotes(); !lacks {
		t.Error("it takes over from a leader that may live, without votes")
	}
}

func TestAnOperatorsCandidateGivesNoHeadStart(t *testing.T) {
	s := election()
	s.Race.Peers[0].Tags.FailoverPriority = 5
	if first, _ := s.race().Outranked(); !first {
		t.Error("a higher failover_priority does not go first")
	}
	s.Store.View.Failover = events.FailoverRequest{Version: 3, Candidate: "b"}
	if first, why := s.race().Outranked(); first {
		t.Error(why)
	}
}

// What a member outside the sync key has beyond those in it was never acknowledged.
func TestNobodyCatchesUpFromAnOutsiderUnasked(t *testing.T) {
	s := election()
	s.Store.View.Sync.Standbys, s.Store.View.Sync.Quorum = []events.NodeName{"d"}, 0
	s.Store.View.Members[1].ConnURL = "postgres://c:5432/postgres"
	s.Race.Peers[0].Position, s.Race.Peers[0].Tags.NoFailover = 200, true
	if waits, why := s.race().MustDefer(); waits {
		t.Error(why)
	}
	s.Store.View.Failover = events.FailoverRequest{Version: 3, Candidate: "b"}
	if waits, _ := s.race().MustDefer(); !waits {
		t.Error("an operator's candidate leaves what it could get")
	}
}

func TestCatchingUpInterruptsNoOperation(t *testing.T) {
	for _, busy := range []bool{false, true} {
		e := &effects{State: election()}
		e.Store.View.Members[1].ConnURL = "postgres://c:5432/postgres"
		e.Race.Peers[0].Position, e.Race.Peers[0].Tags.NoFailover = 200, true
		if busy {
			e.operate(Follow{Certain: true})
		}
		e.catchUp()
		if (e.Race.Source == "") != busy {
			t.Errorf("with an operation under way (%v) it streams from %q", busy, e.Race.Source)
		}
	}
}

func TestAComparisonHoldsForOneLeadership(t *testing.T) {
	s := election()
	s.Store.View.Leader, s.Store.View.History.Lines = events.Leader{Name: "a", Version: 2}, []events.HistoryLine{{Timeline: 1, LSN: 90}}
	s.Postgres.Compared, s.Store.LeaderSince = 5, 5
	if forked, why := s.leaderForkedEarlier(); forked {
		t.Errorf("against the judgement: %s", why)
	}
	s.Store.LeaderSince = 6
	if forked, _ := s.leaderForkedEarlier(); !forked {
		t.Error("the judgement against a former leader counts")
	}
}

func TestAViewFromBeforeTheLeadershipEndsNone(t *testing.T) {
	s := election()
	s.gainLock(12)
	s.Store.View.Revision, s.Store.View.Leader = 11, events.Leader{Name: "a", Version: 2}
	s.reconcileLeadership()
	if !s.holdsLock() {
		t.Error("an older view has ended it")
	}
	s.Store.View.Revision = 13
	s.reconcileLeadership()
	if s.holdsLock() {
		t.Error("a newer view has not")
	}
}

func TestOnlyAPrimaryAsksForPromises(t *testing.T) {
	s := &State{Phase: Restarting, Settings: events.Settings{Failsafe: true}, Holder: Holder{Revision: 2}}
	for _, primary := range []bool{false, true} {
		s.Restart.Primary = primary
		if s.mayAskForPromises() != primary {
			t.Errorf("in the restart of a primary (%v) it asks: %v", primary, s.mayAskForPromises())
		}
	}
}

func TestOnlyALeaderStaysForItsStandbys(t *testing.T) {
	for _, phase := range []Phase{Leading, Following} {
		s := &State{Phase: phase, Shutdown: "SIGTERM"}
		if stays := slices.ContainsFunc(s.waitDeadlines(), func(d SetTimer) bool { return d.Name == "stay" }); stays != (phase == Leading) {
			t.Errorf("%s: it waits for the end of its stay: %v", phase, stays)
		}
	}
}

func TestOnlyDataWithHintsOrChecksumsIsRewound(t *testing.T) {
	s := &State{Settings: events.Settings{UsePgRewind: true}, Rejoin: RejoinWork{Verdict: &events.Divergence{Verdict: events.VerdictRewind}}}
	for _, can := range []bool{false, true} {
		s.Postgres.State.Data.CanRewind = can
		if s.rewindMayHelp() != can {
			t.Errorf("with wal_log_hints %v it is rewound: %v", can, s.rewindMayHelp())
		}
	}
}

func TestADelayedReplicaIsNotReplacedForUnreplayedWAL(t *testing.T) {
	for _, unreplayed := range []bool{false, true} {
		verdict := &events.Divergence{Verdict: events.VerdictRewind, Unreplayed: unreplayed}
		s := &State{Settings: events.Settings{RemoveDataDir: true}, Rejoin: RejoinWork{Verdict: verdict, Rewinds: maxRewinds}}
		s.Postgres.State.Data.Content = events.DataCluster
		if replaced, why := s.needsClone(); replaced == unreplayed || strings.Contains(rewindStatus(s), "pg_rewind") == unreplayed {
			t.Errorf("unreplayed: %v: %s; %s", unreplayed, why, rewindStatus(s))
		}
	}
	if got := rewindStatus(&State{}); !strings.Contains(got, "pg_rewind") {
		t.Errorf("without a verdict: %s", got)
	}
}

func TestALeaderWithReplacedDataDoesNotTakeTheLeaderKeyBack(t *testing.T) {
	for id, takes := range map[events.DataID]bool{"A": true, "restored": false} {
		s := &State{Self: "a", Settings: events.Settings{Sync: true}, Holder: Holder{Revision: 5}}
		s.Store.Known, s.Postgres.State.Data.ID = true, id
		s.Store.View.Sync = events.Sync{Leader: "a", Data: []events.SyncData{{Member: "a", ID: "A"}}}
		if got, why := s.keyMissing(); got != takes {
			t.Errorf("with the data %s: %s", id, why)
		}
	}
}

func TestABackupIsRestoredAfterATTLWithoutALeader(t *testing.T) {
	s := &State{Settings: events.Settings{Restores: true, TTL: time.Second}, Memory: Memory{Free: 1}}
	s.Store.Known, s.Store.View.Initialize.SystemID, s.Postgres.State.Data.Content = true, "7000000000000000001", events.DataEmpty
	for free, want := range map[time.Duration]bool{time.Second - 1: false, time.Second: true} {
		s.Now = s.Memory.Free.Add(free)
		if got, why := s.backupRestorable(); got != want {
			t.Errorf("after %s: %s", free, why)
		}
	}
}

func TestWhatThePrimaryRecordsOfTheData(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(*State)
		own, standby events.SyncData
	}{
		"what was replayed": {func(*State) {}, events.SyncData{ID: "B", LSN: 90}, events.SyncData{ID: "C", LSN: 90}},
		"a standby that has gone": {func(s *State) { s.Postgres.State.Standbys, s.Postgres.State.Position = nil, 80 },
			events.SyncData{ID: "B", LSN: 80}, events.SyncData{ID: "C", LSN: 80}},
		"a standby with other data stays as it was named": {func(s *State) { s.Store.View.Members[1].DataID = "restored" },
			events.SyncData{ID: "B", LSN: 90}, events.SyncData{ID: "C", LSN: 80}},
		"all that an impostor may have confirmed": {func(s *State) { s.Store.View.Members[1].ReplicationState = "" },
			events.SyncData{ID: "B", LSN: 90}, events.SyncData{ID: "C", LSN: 100}},
		"one that had no record gets one": {func(s *State) { s.Store.View.Sync.Data = nil }, events.SyncData{ID: "B", LSN: 90},
			events.SyncData{ID: "C", LSN: 90}},
		"a standby whose replay lags": {func(s *State) {
			s.Postgres.State.Position, s.Postgres.State.Standbys[0].Flushed = 2*longRecord, longRecord+95
		},
			events.SyncData{ID: "B", LSN: longRecord}, events.SyncData{ID: "C", LSN: 95}},
		"after a failover to older data": {func(s *State) {
			s.Postgres.State.Standbys, s.Postgres.State.Position, s.Postgres.State.Data.CheckpointLSN = nil, 70, 60
		}, events.SyncData{ID: "B", LSN: 60}, events.SyncData{ID: "C", LSN: 80}},
	} {
		s := election()
		s.Store.View.Members[1].DataID, s.Store.View.Members[1].Timeline, s.Store.View.Members[1].ReplicationState = "C", 1, "streaming"
		s.Postgres.State = events.PostgresState{Running: true, Ready: true, Timeline: 1, Position: 100, Data: events.DataDir{ID: "B"},
			Standbys: []events.StandbyState{{Name: "c", State: "streaming", Flushed: 100, Replayed: 90}}}
		c.change(s)
		c.own.Member, c.standby.Member = "b", "c"
		if got := s.syncData(events.Sync{Standbys: []events.NodeName{"c"}}); !slices.Equal(got, []events.SyncData{c.own, c.standby}) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A leader key that names this member may be attached to its old lease, even before a renewal has confirmed that.
func TestALeaseThatMayCarryTheLeaderKeyIsNotReplaced(t *testing.T) {
	for leader, want := range map[events.NodeName]events.LeaseID{"a": "new", "b": "old"} {
		e := &effects{State: election()}
		e.Lease, e.Store.View.Leader = Lease{ID: "old", Next: &Lease{ID: "new"}}, events.Leader{Name: leader, Lease: "old", Version: 2}
		e.moveLease()
		if e.Lease.ID != want {
			t.Errorf("while the leader key names %s, b has the %s lease", leader, e.Lease.ID)
		}
	}
}

// The leader is a standby that has not reached the recorded position. It is never promoted in that state.
func TestALeaderWaitsForItsReplayOnlyWhileThatAdvances(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*State)
		givesUp bool
	}{
		"it replays":        {func(*State) {}, false},
		"it stands still":   {func(s *State) { s.Now = s.Now.Add(s.hungTimeout()) }, true},
		"it is at its end":  {func(s *State) { s.Postgres.State.Replaying = false }, true},
		"it has other data": {func(s *State) { s.Postgres.State.Data.ID = "restored" }, true},
		"its record is newer than the observation": {func(s *State) {
			s.Phase, s.Postgres.State.Replaying, s.Store.At = Following, false, s.Postgres.At+1
		}, false},
		"it has just started":         {func(s *State) { s.Now = s.Now.Add(time.Hour); s.Postgres.UpAt = s.Now }, false},
		"it has replayed for an hour": {func(s *State) { s.Now = s.Now.Add(time.Hour); s.Postgres.ReplayedAt = s.Now }, false},
	} {
		s := election()
		s.Postgres.State.Replaying, s.Postgres.State.Replayed = true, 79
		c.change(s)
		givesUp, why := replacedRule().when(s)
		if held, _ := unconfirmedDataRule().when(s); givesUp != c.givesUp || !held {
			t.Errorf("%s: it gives up: %v (%s); its promotion is held back: %v", name, givesUp, why, held)
		}
	}
}

func TestAStreamThatLastsShowsThatNoWALIsMissing(t *testing.T) {
	s := election()
	s.Store.View.Leader, s.Rejoin = events.Leader{Name: "a", Version: 2}, RejoinWork{Leader: "a", Gone: true}
	for _, lasts := range []bool{false, true} {
		s.Postgres.Lasts = lasts
		if s.neededWALGone() == lasts {
			t.Errorf("the stream lasts: %v; the WAL counts as gone: %v", lasts, s.neededWALGone())
		}
	}
}
