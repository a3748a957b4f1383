package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The operation was ordered with a deadline that is a second old.
func TestAWaitingOperationGetsLaterDeadlinesOfItsOwnLeadershipOnly(t *testing.T) {
	ordered := leasedPrimary().fence()
	leasedCases[events.Instant]{
		"the same leadership":    {func(*State) {}, ordered.Deadline.Add(time.Second)},
		"a later leadership":     {func(s *State) { s.gainLock(12) }, ordered.Deadline},
		"a ttl that was lowered": {func(s *State) { s.Lease.Trust = time.Second }, ordered.Deadline},
	}.check(t, leasedPrimary, func(e *effects) events.Instant {
		e.Now, e.Lease.Sent = leasedAt.Add(time.Second), leasedAt.Add(time.Second)
		return e.Freshest(ordered).Deadline
	})
}

func TestWhenTheKeeperIsSentADeadline(t *testing.T) {
	renewed := func(s *State) { s.Now, s.Lease.Sent = leasedAt+1, leasedAt+1 }
	leasedCases[string]{
		"it has this one already":        {func(*State) {}, ""},
		"after a renewal":                {renewed, "extend-fence"},
		"the key has a new revision":     {func(s *State) { s.gainLock(12) }, "extend-fence"},
		"not when it is not armed":       {func(s *State) { renewed(s); s.Keeper.Armed = false }, ""},
		"not while it is being disarmed": {func(s *State) { renewed(s); leasedInFlight(Disarm{})(s) }, ""},
	}.check(t, leasedPrimary, func(e *effects) string {
		e.extendFence()
		return leasedOrders(e)
	})
}

// The keeper has refused a deadline of the leadership at revision 7, under version 3 of the config key.
func TestWhichRefusalOfTheKeeperMeansThatTheStoreWasReplaced(t *testing.T) {
	ahead := events.KeeperMarks{Leader: 400, Armed: true, Config: 300}
	for name, c := range map[string]struct {
		change   func(*State)
		keeper   events.KeeperMarks
		replaced bool
	}{
		"it knows a later leadership":             {func(*State) {}, ahead, true},
		"the store has not been read":             {func(s *State) { s.Store.Read = 0 }, ahead, false},
		"the leadership has ended since":          {func(s *State) { s.Holder, s.Keeper.Revision = Holder{}, 0 }, ahead, false},
		"another leadership has begun since":      {func(s *State) { s.gainLock(12) }, ahead, false},
		"maintenance mode, and it is still armed": {leasedPause, ahead, true},
		"maintenance mode, and it is disarmed":    {leasedPause, events.KeeperMarks{Leader: 7, Waived: 8}, false},
		"there is no config key, and no waiver":   {func(s *State) { s.Pause.Armable = 0 }, events.KeeperMarks{Leader: 7, Armed: true}, false},
		"it was disarmed at an older version":     {func(*State) {}, events.KeeperMarks{Leader: 7, Waived: 2}, false},
		"it was disarmed at the same version":     {func(*State) {}, events.KeeperMarks{Leader: 7, Waived: 3}, true},
	} {
		e := leasedPrimary()
		e.Pause.Armable = 3
		c.change(e.State)
		if got := e.rebaseKeeper(&c.keeper); got != c.replaced || (e.Keeper.Base != 0) != c.replaced {
			t.Errorf("%s: replaced: %v; revisions count from %d", name, got, e.Keeper.Base)
		}
	}
}

func TestWhenALeaderTakesClientsAndMayWaitForThem(t *testing.T) {
	type may struct{ serve, wait bool }
	leasedCases[may]{
		"a primary":                  {func(*State) {}, may{true, true}},
		"a standby leader":           {func(s *State) { s.Phase, s.Postgres.State.InRecovery = Relaying, true }, may{true, true}},
		"a primary in its place":     {func(s *State) { s.Phase = Relaying }, may{false, true}},
		"a standby in a primary's":   {func(s *State) { s.Postgres.State.InRecovery = true }, may{false, true}},
		"a stop was ordered":         {func(s *State) { (&effects{State: s}).operate(Stop{}) }, may{false, true}},
		"the stop budget has begun":  {func(s *State) { s.Now = s.fenceAt() }, may{true, false}},
		"the keeper fences":          {func(s *State) { s.Keeper.Fencing = true }, may{true, false}},
		"the deadline has come":      {func(s *State) { s.Now = s.leaseDeadline() }, may{}},
		"the lock is lost":           {func(s *State) { s.loseLock(events.LossTaken) }, may{}},
		"PostgreSQL does not answer": {func(s *State) { s.Postgres.State.Ready = false }, may{}},
		"PostgreSQL is down":         {func(s *State) { s.Postgres.State.Running = false }, may{}},
	}.check(t, leasedPrimary, func(e *effects) may { return may{e.Serves(e.Now), e.AtLeisure(e.Now)} })
}

func TestWhatTheKeeperIsGranted(t *testing.T) {
	until := func(d time.Duration) Fence {
		return Fence{Revision: 7, Deadline: leasedAt.Add(d), Budget: 3 * time.Second}
	}
	target := func(age time.Duration) func(*State) {
		return func(s *State) {
			s.Move.Lease, s.Move.Leads, s.Move.TTL, s.Move.Sent = "T", true, leasedTTL, s.Now.Add(-age)
		}
	}
	whole := events.Belief(leasedTTL)
	leasedCases[Fence]{
		"the lease":                         {func(*State) {}, until(whole)},
		"promises without a lease":          {func(s *State) { s.Lease, s.Failsafe.Until = Lease{}, s.Now.Add(time.Minute) }, until(time.Minute)},
		"the lease in a migration's target": {target(time.Second), until(whole - time.Second)},
		"not one that is being abandoned":   {target(whole), until(whole)},
	}.check(t, leasedPrimary, (*effects).fence)
}

func TestOnlyARefusedDeadlineHasPostgreSQLObserved(t *testing.T) {
	for class, observes := range map[events.Class]bool{events.Done: false, events.Unknown: false, events.Refused: true} {
		e := leasedPrimary()
		e.outcomeFence(events.ActionFinished{Class: class})
		if (len(e.out) > 0) != observes {
			t.Errorf("%s: %q", class, leasedOrders(e))
		}
	}
}

func TestALeaderTakesClientsAlthoughItsAgentCannotLogIn(t *testing.T) {
	lockedOut := func() *effects {
		e := leasedPrimary()
		e.Postgres.Served, e.Postgres.State = 7, events.PostgresState{Running: true, PID: 7, Refused: true}
		return e
	}
	leasedCases[bool]{
		"a primary":                {func(*State) {}, true},
		"it was restarted":         {func(s *State) { s.Phase, s.Postgres.State.PID = Restarting, 8 }, true},
		"it was revived":           {func(s *State) { s.Phase, s.Postgres.State.PID = Reviving, 8 }, true},
		"a standby leader":         {func(s *State) { s.Phase, s.Postgres.State.Data.Standby = Relaying, true }, true},
		"its socket file is gone":  {func(s *State) { s.Postgres.State.Refused = false }, true},
		"it does not listen yet":   {func(s *State) { s.Postgres.State.Refused, s.Postgres.State.PID = false, 8 }, false},
		"it hangs":                 {func(s *State) { s.Postgres.State.Refused, s.Postgres.State.Hung = false, true }, false},
		"it recovers":              {func(s *State) { s.Postgres.State.Refused, s.Postgres.State.Advancing = false, true }, false},
		"it is yet to be promoted": {func(s *State) { s.Phase, s.Postgres.State.Data.Standby = Reviving, true }, false},
		"the lock is lost":         {func(s *State) { s.loseLock(events.LossTaken) }, false},
	}.check(t, lockedOut, func(e *effects) bool { return e.Serves(e.Now) })
}

func TestWhichRenewalCountsAfterItsTimeout(t *testing.T) {
	late := events.LeaseRenewed{Lease: leasedPrimary().Lease.ID, TTL: time.Hour, SentAt: leasedAt + 1, Keys: []string{"leader"}}
	leasedCases[bool]{
		"the newest one":                     {func(*State) {}, true},
		"of the previous run's lease":        {leasedRestart, true},
		"not if the lock is on another":      {func(s *State) { leasedRestart(s); s.Store.View.Leader.Lease = "other" }, false},
		"not twice":                          {func(s *State) { s.Lease.Sent = late.SentAt }, false},
		"not of a lease that was replaced":   {func(s *State) { s.Lease.ID = "next" }, false},
		"not of a lease that is gone":        {func(s *State) { leasedRestart(s); s.Lease.Void = late.Lease }, false},
		"not of a lease that it is revoking": {func(s *State) { s.Lease.Revoked = late.Lease }, false},
	}.check(t, leasedPrimary, func(e *effects) bool {
		e.Now = leasedAt.Add(time.Second)
		absorbRenewal(e, late)
		return e.Lease.TTL == late.TTL && e.Lease.Sent == late.SentAt
	})
}

func TestWhoServesInMaintenanceModeWithoutALease(t *testing.T) {
	paused := func() *effects {
		e := leasedPrimary()
		e.Settings.Pause, e.Now = true, e.leaseDeadline()
		return e
	}
	unread := func(s *State) { s.Store = StoreState{} }
	leasedCases[bool]{
		"the lock names it":           {func(*State) {}, true},
		"the lock names another":      {func(s *State) { s.Store.View.Leader.Name = "other" }, false},
		"and the store has gone":      {func(s *State) { s.Store.View.Leader.Name, s.Store.DownSince = "other", 1 }, false},
		"the store is yet to be read": {unread, false},
		"the store never answered":    {func(s *State) { unread(s); s.Store.DownSince = 1 }, true},
		"a standby":                   {func(s *State) { s.Postgres.State.InRecovery = true }, false},
		"the mode is off":             {func(s *State) { s.Settings.Pause = false }, false},
	}.check(t, paused, func(e *effects) bool { return e.Serves(e.Now) })
}

func TestInWhichPhasesALeaderServes(t *testing.T) {
	relays := func(s *State) { s.Phase, s.Postgres.State.InRecovery = Relaying, true }
	refuses := func(s *State) { s.Phase, s.Postgres.State.Ready, s.Postgres.State.Refused = Restarting, false, true }
	leasedCases[bool]{
		"a standby leader":                   {relays, true},
		"a standby leader without its lease": {func(s *State) { relays(s); s.Now = s.leaseDeadline() }, false},
		"a restart that has not ended":       {func(s *State) { s.Phase = Restarting }, false},
		"it only refuses the agent":          {refuses, true},
		"the same without its lease":         {func(s *State) { refuses(s); s.Now = s.leaseDeadline() }, false},
	}.check(t, leasedPrimary, func(e *effects) bool { return e.Serves(e.Now) })
}

func TestAProbeFailsOnlyTheAgentWhileTheServerRuns(t *testing.T) {
	served := func() *effects {
		e := leasedPrimary()
		e.Postgres.State.PID, e.Postgres.Served = 5, 5
		return e
	}
	leasedCases[bool]{
		"it answers":        {func(*State) {}, false},
		"it doesn't answer": {func(s *State) { s.Postgres.State.Ready = false }, true},
		"it is down":        {func(s *State) { s.Postgres.State.Running, s.Postgres.State.Ready = false, false }, false},
	}.check(t, served, (*effects).failsOnlyAgent)
}
