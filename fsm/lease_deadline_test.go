package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The store starts the lease at some moment between the request and its answer, so only the time of the request is safe
// (S6).
func TestALeaseIsCountedFromItsRequest(t *testing.T) {
	const ttl = 30 * time.Second
	sent := events.Instant(100 * time.Second)
	for name, answer := range map[string]func(*effects){
		"granted": func(e *effects) {
			e.outcomeGrant(events.ActionFinished{Class: events.Done, Result: events.Result{Lease: "L", TTL: ttl, SentAt: sent}})
		},
		"renewed": func(e *effects) {
			e.Lease.ID = "L"
			absorbRenewal(e, events.LeaseRenewed{ID: e.order(RenewLease{Lease: "L"}), Lease: "L", TTL: ttl, SentAt: sent, Keys: []string{"leader"}})
		},
	} {
		e := &effects{State: &State{Seq: 1, Now: sent.Add(5 * time.Second), Settings: events.Settings{TTL: ttl}}}
		answer(e)
		if e.leaseDeadline() != sent.Add(events.Belief(ttl)) {
			t.Errorf("%s: it is believed until %s after the request", name, e.leaseDeadline().Sub(sent))
		}
	}
}

// leader is a primary under a lease, whose deadline the keeper has just refused.
func leader(config events.Revision) *effects {
	now := events.Instant(time.Hour)
	s := &State{Now: now, Self: "pg01", Settings: events.Settings{TTL: 30 * time.Second}, Phase: Leading}
	s.Store.Read, s.Holder.Revision, s.Pause.Armable = now, 7, config
	s.Lease = Lease{ID: "l", TTL: 30 * time.Second, Trust: 30 * time.Second, Sent: now, Leads: true}
	s.Keeper = Keeper{Up: true, Armed: true, Sent: s.leaseDeadline(), Revision: 7}
	return &effects{State: s}
}

// A primary that has outlived its store still gets a deadline, with revisions above those that the keeper has seen.
func TestTheKeeperCountsOnWhenThePrimaryOutlivedItsStore(t *testing.T) {
	refused := func(m *events.KeeperMarks) events.ActionFinished {
		return events.ActionFinished{Action: ExtendFence{}.Kind(), Class: events.Refused, Why: "older", Result: events.Result{Keeper: m}}
	}
	for name, m := range map[string]*events.KeeperMarks{
		"the leadership": {Leader: 400, Armed: true, Config: 300},
		"the waiver":     {Leader: 5, Waived: 400},
	} {
		e := leader(3)
		e.outcomeFence(refused(m))
		if len(e.out) != 1 {
			t.Fatalf("%s: ordered %+v", name, e.out)
		}
		again, ok := e.out[0].Action.(ExtendFence)
		if !ok || again.Fence.Revision <= 400 || again.Fence.Config <= 400 {
			t.Errorf("%s is older than 400 for the keeper: %+v", name, e.out[0].Action)
		}
	}
	for name, m := range map[string]*events.KeeperMarks{"nothing is known": nil,
		"it knows nothing newer": {Leader: 7, Armed: true, Config: 3}} {
		e := leader(3)
		e.outcomeFence(refused(m))
		if e.Keeper.Base != 0 || e.Keeper.Why == "" {
			t.Errorf("%s: it counts on from %d, refused because %q", name, e.Keeper.Base, e.Keeper.Why)
		}
	}
}
