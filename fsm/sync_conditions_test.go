package fsm

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// trioSyncPrimary makes b the primary, with c as its synchronous standby. a has left.
func trioSyncPrimary(s *State) {
	trioSynchronous(s)
	trioLocked(s)
	s.Phase, s.Store.View.Members = Leading, []events.Member{trioMember("b", "primary"), trioMember("c", "replica")}
	s.Store.View.Sync = events.Sync{Version: 9, Leader: "b", Standbys: []events.NodeName{"c"},
		Data: []events.SyncData{{Member: "b", ID: "B", LSN: 80}, {Member: "c", ID: "C", LSN: 80}}}
	s.Sync = SyncWork{
		Wrote: s.Store.View.Sync, At: 9, Settled: true, Asked: events.SyncNames{Names: []events.NodeName{"c"}}, PID: 700, Since: 70,
	}
	s.Postgres.State = events.PostgresState{
		Running: true, Ready: true, PID: 700, Timeline: 1, Position: 100, SyncNames: "c", SyncHeld: true,
		Standbys: []events.StandbyState{{Name: "c", State: "streaming", SyncState: "sync", Flushed: 100, Replayed: 90}},
		Data:     events.DataDir{Content: events.DataCluster, ID: "B", ControlState: "in production", CheckpointLSN: 60},
	}
}

func trioSyncOff(s *State) { s.Settings.Sync = false }

func trioNoSyncKey(s *State) { s.Store.View.Sync = events.Sync{} }

func TestTheSyncKeyShowsThatAnotherMemberHasLed(t *testing.T) {
	trioCases[bool]{
		"it names another leader": {trioAsIs, true},
		"it names this member":    {func(s *State) { s.Store.View.Sync = events.Sync{Version: 9, Leader: "B"} }, false},
		"there is no key":         {trioNoSyncKey, false},
		"synchronous mode is off": {trioSyncOff, false},
	}.check(t, trioWith(trioSynchronous), trioYes((*State).syncKeyOfOtherLeader))
}

func TestWhenNoEarlierWriteCanChangeTheSyncKey(t *testing.T) {
	trioCases[bool]{
		"the last write is confirmed":       {trioAsIs, true},
		"its outcome is not known":          {func(s *State) { s.Sync.Settled = false }, false},
		"the key was written by another":    {func(s *State) { s.Store.View.Sync.Version++ }, false},
		"there is no key, and was no write": {func(s *State) { trioNoSyncKey(s); s.Sync = SyncWork{} }, true},
	}.check(t, trioWith(trioSyncPrimary), (*State).syncKeySettled)
}

func TestWhatAWriteOfTheSyncKeyLeaves(t *testing.T) {
	c, given := []events.NodeName{"c"}, []events.SyncData{{Member: "c", ID: "C", LSN: 75}}
	for name, tc := range map[string]struct {
		write   WriteSync
		data    []events.SyncData
		version events.Revision
	}{
		"names get the current records": {WriteSync{Standbys: c},
			[]events.SyncData{{Member: "b", ID: "B", LSN: 90}, {Member: "c", ID: "C", LSN: 90}}, 11},
		"given records are kept":    {WriteSync{Standbys: c, Data: given}, given, 11},
		"a deleted key has nothing": {WriteSync{Delete: true}, nil, 0},
	} {
		e := &effects{State: trioWith(trioSyncPrimary)()}
		e.writeSync(tc.write)
		e.outcomeWriteSync(events.ActionFinished{Class: events.Done, Result: events.Result{Revision: 11}})
		if sent := e.out[0].Action.(WriteSync); !slices.Equal(sent.Data, tc.data) || e.syncKey().Version != tc.version {
			t.Errorf("%s: it sent %v, and takes the key to have version %d", name, sent.Data, e.syncKey().Version)
		}
	}
}

func TestSynchronousStandbyNamesAreProvenForOneServerProcess(t *testing.T) {
	restarted := func(s *State) { s.Postgres.State.PID++ }
	trioCases[events.LSN]{
		"the same server":         {trioAsIs, 70},
		"it restarted since then": {restarted, 0},
	}.check(t, trioWith(trioSyncPrimary), func(s *State) events.LSN { return s.quorum().Since })
	trioCases[events.LSN]{
		"the same server answers":         {trioAsIs, 95},
		"it restarted before the outcome": {restarted, 0},
	}.check(t, trioWith(trioSyncPrimary), func(s *State) events.LSN {
		(&effects{State: s}).outcomeSyncNames(events.ActionFinished{Class: events.Done, Result: events.Result{Position: 95}})
		return s.Sync.Since
	})
}

func TestQuorumCommitIsNotUsedBesideAPatroni(t *testing.T) {
	trioCases[bool]{
		"all members are Regents": {trioAsIs, true},
		"one is a Patroni":        {func(s *State) { s.Store.View.Members[1].Regent = "" }, false},
	}.check(t, trioWith(trioSyncPrimary, func(s *State) { s.Settings.SyncQuorum = true }), func(s *State) bool { return s.quorum().Any })
}

// trioSyncStep tells the next step in a few words.
func trioSyncStep(s *State) string {
	switch step := s.nextSyncStep(); {
	case step.Remove:
		return "delete the key"
	case step.Write:
		return "write [" + quorum.Join(step.Standbys, ",") + "]"
	case step.Set != nil:
		return "wait for [" + step.Set.Text() + "]"
	default:
		return "nothing"
	}
}

func TestTheNextStepOfSynchronousMode(t *testing.T) {
	noRecords := func(s *State) { s.Store.View.Sync.Data = nil }
	trioCases[string]{
		"all is in place":      {trioAsIs, "nothing"},
		"the standby has gone": {func(s *State) { s.Postgres.State.Standbys = nil }, "write []"},
		"the primary does not answer": {func(s *State) {
			s.Postgres.State = events.PostgresState{Running: true, PID: 700, Data: s.pg().Data}
		}, "nothing"},
		"the key lacks records":               {noRecords, "write [c]"},
		"a standby that has gone comes first": {func(s *State) { noRecords(s); s.Postgres.State.Standbys = nil }, "write []"},
		"a new standby comes first": {func(s *State) {
			noRecords(s)
			s.Store.View.Sync.Standbys, s.Postgres.State.SyncNames = nil, ""
		}, "wait for [c]"},
		"the standby's agent is yet to arrive": {trioJustMigrated, "nothing"},
		"the mode was switched off meanwhile":  {func(s *State) { trioJustMigrated(s); trioSyncOff(s) }, "delete the key"},
	}.check(t, trioWith(trioSyncPrimary), trioSyncStep)
}

// trioJustMigrated has b arrive in this store a second ago, before c's agent.
func trioJustMigrated(s *State) {
	s.Arrived, s.Since = "a migration", s.Now.Add(-time.Second)
	trioWithout("c")(s)
}

func TestAfterAMigrationStreamingStandbysAreKeptForATTL(t *testing.T) {
	secondStandby := func(s *State) {
		s.Store.View.Members = append(s.Store.View.Members, trioMember("d", "replica"))
		s.Store.View.Sync.Standbys = append(s.Store.View.Sync.Standbys, "d")
		s.Postgres.State.Standbys = append(s.Postgres.State.Standbys, events.StandbyState{Name: "d", State: "streaming"})
	}
	trioCases[bool]{
		"an agent has not arrived": {trioAsIs, true},
		"all have arrived":         {func(s *State) { s.Store.View.Members = append(s.Store.View.Members, trioMember("c", "replica")) }, false},
		"there was no migration":   {func(s *State) { s.Arrived = "" }, false},
		"the ttl is nearly over":   {func(s *State) { s.Now = s.Since.Add(s.Settings.TTL - 1) }, true},
		"the ttl is over":          {func(s *State) { s.Now = s.Since.Add(s.Settings.TTL) }, false},
		"a standby disconnected":   {func(s *State) { s.Postgres.State.Standbys = s.Postgres.State.Standbys[:1] }, false},
		"a standby's heartbeats have ended": {func(s *State) {
			s.absorbHeartbeat(events.PulseChanged{Member: "d", Pulse: events.PulseBeats})
			s.absorbHeartbeat(events.PulseChanged{Member: "d", Pulse: events.PulseSilent})
			s.Now = s.Now.Add(s.Settings.TakeoverAfter)
		}, false},
	}.check(t, trioWith(trioSyncPrimary, secondStandby, trioJustMigrated), (*State).awaitsArrival)
}

func TestOnlyALeadingSynchronousPrimaryPollsItsStandbys(t *testing.T) {
	trioCases[bool]{
		"it leads":                   {trioAsIs, true},
		"synchronous mode is off":    {trioSyncOff, false},
		"it is being demoted":        {func(s *State) { s.Phase = Demoting }, false},
		"PostgreSQL does not answer": {trioNoAnswer, false},
	}.check(t, trioWith(trioSyncPrimary), (*State).pollsStandbys)
}

func TestTheSyncKeyIsClaimedBeforeAPromotion(t *testing.T) {
	trioCases[bool]{
		"synchronous mode is on":  {trioAsIs, true},
		"synchronous mode is off": {trioSyncOff, false},
	}.check(t, trioWith(trioSynchronous, trioLocked), trioApplies("claim-sync"))
}

func TestAClaimRemembersWhoElseHadEverything(t *testing.T) {
	trioCases[string]{
		"the former leader, of its standby": {trioAsIs, "a"},
		"one that had no standby":           {func(s *State) { s.Store.View.Sync.Standbys = nil }, "a"},
		"a repeated claim forgets nobody": {func(s *State) {
			s.Store.View.Sync, s.Sync.Before = events.Sync{Version: 10, Leader: "b"}, []events.NodeName{"a", "c"}
		}, "a,c"},
	}.check(t, trioWith(trioSynchronous, trioLocked), func(s *State) string {
		trioCarryOut(s, "claim-sync")
		return quorum.Join(s.Sync.Before, ",")
	})
}

func TestTheSyncKeyIsGivenBackOnlyIfNoWriteWasAccepted(t *testing.T) {
	failed := func(s *State) {
		s.Phase, s.Demote = Demoting, DemoteWork{Stage: demoteRelease, StageAt: s.Now - 1}
		s.Store.View.Sync, s.Sync.Before = events.Sync{Version: 10, Leader: "b"}, []events.NodeName{"a"}
	}
	trioCases[bool]{
		"it was stopped in recovery":       {trioAsIs, true},
		"the leader lock is released":      {func(s *State) { s.Demote.Stage = demoteDone }, false},
		"synchronous mode is off":          {trioSyncOff, false},
		"a process is left":                {func(s *State) { s.Postgres.State.Running = true }, false},
		"standby.signal is gone":           {func(s *State) { s.Postgres.State.Data.Standby = false }, false},
		"the control file is of a primary": {func(s *State) { s.Postgres.State.Data.ControlState = "in production" }, false},
	}.check(t, trioWith(trioSynchronous, trioLocked, trioStopped, failed), trioApplies("unclaim-sync"))
}

func TestASynchronousStandbyAsksToBeReleasedBeforeItStops(t *testing.T) {
	trioCases[bool]{
		"the agent is to end":                {trioAsIs, true},
		"nothing is to stop":                 {func(s *State) { s.Shutdown = "" }, false},
		"maintenance mode leaves it running": {trioPaused, false},
		"synchronous mode is off":            {trioSyncOff, false},
		"nobody leads":                       {trioNoLeader, false},
		"the store does not answer":          {func(s *State) { s.Store.DownSince = s.Now }, false},
		"the wait is nearly over":            {func(s *State) { s.Sync.LeaveUntil = s.Now + 1 }, true},
		"the wait is over":                   {func(s *State) { s.Sync.LeaveUntil = s.Now }, false},
	}.check(t, trioWith(trioSynchronous, func(s *State) { s.Shutdown = "SIGTERM" }), trioApplies("leaving-sync"))
}

func TestInStrictModeAStandbyStopsWithoutAsking(t *testing.T) {
	trioCases[bool]{
		"the agent is to end":       {func(s *State) { s.Shutdown = "SIGTERM" }, false},
		"a restart is asked for":    {func(s *State) { s.Requests = []Request{{ID: "r", Kind: "restart"}} }, false},
		"its data is to be deleted": {func(s *State) { s.Rejoin.Reinit = true }, true},
		"the leader is a Patroni":   {func(s *State) { s.Shutdown, s.Store.View.Members[0].Regent = "SIGTERM", "" }, true},
	}.check(t, trioWith(trioSynchronous, func(s *State) { s.Settings.SyncStrict = true }), trioApplies("leaving-sync"))
}

// The standby's key says that it doesn't stream, and the primary lists a connection under its name.
func TestInStrictModeOnlyALaterObservationShowsAnImpostor(t *testing.T) {
	stopped := func(s *State) {
		s.Settings.SyncStrict, s.Store.At = true, s.Now-1
		s.Store.View.Members[1].State, s.Store.View.Members[1].ReplicationState = "stopping", ""
	}
	trioCases[string]{
		"observed before the key was read": {func(s *State) { s.Postgres.At = s.Store.At - 1 }, "nothing"},
		"observed since":                   {func(s *State) { s.Postgres.At = s.Store.At }, "wait for [" + events.SyncHolder + "]"},
	}.check(t, trioWith(trioSyncPrimary, stopped), trioSyncStep)
}

func TestAStandbyPublishesNosyncUntilItsRestartIsOver(t *testing.T) {
	leaving := func(s *State) {
		s.Sync.LeaveUntil, s.Settings.Tags.Raw = s.Now+1, json.RawMessage(`{"clonefrom":true}`)
	}
	const nosync = `{"clonefrom":true,"nosync":true,"sync_priority":0}`
	trioCases[string]{
		"the restart is asked for": {func(s *State) { s.Requests = []Request{{ID: "r", Kind: "restart"}} }, nosync},
		"it is under way":          {func(s *State) { s.Phase = Restarting }, nosync},
		"it is over":               {trioAsIs, `{"clonefrom":true}`},
	}.check(t, trioWith(trioSynchronous, leaving), func(s *State) string {
		(&effects{State: s}).keepSyncLeave()
		return string(s.syncTags().Raw)
	})
}
