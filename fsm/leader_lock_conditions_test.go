package fsm

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	leasedAt  = events.Instant(time.Hour)
	leasedTTL = 30 * time.Second
)

// leasedPrimary is a, the primary. It took the leader key at revision 7, has just renewed its lease L, and its keeper has the deadline.
func leasedPrimary() *effects {
	s := &State{
		Now: leasedAt, Self: "a", Phase: Leading,
		Settings: events.Settings{TTL: leasedTTL, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second},
		Lease:    Lease{ID: "L", TTL: leasedTTL, Trust: leasedTTL, Asked: leasedTTL, Sent: leasedAt, Tried: leasedAt, Leads: true},
		Holder:   Holder{Revision: 7, Since: leasedAt.Add(-time.Minute)},
		Keeper:   Keeper{Up: true, Armed: true, Sent: leasedAt.Add(events.Belief(leasedTTL)), Revision: 7},
		Postgres: Postgres{Known: true, State: events.PostgresState{Running: true, Ready: true}},
	}
	s.Store = StoreState{
		Known: true, At: leasedAt, Read: leasedAt, Floor: 7, FloorAt: s.Holder.Since,
		View: events.ClusterView{Revision: 9, Leader: events.Leader{Name: "a", Lease: "L", Version: 7}},
	}
	return &effects{State: s, entry: events.Entry{Seq: 1}}
}

// leasedRestart makes it an agent that was restarted, and has found its primary and the leader key but has not renewed the lease yet.
func leasedRestart(s *State) {
	s.Phase, s.Holder, s.Lease = Joining, Holder{}, Lease{Former: []events.LeaseID{"L"}}
	s.Store.Floor, s.Store.FloorAt, s.Keeper.Revision = 0, 0, 0
}

// leasedPause turns maintenance mode on, as confirmed by a read.
func leasedPause(s *State) { s.Settings.Pause, s.Pause.Revision = true, 8 }

// leasedInFlight is the change that an action of this kind has no outcome yet.
func leasedInFlight(a Action) func(*State) {
	return func(s *State) { s.Flight = append(s.Flight, Flight{Kind: a.Kind()}) }
}

// leasedOrders are the kinds of the actions that were ordered.
func leasedOrders(e *effects) string {
	var kinds []string
	for _, o := range e.out {
		kinds = append(kinds, o.Action.Kind())
	}
	return strings.Join(kinds, " ")
}

// leasedCases are changes to a state, by name, and what is expected after each.
type leasedCases[T comparable] map[string]struct {
	change func(*State)
	want   T
}

func (cases leasedCases[T]) check(t *testing.T, start func() *effects, result func(*effects) T) {
	t.Helper()
	for name, c := range cases {
		e := start()
		c.change(e.State)
		if got := result(e); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWhoIsReportedAsTheLeader(t *testing.T) {
	leasedCases[bool]{
		"the holder just before its deadline": {func(s *State) { s.Now = s.leaseDeadline() - 1 }, true},
		"the holder at its deadline":          {func(s *State) { s.Now = s.leaseDeadline() }, false},
		"a member with a lease but no key":    {func(s *State) { s.loseLock(events.LossTaken) }, false},
	}.check(t, leasedPrimary, func(e *effects) bool { return e.Leads(e.Now) })
}

func TestFailsafePromisesBelongToOneLeadership(t *testing.T) {
	e := leasedPrimary()
	e.Failsafe = FailsafeWork{From: 7, Until: leasedAt.Add(time.Second)}
	e.gainLock(12)
	if e.Failsafe.From != 7 || e.Failsafe.Until == 0 {
		t.Errorf("after the key has moved to another lease of the same leader: %+v", e.Failsafe)
	}
	e.Holder = Holder{}
	e.gainLock(15)
	if e.Failsafe.From != 15 || e.Failsafe.Until != 0 {
		t.Errorf("in a new leadership: %+v", e.Failsafe)
	}
}

func TestOnlyANewerWriteOfTheLeaderKeyMakesViewsStale(t *testing.T) {
	for rev, newer := range map[events.Revision]bool{6: false, 7: false, 8: true} {
		e := leasedPrimary()
		e.discardViewsBefore(rev)
		if e.Store.Floor != max(rev, 7) || (e.Store.FloorAt == e.Now) != newer {
			t.Errorf("after revision %d: views before %d are stale, since %d", rev, e.Store.Floor, e.Store.FloorAt)
		}
	}
}

// A renewal has just shown a leader key on this member's lease (S8).
func TestWhenAViewMakesAMemberTheLeader(t *testing.T) {
	leasedCases[bool]{
		"the key names it, under its lease":      {func(*State) {}, true},
		"the view is as old as its last write":   {func(s *State) { s.Store.View.Revision = s.Store.Floor }, true},
		"the key names another member":           {func(s *State) { s.Store.View.Leader.Name = "b" }, false},
		"the key is on another lease":            {func(s *State) { s.Store.View.Leader.Lease = "other" }, false},
		"neither the key nor it has a lease":     {func(s *State) { s.Store.View.Leader.Lease, s.Lease = "", Lease{Leads: true} }, false},
		"no linearizable read has been answered": {func(s *State) { s.Store.Read = 0 }, false},
	}.check(t, leasedPrimary, func(e *effects) bool {
		e.Holder = Holder{}
		e.reconcileLeadership()
		return e.holdsLock()
	})
}

// The previous run may have sent a request that releases this version of the key (S33).
func TestAKeyOnAnInheritedLeaseIsNotReliedOnAsItIs(t *testing.T) {
	leasedCases[bool]{
		"a lease of this run":       {func(*State) {}, true},
		"a lease of the run before": {func(s *State) { s.Lease.Inherited = true }, false},
	}.check(t, leasedPrimary, func(e *effects) bool {
		e.Holder = Holder{}
		e.reconcileLeadership()
		return e.mayActAsLeader()
	})
}

func leasedSyncKeyOfB(s *State) { s.Settings.Sync, s.Store.View.Sync.Leader = true, "b" }

func TestTheRevisionOfALeadershipAfterAView(t *testing.T) {
	leasedCases[events.Revision]{
		"the leader key was written again":         {func(s *State) { s.Store.View.Leader.Version = 9 }, 7},
		"the sync key still names the last leader": {leasedSyncKeyOfB, 7},
		"the same, and the leader key is gone":     {func(s *State) { leasedSyncKeyOfB(s); s.Store.View.Leader = events.Leader{} }, 0},
	}.check(t, leasedPrimary, func(e *effects) events.Revision {
		e.reconcileLeadership()
		return e.Holder.Revision
	})
}

// The renewal of a successor may show the leader key on its lease before a view does.
func TestAViewThatLagsDoesNotUndoARenewal(t *testing.T) {
	leasedCases[bool]{
		"it shows the former leader":       {func(s *State) { s.Store.View.Leader = events.Leader{Name: "b", Lease: "B", Version: 8} }, true},
		"it shows a free key":              {func(s *State) { leasedSyncKeyOfB(s); s.Store.View.Leader = events.Leader{} }, true},
		"it shows the key on an old lease": {func(s *State) { s.Store.View.Leader.Lease = "old" }, true},
	}.check(t, leasedPrimary, func(e *effects) bool {
		e.Holder = Holder{}
		e.reconcileLeadership()
		return e.Lease.Leads
	})
}

func TestWhenPromisesHaveOutlivedTheLeaseOfTheLeaderKey(t *testing.T) {
	start := func() *effects {
		e := leasedPrimary()
		e.Lease, e.Failsafe = Lease{Void: "L"}, FailsafeWork{Since: leasedAt, Until: leasedAt.Add(leasedTTL)}
		return e
	}
	leasedCases[bool]{
		"the view shows the key on the expired lease": {func(*State) {}, true},
		"nobody has promised":                         {func(s *State) { s.Failsafe = FailsafeWork{} }, false},
		"the key is on an unknown lease":              {func(s *State) { s.Store.View.Leader.Lease = "other" }, false},
		"the key was deleted, and the lease lives":    {func(s *State) { s.Store.View.Leader, s.Lease = events.Leader{}, Lease{ID: "L"} }, false},
	}.check(t, start, (*effects).outlivedLease)
}

func leasedAfterRestart() *effects {
	e := leasedPrimary()
	leasedRestart(e.State)
	return e
}

func TestWhichLeaderKeyRemainsToBeConfirmed(t *testing.T) {
	leasedCases[bool]{
		"one with this member's name": {func(*State) {}, true},
		"another member's":            {func(s *State) { s.Store.View.Leader.Name = "b" }, false},
		"one without a lease":         {func(s *State) { s.Store.View.Leader.Lease, s.Lease.Void = "", "L" }, false},
	}.check(t, leasedAfterRestart, (*effects).lockAwaitsRenewal)
}

func TestWhenARestartedAgentHasTimeToAdoptItsPrimary(t *testing.T) {
	leasedCases[bool]{
		"the lease is still to be confirmed":   {func(*State) {}, true},
		"the key is still to be written again": {func(s *State) { s.Holder.Revision, s.Store.Given = 7, 7 }, true},
		"another member leads":                 {func(s *State) { s.Store.View.Leader.Name = "b" }, false},
		"the server has stopped":               {func(s *State) { s.serverGone() }, false},
		"the agent has found its place":        {func(s *State) { s.Phase = Following }, false},
	}.check(t, leasedAfterRestart, (*effects).primaryAdoptable)
}

func TestWhenDecisionsWaitForTheLeaderKeyToBeConfirmed(t *testing.T) {
	sentAway := func(s *State) { s.Phase, s.Store.Given = Joining, 7 }
	leasedCases[bool]{
		"the holder reads the store":               {leasedInFlight(RefreshView{}), false},
		"a release of the key may yet arrive":      {func(s *State) { sentAway(s); s.serverGone() }, true},
		"the same, and the store is down":          {func(s *State) { sentAway(s); s.serverGone(); s.Store.DownSince = s.Now }, false},
		"the same, but the primary is still armed": {func(s *State) { sentAway(s); s.Store.DownSince = s.Now }, true},
		"the release is still under way":           {func(s *State) { sentAway(s); s.serverGone(); leasedInFlight(ReleaseLeader{})(s) }, false},
		"a restart without the store, armed":       {func(s *State) { leasedRestart(s); s.Store.DownSince = s.Now }, true},
		"a restart without the store or a server":  {func(s *State) { leasedRestart(s); s.serverGone(); s.Store.DownSince = s.Now }, false},
	}.check(t, leasedPrimary, func(e *effects) bool {
		waits, _ := e.lockUnconfirmed()
		return waits
	})
}

func TestWhenAMemberThatIsUnsureReadsTheStore(t *testing.T) {
	leasedCases[string]{
		"the view is older than its own write": {func(s *State) { s.Store.Floor = 10 }, "refresh-view"},
		"the view shows its own write":         {func(s *State) { s.Store.Floor = 9 }, ""},
		"a call failed as maintenance mode ended": {func(s *State) {
			s.Keeper.Armed, s.Store.ResumedAt, s.Store.RetryAt = false, s.Now, s.Now
		}, "refresh-view"},
	}.check(t, leasedAfterRestart, func(e *effects) string {
		e.rereadLock()
		return leasedOrders(e)
	})
}

// S7, with a loop_wait that sets no limit.
func TestALeaseThatMayCarryTheLeaderKeyIsRenewedTwiceAsOften(t *testing.T) {
	quarter := events.Belief(leasedTTL) / 4
	leasedCases[time.Duration]{
		"the holder":                       {func(*State) {}, quarter},
		"the holder, whose key is deleted": {func(s *State) { s.Store.View.Leader = events.Leader{} }, quarter},
		"a member that the key names":      {func(s *State) { s.Holder = Holder{} }, quarter},
		"a replica":                        {func(s *State) { s.Holder, s.Store.View.Leader.Name = Holder{}, "b" }, 2 * quarter},
	}.check(t, leasedPrimary, func(e *effects) time.Duration {
		e.Settings.LoopWait = leasedTTL
		return e.renewAt().Sub(e.Lease.Sent)
	})
}

func TestWhenTheLeaseOfTheRunBeforeIsTriedAgain(t *testing.T) {
	leasedCases[events.Instant]{
		"the first try waits for nothing":  {func(*State) {}, 0},
		"the second follows after a pause": {func(s *State) { s.Lease.Tried = leasedAt }, leasedAt.Add(events.Belief(leasedTTL) / 16)},
		"none once another member leads":   {func(s *State) { s.Lease.Tried, s.Store.View.Leader.Name = leasedAt, "b" }, 0},
	}.check(t, leasedAfterRestart, (*effects).renewAt)
}

// leasedStep lets the machine decide at the state's own time.
func leasedStep(e *effects) (State, Decision) {
	return New().Step(*e.State, events.Entry{Seq: 1, At: e.Now, Event: events.Tick{}})
}

func TestPatronisStatusLineSaysHowTheLeaderKeyWasLost(t *testing.T) {
	leasedCases[string]{
		"to another member": {func(s *State) { s.loseLock(events.LossTaken) }, "demoting self because I do not have the lock and I was a leader"},
		"with the lease":    {func(s *State) { s.loseLock(events.LossRefused) }, "demoted self because failed to update leader lock in DCS"},
	}.check(t, leasedPrimary, func(e *effects) string {
		_, d := leasedStep(e)
		return d.Status
	})
}

func TestAPrimaryIsStoppedImmediatelyFromItsDeadlineOn(t *testing.T) {
	leasedCases[string]{
		"just before the deadline": {func(s *State) { s.Now = s.leaseDeadline() - 1 }, "fast"},
		"at the deadline":          {func(s *State) { s.Now = s.leaseDeadline() }, "immediate"},
	}.check(t, leasedPrimary, func(e *effects) string {
		after, _ := leasedStep(e)
		return after.Demote.Mode
	})
}

func TestWhatGuardsTheAcquisitionOfTheLeaderKey(t *testing.T) {
	start := func() *effects {
		e := leasedPrimary()
		e.Store.View.Leader, e.Store.View.Config.Version, e.Settings.ConfigVersion, e.Store.View.Status.Optime = events.Leader{}, 5, 4, 100
		return e
	}
	syncKey := func(s *State) { s.Store.View.Sync.Leader = "a" }
	leasedCases[AcquireLeader]{
		"the config key as it was read":       {func(*State) {}, AcquireLeader{Lease: "L", Config: 5}},
		"the same in synchronous mode":        {func(s *State) { syncKey(s); s.Settings.Sync = true }, AcquireLeader{Lease: "L", Config: 5}},
		"the settings that ignore a sync key": {syncKey, AcquireLeader{Lease: "L", Config: 4}},
		"a final LSN is removed with it": {func(s *State) { s.Store.View.Status.Final = &events.FinalPosition{} },
			AcquireLeader{Lease: "L", Config: 5, Optime: 100}},
		"none after a migration": {func(s *State) { s.Store.View.Move = &events.StoreMove{Phase: events.MoveTarget} }, AcquireLeader{}},
	}.check(t, start, func(e *effects) AcquireLeader {
		return cmp.Or(raceOrders[AcquireLeader](e.State, (*effects).acquire)...)
	})
}

func TestASecondConfirmationBeginsNoNewLeadership(t *testing.T) {
	e := leasedPrimary()
	want := Holder{Revision: 7, Since: e.Holder.Since, Outage: time.Second}
	e.Holder.noteOutage(time.Second)
	e.gainLock(7)
	if e.Holder != want {
		t.Errorf("%+v", e.Holder)
	}
}

func TestWhyALeaderWithoutItsLeaseStops(t *testing.T) {
	type said struct{ reason, status string }
	const noStore = "demoted self because DCS is not accessible and I was a leader"
	leasedCases[said]{
		"the deadline is near": {func(s *State) { s.Now = s.fenceAt() }, said{"no renewal was confirmed for 26.1s", noStore}},
		"a release may arrive": {func(s *State) { s.Store.Given = 7 },
			said{"the leader lock was being released in maintenance mode, and may be lost at any time", noStore}},
		"its successor has called": {func(s *State) { s.loseLock(events.LossTaken) },
			said{"another member says that it has taken the leader lock", "demoting self because I do not have the lock and I was a leader"}},
	}.check(t, leasedPrimary, func(e *effects) said {
		_, d := New().Step(*e.State, events.Entry{Event: events.Reconsider{}})
		return said{d.Reason.Text, d.Status}
	})
}
