package fsm

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

// lockFinder is the standby b, which finds the leader key that it had lost on its lease.
func lockFinder() *State {
	s := termLeader()
	s.Phase, s.Postgres.Known, s.Postgres.State.InRecovery, s.Holder, s.Check = Following, true, true, Holder{}, LockCheck{Lost: 20}
	return s
}

func TestWhenAMemberAsksAboutALeaderKey(t *testing.T) {
	raceCases{
		"it had lost that key": {raceUnchanged, true},
		"it is being demoted":  {func(s *State, _ *events.Peer) { s.Phase = Demoting }, false},
		"it is shutting down":  {func(s *State, _ *events.Peer) { s.Phase = Stopping }, false},
		"it waits to create a cluster": {func(s *State, _ *events.Peer) {
			s.Phase, s.Lease.Leads, s.Store.View.Move = Bootstrapping, false, &events.StoreMove{Phase: events.MoveTarget}
		}, false},
		"PostgreSQL is not known":     {func(s *State, _ *events.Peer) { s.Postgres.Known = false }, false},
		"the view is older than that": {func(s *State, _ *events.Peer) { s.Store.Floor = 31 }, false},
	}.check(t, lockFinder, "it asks", func(s *State) bool {
		return len(raceOrders[ProbePeers](s, (*effects).checkLock)) > 0 && s.Check.Lost == 20
	})
}

func TestALeaderKeyInUseIsNotChecked(t *testing.T) {
	s := lockFinder()
	s.gainLock(20)
	s.Memory.Term++
	if s.lockOutdated() != "" || s.lockUnchecked() {
		t.Errorf("outdated: %q, unchecked: %t", s.lockOutdated(), s.lockUnchecked())
	}
}

func TestWhichAnswerOutdatesALeaderKey(t *testing.T) {
	asked, other := events.ActionID{Seq: 7}, events.ActionID{Seq: 8}
	for name, c := range map[string]struct {
		probe, answer events.ActionID
		peer          events.Peer
		outdates      bool
	}{
		"a later term":             {asked, asked, events.Peer{Term: 6}, true},
		"the store's term":         {asked, asked, events.Peer{Term: 5}, false},
		"a term of another store":  {asked, asked, events.Peer{Term: 6, Arrived: "e"}, false},
		"it is to another request": {asked, other, events.Peer{Term: 6}, false},
		"nobody was asked":         {events.ActionID{}, events.ActionID{}, events.Peer{Term: 6}, false},
	} {
		s := lockFinder()
		s.Check.Probe, c.peer.Name = c.probe, "c"
		s.absorbLockAnswer(events.PeerObserved{ID: c.answer, Peer: c.peer})
		if s.Check.Later == "c" != c.outdates {
			t.Errorf("%s: %+v", name, s.Check)
		}
	}
}

func TestAfterAMigrationTheTermsOfTheNewStoreCount(t *testing.T) {
	s := lockFinder()
	s.Arrived, s.Check.Probe = "e", events.ActionID{Seq: 7}
	s.absorbLockAnswer(events.PeerObserved{ID: s.Check.Probe, Peer: events.Peer{Name: "c", Term: 6, Arrived: "e"}})
	if s.Check.Later != "c" {
		t.Errorf("%+v", s.Check)
	}
}

func TestWhatAMemberThatTheLockNamesWaitsFor(t *testing.T) {
	const lease, others = "confirming its lease", "asking the other members whether one of them has led since"
	leasedCases[string]{
		"it had lost that key":    {func(*State) {}, others},
		"the renewal comes first": {func(s *State) { s.Lease.Leads, s.Postgres.Known = false, false }, lease},
		"a migration bars only a race": {func(s *State) {
			s.Check, s.Settings.Sync, s.Store.View.Move = LockCheck{}, false, &events.StoreMove{Phase: events.MoveBoth}
		}, lease},
	}.check(t, func() *effects { return &effects{State: lockFinder()} }, func(e *effects) string {
		_, why := e.lockUnconfirmed()
		return strings.TrimPrefix(why, "the leader lock names this member; ")
	})
}
