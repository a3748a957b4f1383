package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhoseVanishedKeysMeanThatALivingLeaderWasOusted(t *testing.T) {
	follower := func() *effects {
		e := leasedPrimary()
		e.Self, e.Store.HeardAt, e.Store.View.Members = "b", e.Now, []events.Member{{Name: "a"}}
		return e
	}
	leasedCases[bool]{
		"it has just written":      {func(*State) {}, true},
		"it has been silent":       {func(s *State) { s.Now = s.Now.Add(leasedTTL / 2) }, false},
		"it was never heard":       {func(s *State) { s.Now, s.Store.HeardAt = 1, 0 }, false},
		"it had published no key":  {func(s *State) { s.Store.View.Members = nil }, false},
		"it was this member's own": {func(s *State) { s.Self = "a" }, false},
	}.check(t, follower, func(e *effects) bool {
		e.noteOusted(e.Store.View, events.ClusterView{})
		return e.Store.Ousted != nil
	})
}

func TestWhetherTheServerIsAdoptedFollowsTheObservations(t *testing.T) {
	e := leasedPrimary()
	for _, adopted := range []bool{true, false} { // after pg_ctl restart, and after the agent's own restart
		p := e.pg()
		p.PID, p.Adopted = p.PID+1, adopted
		e.observe(p)
		if e.Keeper.Adopted != adopted {
			t.Errorf("adopted: %t, want %t", e.Keeper.Adopted, adopted)
		}
	}
}

func TestAProbeThatFailsDoesNotCancelAScheduledRestart(t *testing.T) {
	e := leasedPrimary()
	e.Schedule = &events.RestartSchedule{At: "now", Wall: e.Wall, Pending: true}
	e.Postgres.State.Ready, e.Postgres.State.PendingRestart = false, false
	if _, drop, why := e.scheduledRestart(); drop {
		t.Error(why)
	}
}
