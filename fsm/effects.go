package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// effects collects what a step changes: the state and the actions.
type effects struct {
	*State
	entry events.Entry
	out   []Ordered
	// from is the phase whose rule has applied. When the rule's effects run, Phase is already the next one.
	from Phase
}

// order emits an action and notes it as in flight if an outcome is to come.
func (e *effects) order(a Action) events.ActionID {
	id := events.ActionID{Seq: e.entry.Seq, Index: len(e.out)}
	o := Ordered{ID: id, Action: a}
	if a.traits().lease != anyMember {
		o.Needs, o.Until = e.Lease.ID, e.leaseDeadline()
	}
	e.out = append(e.out, o)
	if !Silent(a) {
		e.Flight = append(slices.Clone(e.Flight), Flight{ID: id, Kind: a.Kind(), Since: e.Now})
	}
	return id
}

// once emits the action, unless one of its kind is in flight or a call to the store has just failed without an answer.
// The write of a shared key also waits, for up to a loop_wait, for a view that shows the previous write. It reports
// whether the action was emitted.
func (e *effects) once(a Action) bool {
	if e.InFlight(a) || (Stored(a) && e.Now < e.Store.RetryAt) {
		return false
	}
	viewLacksWrite := e.Store.At <= e.Store.TendedAt || e.Store.View.Revision < e.Store.Tended
	if a.traits().store == maintainsKey && viewLacksWrite && e.Now < e.Store.TendedAt.Add(e.Settings.LoopWait) {
		return false
	}
	e.order(a)
	return true
}

// operate emits a PostgreSQL operation. One that is under way is superseded: it is
// cancelled, its outcome won't count, and the executor starts the new one only
// after the old one has returned.
func (e *effects) operate(a Action) {
	if e.Op != nil {
		e.drop(e.Op.ID)
		e.order(Cancel{ID: e.Op.ID})
	}
	id := e.order(a)
	e.Op = &Flight{ID: id, Kind: a.Kind(), Since: e.Now}
}

// abandon cancels the current operation, and has PostgreSQL observed.
func (e *effects) abandon() {
	e.drop(e.Op.ID)
	e.order(Cancel{ID: e.Op.ID})
	e.order(ObservePostgres{})
	e.Op = nil
}

// drop forgets an action in flight, so that its outcome is stale.
func (e *effects) drop(id events.ActionID) {
	e.Flight = slices.DeleteFunc(slices.Clone(e.Flight), func(f Flight) bool { return f.ID == id })
}

// completed removes an action from Flight, and reports whether it was there. A duplicate outcome, or the outcome of a
// superseded action, is thus ignored.
func (e *effects) completed(id events.ActionID, kind string) bool {
	i := slices.IndexFunc(e.Flight, func(f Flight) bool { return f.ID == id && f.Kind == kind })
	if i < 0 {
		return false
	}
	e.drop(id)
	return true
}

func (e *effects) forgetRenewal() {
	e.Flight = slices.DeleteFunc(slices.Clone(e.Flight), func(f Flight) bool { return f.Kind == RenewLease{}.Kind() })
}

// operationEnded ends the current PostgreSQL operation if this is its outcome, and has the server observed.
func (e *effects) operationEnded(ev events.ActionFinished) {
	if e.Op == nil || e.Op.ID != ev.ID {
		return
	}
	e.Op = nil
	e.outdateObservation()
	if ev.Action == (Stop{}).Kind() && ev.Class == events.Done {
		e.serverGone()
	}
	if ev.Result.Postgres != nil {
		e.observe(*ev.Result.Postgres)
	} else {
		e.order(ObservePostgres{})
	}
}

// readStore reads the store, unless a read is under way or has just failed.
func (e *effects) readStore() { e.once(RefreshView{}) }
