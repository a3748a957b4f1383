package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func leasedAsksForAnother(e *effects) bool {
	e.changeTTL()
	return e.InFlight(GrantLease{})
}

func TestWhenALeaseOfANewTTLIsRequested(t *testing.T) {
	start := func() *effects {
		e := leasedPrimary()
		e.Settings.TTL = 2 * leasedTTL
		return e
	}
	lowered := func(s *State) { s.Settings.TTL, s.Lease.Trust = 10*time.Second, 10*time.Second }
	leasedCases[bool]{
		"by the primary":      {func(*State) {}, true},
		"by a standby leader": {func(s *State) { s.Phase = Relaying }, true},
		"by a replica": {func(s *State) { s.Phase, s.Holder, s.Store.View.Leader.Name = Following, Holder{}, "b" },
			true},
		"not during a promotion":                {func(s *State) { s.Phase = Promoting }, false},
		"not without a leader":                  {func(s *State) { s.Store.View.Leader = events.Leader{} }, false},
		"not in the pause after a failure":      {func(s *State) { s.Lease.GrantAfter = s.Now + 1 }, false},
		"at the end of that pause":              {func(s *State) { s.Lease.GrantAfter = s.Now }, true},
		"lower, and the keeper's deadline late": {lowered, false},
		"lower, and the keeper's deadline fits": {func(s *State) { lowered(s); s.Keeper.Sent = s.leaseDeadline() }, true},
	}.check(t, start, leasedAsksForAnother)
}

// S33: the run before may have asked for the end of that lease.
func TestWhenAnInheritedLeaseIsReplaced(t *testing.T) {
	leasedCases[bool]{
		"the primary is stopped":           {func(*State) {}, true},
		"not before PostgreSQL is known":   {func(s *State) { s.Phase, s.Postgres = Init, Postgres{} }, false},
		"not with an empty data directory": {func(s *State) { s.Postgres.State.Data.Content = events.DataEmpty }, false},
	}.check(t, leasedByTheRunBefore, leasedAsksForAnother)
}

// leasedTwice is the primary with a second lease N of a longer ttl, which the leader key is to move to.
func leasedTwice() *effects {
	e := leasedPrimary()
	e.Settings.TTL = 2 * leasedTTL
	e.Lease.Next = &Lease{ID: "N", TTL: e.Settings.TTL, Trust: e.Settings.TTL, Asked: e.Settings.TTL, Sent: leasedAt}
	return e
}

func TestWhenTheLeaderKeyIsMovedToTheNewLease(t *testing.T) {
	const move, giveUp, read, rewrite = "hand-over", "revoke-lease", "refresh-view", "retake-leader"
	halfOver := func(s *State) { s.Lease.Next.Sent = s.Now.Add(-events.Belief(s.Settings.TTL) / 2) }
	tried := func(s *State) { s.Lease.Moving, s.Lease.From = true, 7 }
	asLong := func(s *State) { s.Lease.Next.TTL, s.Lease.Next.Trust = leasedTTL, leasedTTL }
	leasedCases[string]{
		"by the primary":                         {func(*State) {}, move},
		"by a standby leader":                    {func(s *State) { s.Phase = Relaying }, move},
		"not during a restart":                   {func(s *State) { s.Phase = Restarting }, ""},
		"not while a release may yet arrive":     {func(s *State) { s.Store.Given = 7 }, ""},
		"not before the key is confirmed":        {func(s *State) { s.Phase, s.Holder, s.Store.Read = Following, Holder{}, 0 }, ""},
		"the keeper's deadline is the new one's": {asLong, move},
		"the keeper's deadline is later":         {func(s *State) { asLong(s); s.Lease.Next.Sent-- }, giveUp},
		"less than half of the new one is over":  {func(s *State) { halfOver(s); s.Lease.Next.Sent++ }, move},
		"half of the new one is over":            {halfOver, giveUp},
		"the same, while a try is under way":     {func(s *State) { halfOver(s); leasedInFlight(HandOver{})(s) }, ""},
		"not while the key is being acquired":    {leasedInFlight(AcquireLeader{}), ""},
		"not while it is being seized":           {leasedInFlight(SeizeLeader{}), ""},
		"the same, after a try that failed":      {func(s *State) { halfOver(s); tried(s) }, giveUp},
		"the same, after a try that may arrive":  {func(s *State) { halfOver(s); tried(s); s.Lease.Doubt = s.Store.Read - 1 }, rewrite},
		"no read was sent after a lost answer":   {func(s *State) { tried(s); s.Lease.Doubt = s.Store.Read }, read},
		"a later read shows the key unmoved":     {func(s *State) { tried(s); s.Lease.Doubt = s.Store.Read - 1 }, move},
	}.check(t, leasedTwice, func(e *effects) string {
		e.moveLease()
		return leasedOrders(e)
	})
}

func TestWhenAViewPutsTheNewLeaseInPlace(t *testing.T) {
	type held struct {
		lease events.LeaseID
		key   events.Revision
	}
	moved := func(s *State) {
		s.Store.View.Revision, s.Store.View.Leader = 12, events.Leader{Name: "a", Lease: "N", Version: 12}
	}
	leasedCases[held]{
		"it shows the key on the new lease":    {moved, held{"N", 12}},
		"it is as new as the last own write":   {func(s *State) { moved(s); s.Store.Floor = 12 }, held{"N", 12}},
		"it is from before a release":          {func(s *State) { moved(s); s.Holder, s.Store.Floor = Holder{}, 13 }, held{"L", 0}},
		"the key there names another member":   {func(s *State) { moved(s); s.Holder, s.Store.View.Leader.Name = Holder{}, "b" }, held{"N", 0}},
		"the holder's key was deleted by hand": {func(s *State) { s.Store.View.Leader = events.Leader{} }, held{"L", 7}},
	}.check(t, leasedTwice, func(e *effects) held {
		e.moveLease()
		if e.Lease.ID == "N" && e.Lease.Leads != e.holdsLock() {
			t.Errorf("the new lease counts as carrying the leader key: %v", e.Lease.Leads)
		}
		return held{e.Lease.ID, e.Holder.Revision}
	})
}

func TestWhatFollowsAMoveThatDidNotSucceed(t *testing.T) {
	type next struct {
		orders        string
		moving, doubt bool
	}
	for name, c := range map[string]struct {
		class  events.Class
		change func(*Lease)
		want   next
	}{
		"it was refused":                     {events.Refused, func(*Lease) {}, next{"revoke-lease", false, false}},
		"it was refused after a lost answer": {events.Refused, func(l *Lease) { l.Doubt = 1 }, next{"refresh-view", true, true}},
		"it was not sent":                    {events.Unavailable, func(*Lease) {}, next{"refresh-view", true, false}},
		"its answer was lost":                {events.Unknown, func(*Lease) {}, next{"refresh-view", true, true}},
		"a view has shown its success":       {events.Unknown, func(l *Lease) { l.AdoptNext(true) }, next{}},
	} {
		e := leasedTwice()
		e.moveLease()
		e.out = nil
		c.change(&e.Lease)
		e.outcomeLeaseMove(events.ActionFinished{Class: c.class})
		if got := (next{leasedOrders(e), e.Lease.Moving, e.Lease.Doubt != 0}); got != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
