package wire

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// twoStores are a store with a cluster, led by pg01, and an empty one.
type twoStores struct {
	*testing.T
	now   events.Instant
	store [2]*mem.Client
}

func newTwoStores(t *testing.T) *twoStores {
	t.Helper()
	w := &twoStores{T: t, now: events.Instant(time.Hour)}
	for i := range w.store {
		w.store[i] = mem.New(func() events.Instant { return w.now }).Client("c")
		t.Cleanup(func() { _ = w.store[i].Close() })
	}
	for _, id := range []events.LeaseID{"L1", "L2"} {
		if _, err := w.store[0].Grant(t.Context(), id, time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	for _, writes := range [][]dcs.Write{
		{dcs.Put(dcs.KeyInitialize, []byte("7000000000000000001")), dcs.Put(dcs.KeyConfig, []byte(`{"ttl":30}`)),
			dcs.Put(dcs.KeyStatus, []byte(`{"optime":9}`))},
		{{Key: dcs.KeyLeader, Value: []byte("pg01"), Lease: "L1"}, {Key: dcs.MemberKey("pg01"), Value: []byte("{}"), Lease: "L1"}},
	} {
		w.commit(0, dcs.Txn{Writes: writes})
	}
	return w
}

func (w *twoStores) commit(store int, t dcs.Txn) {
	w.Helper()
	if _, err := w.store[store].Commit(w.Context(), t); err != nil {
		w.Fatal(err)
	}
}

func (w *twoStores) view(store int) events.ClusterView {
	w.Helper()
	v, err := w.store[store].View(w.Context(), dcs.Linearizable)
	if err != nil {
		w.Fatal(err)
	}
	return dcs.Decode(v)
}

// member returns the state of a member that has seen the first store's current content.
func (w *twoStores) member(name events.NodeName) *fsm.State {
	s := fsm.State{Self: name, Run: "r1"}
	s.Store.View, s.Store.Known = w.view(0), true
	return &s
}

func (w *twoStores) transaction(s *fsm.State, action fsm.Action) dcs.Txn {
	w.Helper()
	t, err := Transaction(s, nil, action)
	if err != nil {
		w.Fatal(err)
	}
	return t
}

func (w *twoStores) migration() Migration {
	return Migration{Self: "pg01", Source: w.store[0], Target: w.store[1], NewLeaseID: func() events.LeaseID { return "T1" }}
}

func (w *twoStores) begin() {
	w.Helper()
	w.commit(0, dcs.MarkMove(w.view(0).Config, &events.StoreMove{Epoch: "e1", Phase: events.MoveBoth, To: "there"}))
}

// A member that hasn't seen the migration marker can neither take the leader key nor hand it over.
func TestWhoMissedTheTombstoneIsRefused(t *testing.T) {
	w := newTwoStores(t)
	a, before := w.member("pg01"), w.view(0)
	over, err := Transaction(a, nil, fsm.HandOver{To: "pg02", ToLease: "L2", Lease: "L1", Optime: 9, Config: before.Config.Stored()})
	if err != nil {
		t.Fatal(err)
	}
	w.begin()
	if _, err := w.store[0].Commit(t.Context(), over); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the leader key was handed over: %v", err)
	}
	w.commit(0, dcs.Txn{Writes: []dcs.Write{{Key: dcs.KeyLeader, Delete: true}}})
	take := w.transaction(w.member("pg02"), fsm.AcquireLeader{Lease: "L2", Sync: before.Sync.Version, Config: before.Config.Stored()})
	if _, err := w.store[0].Commit(t.Context(), take); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the leader key was taken: %v", err)
	}
}

// Each write of a migration is refused if its preconditions have changed.
func TestTheSwitchIsTheHoldersAlone(t *testing.T) {
	w := newTwoStores(t)
	w.begin()
	a, v := w.member("pg01"), w.view(0)
	claim := w.transaction(a, fsm.ClaimMove{Config: v.Config.Stored(), Lease: "L1"})
	early := w.transaction(a, fsm.SwitchStore{Config: v.Config.Stored(), Lease: "L1"})
	w.commit(0, claim)
	if _, err := w.store[0].Commit(t.Context(), early); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a switch from before the claim was taken: %v", err)
	}
	if _, err := Transaction(a, nil, fsm.SwitchStore{Config: v.Config.Stored() + 1, Lease: "L1"}); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a switch on another configuration than the one seen: %v", err)
	}
	a, v = w.member("pg01"), w.view(0)
	if m := v.Move; m.By != "pg01" || m.Run != "r1" || m.Phase != events.MoveBoth {
		t.Fatalf("the claim reads %+v", m)
	}
	withdraw := w.transaction(a, fsm.WithdrawMove{Config: v.Config.Stored()})
	if _, err := w.store[0].Commit(t.Context(), withdraw); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the move was taken back while somebody leads: %v", err)
	}
	others := w.transaction(w.member("pg02"), fsm.SwitchStore{Config: v.Config.Stored(), Lease: "L2"})
	if _, err := w.store[0].Commit(t.Context(), others); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the switch of one who doesn't lead was taken: %v", err)
	}
	w.commit(0, w.transaction(a, fsm.SwitchStore{Config: v.Config.Stored(), Lease: "L1"}))
	if m := w.view(0).Move; m.Phase != events.MoveTarget || m.To != "there" {
		t.Errorf("after the switch: %+v", m)
	}
}

func TestTheCopyDoesNotDecide(t *testing.T) {
	w := newTwoStores(t)
	w.begin()
	// The cluster was here before, and left; a request stayed.
	w.commit(1, dcs.Txn{Writes: []dcs.Write{
		dcs.Put(dcs.KeyConfig, dcs.EncodeMove(nil, &events.StoreMove{Epoch: "e0", Phase: events.MoveTarget})),
		dcs.Put(dcs.KeyFailover, []byte(`{"leader":"pg01"}`)), dcs.Put(dcs.KeySync, []byte(`{"leader":"pg01","sync_standby":"pg03"}`)),
	}})
	v := w.view(0)
	act := fsm.CopyTarget{Epoch: "e1", Config: v.Config.Stored(), Sync: v.Sync.Version}
	rev, err := w.migration().copyKeys(t.Context(), act)
	if err != nil {
		t.Fatal(err)
	}
	there := w.view(1)
	if !there.Move.Is(events.MoveIncoming) || there.Config.Stored() != rev || there.Initialize.SystemID != v.Initialize.SystemID ||
		there.Status.Optime != 9 || there.Leader.Locked() || len(there.Members) != 0 || there.Failover.Pending() || there.Sync.Leader != "" {
		t.Errorf("the copy reads %+v, written at %d", there, rev)
	}
	// Again, as after an answer that didn't come; then under a configuration that has changed.
	if _, err := w.migration().copyKeys(t.Context(), act); err != nil {
		t.Errorf("the same copy again: %v", err)
	}
	act.Config++
	if _, err := w.migration().copyKeys(t.Context(), act); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a copy of what has changed: %v", err)
	}
}

// The sync key is copied too, and a change of it invalidates the copy.
func TestTheSynchronousStandbyComesAlong(t *testing.T) {
	w := newTwoStores(t)
	w.commit(0, dcs.Txn{Writes: []dcs.Write{
		dcs.Put(dcs.KeyConfig, []byte(`{"synchronous_mode":true}`)), dcs.Put(dcs.KeySync, []byte(`{"leader":"pg01","sync_standby":"pg02"}`)),
	}})
	w.begin()
	v := w.view(0)
	act := fsm.CopyTarget{Epoch: "e1", Config: v.Config.Stored(), Sync: v.Sync.Version}
	if _, err := w.migration().copyKeys(t.Context(), act); err != nil {
		t.Fatal(err)
	}
	if k := w.view(1).Sync; k.Leader != "pg01" || !slices.Equal(k.Standbys, []events.NodeName{"pg02"}) {
		t.Errorf("the copy names %+v", k)
	}
	w.commit(0, dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeySync, []byte(`{"leader":"pg01","sync_standby":null}`))}})
	if _, err := w.migration().copyKeys(t.Context(), act); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a copy of a sync key that has changed: %v", err)
	}
}

func TestTheTermAndTheFailsafeKeyReplaceThoseOfAnEarlierStay(t *testing.T) {
	for failsafe, members := range map[string][]events.NodeName{"": nil, `{"pg01":"http://pg01"}`: {"pg01"}} {
		w := newTwoStores(t)
		w.commit(0, dcs.BeginTerm(dcs.Txn{}, 7, 0))
		if failsafe != "" {
			w.commit(0, dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyFailsafe, []byte(failsafe))}})
		}
		w.commit(1, dcs.BeginTerm(dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyFailsafe, []byte(`{"gone":"http://gone"}`))}}, 2, 0))
		w.begin()
		if _, err := w.migration().copyKeys(t.Context(), fsm.CopyTarget{Config: w.view(0).Config.Stored()}); err != nil {
			t.Fatal(err)
		}
		if v := w.view(1); v.Term.Number != 8 || len(v.Failsafe.Members) != len(members) || v.Failsafe.Has("gone") {
			t.Errorf("the copy has %+v and %+v", v.Term, v.Failsafe)
		}
	}
}

func TestACopyReplacesNoOtherCluster(t *testing.T) {
	for name, put := range map[string][]dcs.Write{
		"another cluster": {dcs.Put(dcs.KeyInitialize, []byte("7000000000000000002"))},
		"one that decides": {
			dcs.Put(dcs.KeyInitialize, []byte("7000000000000000001")), dcs.Put(dcs.KeyConfig, []byte(`{"ttl":30}`)),
		},
		"one that was settled": {dcs.Put(dcs.KeyConfig, dcs.EncodeMove(nil, &events.StoreMove{Epoch: "e0", Phase: events.MoveSettled}))},
	} {
		w := newTwoStores(t)
		w.begin()
		w.commit(1, dcs.Txn{Writes: put})
		v := w.view(0)
		_, err := w.migration().copyKeys(t.Context(), fsm.CopyTarget{Epoch: "e1", Config: v.Config.Stored(), Sync: v.Sync.Version})
		if !errors.Is(err, dcs.ErrRefused) {
			t.Errorf("%s was replaced: %v", name, err)
		}
	}
}

// failing passes calls on to a store, except that the call with a certain number fails.
type failing struct {
	dcs.Store
	calls *int
	at    int
}

func (f failing) next(ctx context.Context) error {
	*f.calls++
	if *f.calls == f.at {
		return dcs.ErrUnavailable
	}
	return ctx.Err()
}

func (f failing) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	if err := f.next(ctx); err != nil {
		return dcs.View{}, err
	}
	return f.Store.View(ctx, c)
}

func (f failing) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	if err := f.next(ctx); err != nil {
		return 0, err
	}
	return f.Store.Commit(ctx, t)
}

func (f failing) Grant(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if err := f.next(ctx); err != nil {
		return dcs.Lease{}, err
	}
	return f.Store.Grant(ctx, id, ttl)
}

func (f failing) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	if err := f.next(ctx); err != nil {
		return dcs.Lease{}, err
	}
	return f.Store.Renew(ctx, id)
}

// failingAt returns a migration whose call with that number fails, and the count of its calls.
func (w *twoStores) failingAt(at int) (Migration, *int) {
	m, calls := w.migration(), new(0)
	m.Source, m.Target = failing{m.Source, calls, at}, failing{m.Target, calls, at}
	return m, calls
}

func TestACopyEndsAtItsFirstFailure(t *testing.T) {
	for at := 1; at <= 5; at++ {
		w := newTwoStores(t)
		w.begin()
		m, calls := w.failingAt(at)
		_, err := m.Execute(t.Context(), fsm.CopyTarget{Epoch: "e1", Config: w.view(0).Config.Stored()})
		if !errors.Is(err, dcs.ErrUnavailable) || *calls != at {
			t.Errorf("call %d fails: the copy ends after %d with %v", at, *calls, err)
		}
	}
}

func TestWhatTheStepsOnTheTargetReport(t *testing.T) {
	w := newTwoStores(t)
	w.begin()
	m, _ := w.failingAt(0)
	step := func(action fsm.Action, want func() events.Result) {
		t.Helper()
		if got, err := m.Execute(t.Context(), action); err != nil || !reflect.DeepEqual(got, want()) {
			t.Fatalf("%s: %+v, %v; want %+v", action.Kind(), got, err, want())
		}
	}
	is := func(r events.Result) func() events.Result { return func() events.Result { return r } }
	step(fsm.OpenTarget{Epoch: "e1"}, is(events.Result{}))
	step(fsm.GrantTarget{TTL: time.Minute}, is(events.Result{Lease: "T1", TTL: time.Minute}))
	step(fsm.RenewTarget{Lease: "T1"}, is(events.Result{Lease: "T1", TTL: time.Minute}))
	step(fsm.CopyTarget{Epoch: "e1", Config: w.view(0).Config.Stored()}, func() events.Result {
		return events.Result{Revision: w.view(1).Config.Stored()}
	})
	step(fsm.AcquireTarget{Lease: "T1", Config: w.view(1).Config.Stored()}, is(events.Result{}))
	step(fsm.RenewTarget{Lease: "T1"}, is(events.Result{Lease: "T1", TTL: time.Minute, Held: true}))
	w.commit(1, dcs.MarkMove(w.view(1).Config, &events.StoreMove{Epoch: "e1", Phase: events.MoveSettled}))
	arrival := &events.Arrival{Epoch: "e1", System: "7000000000000000001", Term: 1}
	step(fsm.OpenTarget{Epoch: "e1"}, is(events.Result{Held: true, Arrival: arrival}))
}

func TestACancelledMigrationIsNotMarkedAgain(t *testing.T) {
	w := newTwoStores(t)
	if _, err := Transaction(w.member("pg01"), nil, fsm.SettleMove{Config: w.view(0).Config.Stored()}); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("without a marker: %v", err)
	}
}
