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
		if answer(e); e.leaseDeadline() != sent.Add(events.Belief(ttl)) {
			t.Errorf("%s: it is believed until %s after the request", name, e.leaseDeadline().Sub(sent))
		}
	}
}
