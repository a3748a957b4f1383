package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The keeper refuses revisions that go back, and those of the next store begin anywhere.
func TestTheKeepersRevisionsGoOnCounting(t *testing.T) {
	k := Keeper{Base: 1000}
	var seen []events.Revision
	for _, rev := range []events.Revision{0, 1, 7} {
		got := k.toKeeper(rev)
		if back := k.fromKeeper(got); back != rev {
			t.Errorf("%d came back as %d", rev, back)
		}
		seen = append(seen, got)
	}
	if !slices.Equal(seen, []events.Revision{0, 1001, 1007}) {
		t.Errorf("the keeper gets %v", seen)
	}
	if got := k.fromKeeper(900); got != 1 {
		t.Errorf("what was said under the store before is %d, not older than all here", got)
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
