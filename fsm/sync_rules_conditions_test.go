package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

func TestWhyTheSyncKeyIsWrittenAgainOrLeftAlone(t *testing.T) {
	for why, change := range map[string]func(*State){
		"has not been observed":     trioNoAnswer,
		"the DCS doesn't answer":    func(s *State) { s.Store.DownSince = s.Now },
		"about to arrive":           trioJustMigrated,
		"which data directories":    func(s *State) { s.Store.View.Sync.Data = s.Store.View.Sync.Data[:1] },
		"writing the sync key back": func(s *State) { s.Store.View.Term.Behind, s.Sync.Settled = true, false },
		"may still have its lease":  func(s *State) { trioSyncOff(s); s.Takeover.Sent, s.Holder.Since = &SeizeLeader{}, s.Now },
		"after a failed attempt":    func(s *State) { trioSyncOff(s); trioNoSyncKey(s); s.Sync.Again = s.Now + 1 },
		"until c is back":           func(s *State) { s.Settings.SyncStrict, s.Postgres.State.Standbys, s.Sync.TriedAt = true, nil, s.Now },
		"c is unreachable, or":      func(s *State) { s.Takeover.Stalls = []takeover.Stall{{Name: "c", Since: s.Since}} },
		"c has no site":             func(s *State) { s.Settings.Site, s.Settings.CrossSite = "x", events.CrossSiteRemoteOnly },
		"making commits wait for a,c": func(s *State) {
			s.Settings.SyncCount, s.Store.View.Members = 2, append(s.view().Members, trioMember("a", "replica"))
			s.Postgres.State.Standbys = append(s.pg().Standbys, events.StandbyState{Name: "a", State: "streaming", Flushed: 100})
		},
	} {
		if got := trioWith(trioSyncPrimary, change)().nextSyncStep().Why; !strings.Contains(got, why) {
			t.Errorf("got %q, want %q in it", got, why)
		}
	}
}

// Without its quorum the key would say that each of the standbys has every commit.
func TestAKeyThatIsWrittenAgainKeepsItsQuorum(t *testing.T) {
	e := &effects{State: trioWith(trioSyncPrimary)()}
	e.Store.View.Sync.Standbys, e.Store.View.Sync.Quorum = []events.NodeName{"a", "c"}, 1
	e.Settings.SyncStrict, e.Postgres.State.Standbys, e.Postgres.State.SyncNames, e.Sync.Lost = true, nil, "ANY 1 (a,c)", syncRefused
	want := e.syncKey()
	trioCarryOut(e.State, "sync-key")
	if e.syncKeySettled() || e.Sync.TriedAt != e.Now {
		t.Errorf("during the write: %+v", e.Sync)
	}
	e.writeSync(WriteSync{}) // not sent
	e.outcomeWriteSync(events.ActionFinished{Class: events.Done, Result: events.Result{Revision: 11}})
	want.Version = 11
	if !reflect.DeepEqual(e.syncKey(), want) || e.Sync.Lost != "" {
		t.Errorf("after it: %+v", e.Sync)
	}
	e.Flight, e.Store.View.Revision = nil, 11
	e.writeSync(WriteSync{Delete: true})
	e.outcomeWriteSync(events.ActionFinished{Class: events.Done, Result: events.Result{Revision: 12}})
	if e.syncKey().Leader != "" {
		t.Errorf("after its deletion: %+v", e.syncKey())
	}
}

func TestAfterAFailedWriteOnlyTheStoreKnowsTheSyncKey(t *testing.T) {
	for class, orders := range map[events.Class]string{events.Refused: "refresh-view", events.Unavailable: ""} {
		e := &effects{State: trioWith(trioSyncPrimary)()}
		e.Sync.At, e.Sync.Wrote.Version, e.Store.RetryAt = 11, 11, e.Now+1
		e.outcomeWriteSync(events.ActionFinished{Class: class})
		if e.syncKey().Version != 9 || e.Sync.Lost == "" || leasedOrders(e) != orders {
			t.Errorf("%s: %q, %+v", class, leasedOrders(e), e.Sync)
		}
	}
}

func TestANewSettingIsUnprovenUntilItsOutcome(t *testing.T) {
	e := &effects{State: trioWith(trioSyncPrimary)()}
	for _, class := range []events.Class{events.Unknown, events.Done} {
		e.setSyncNames(events.SyncNames{})
		if e.quorum().Since != 0 {
			t.Error("the proof of the former setting counts")
		}
		e.outcomeSyncNames(events.ActionFinished{Class: class, Why: "why"})
		if e.quorum().Failed != (class != events.Done) {
			t.Errorf("%s: %+v", class, e.Sync)
		}
	}
}

// After a takeover the key has this member as its leader, and still names the others.
func TestAFailedPromotionGivesTheWholeSyncKeyBack(t *testing.T) {
	s := trioWith(trioSynchronous, trioLocked)()
	k := &s.Store.View.Sync
	k.Leader, k.Standbys, k.Quorum = "b", []events.NodeName{"a", "c"}, 1
	before := *k
	s.Sync.Settled, s.Sync.Wrote = true, before
	if !trioApplies("claim-sync")(s) {
		t.Fatal("the key is not claimed")
	}
	trioCarryOut(s, "claim-sync")
	*k, s.Flight, s.Phase = events.Sync{Version: 10, Leader: "b"}, nil, Demoting
	w := trioCarryOut(s, "unclaim-sync")[0].Action.(WriteSync)
	if !slices.Equal(w.Standbys, before.Standbys) || w.Quorum != 1 || !slices.Contains(w.Data, before.Data[0]) {
		t.Errorf("%+v", w)
	}
	trioCarryOut(s, "demoted")
	if s.Sync.Before != nil {
		t.Error("a later demotion would give it back too")
	}
}

func TestAStandbyThatIsDownAsksForNoRelease(t *testing.T) {
	trioCases[bool]{"it is up": {trioAsIs, true}, "it is down": {trioStopped, false}}.
		check(t, trioWith(trioSynchronous, func(s *State) { s.Shutdown = "SIGTERM" }), trioYes((*State).leavesSync))
}

func TestAStandbyThatHasLeftKeepsItsRecord(t *testing.T) {
	s := trioWith(trioSyncPrimary, trioWithout("c"))()
	s.Postgres.State.Standbys = nil
	if !slices.Contains(s.currentSyncData(), events.SyncData{Member: "c", ID: "C", LSN: 80}) {
		t.Error(s.currentSyncData())
	}
}

func TestReplacedDataIsKilledAndNotShutDown(t *testing.T) {
	s := trioWith(trioSynchronous, trioLocked)()
	s.Postgres.State.Data.ID = "restored"
	why := trioReason("data-replaced")(s)
	trioCarryOut(s, "data-replaced")
	if s.Demote.Mode != "kill" || s.Yields == "" || !strings.Contains(why, "was replaced") {
		t.Errorf("%s: %+v", why, s.Demote)
	}
}

func TestAPromiseHoldsAVoteBackUntilItEnds(t *testing.T) {
	for left, want := range map[time.Duration]bool{1: false, 0: true} {
		s := raceQuorum()
		s.Failsafe.Give("a", s.Now, left)
		if s.voteNeeded() != want {
			t.Errorf("with %s left: %t", left, !want)
		}
	}
}

func TestAnImpostorIsPublishedOnlyIfItStays(t *testing.T) {
	s := trioWith(trioSyncPrimary)()
	s.Store.View.Members[1].ReplicationState = ""
	for want := range 2 {
		s.noteImpostors()
		if len(s.impostors()) != want {
			t.Errorf("after %d minutes: %v", want, s.impostors())
		}
		s.Now = s.Now.Add(time.Minute)
	}
}
