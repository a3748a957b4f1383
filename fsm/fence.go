package fsm

import (
	"github.com/pgregent/regent/events"
)

// The keeper refuses a revision that is older than one it has seen, but the revisions of two stores don't compare. So
// this store's revisions are offset by Keeper.Base, the highest revision of the stores before it.

// toKeeper converts a revision of this store to the keeper's numbering.
func (k *Keeper) toKeeper(rev events.Revision) events.Revision {
	if rev == 0 {
		return 0
	}
	return rev + k.Base
}

// fromKeeper is the inverse of toKeeper. A revision of an earlier store becomes 1, which is older than any here.
func (k *Keeper) fromKeeper(rev events.Revision) events.Revision {
	if rev <= k.Base {
		return min(rev, 1)
	}
	return rev - k.Base
}

// latest returns until when the server may stay writable if the agent dies now.
func (k *Keeper) latest() events.Instant { return max(k.Sent, k.Earlier) }

// fence returns the local lease deadline in the form that the keeper takes.
func (s *State) fence() Fence {
	k := &s.Keeper
	return Fence{Revision: k.toKeeper(s.Holder.Revision), Deadline: s.leaseDeadline(), Budget: s.budget(), Config: k.toKeeper(s.Pause.Armable)}
}

// Freshest updates a fence to the current lease deadline. Renewals go on while an operation waits for its turn.
func (s *State) Freshest(f Fence) Fence {
	if now := s.fence(); now.Revision == f.Revision {
		f.Deadline = max(f.Deadline, now.Deadline)
	}
	return f
}

// extendFence sends the keeper the new lease deadline, if there is one. It sends nothing while a Disarm is in flight.
func (e *effects) extendFence() {
	f := e.fence()
	if !e.Keeper.Armed || e.InFlight(Disarm{}) {
		return
	}
	if f.Deadline <= e.Keeper.Sent && f.Revision == e.Keeper.Revision {
		return
	}
	if f.Deadline < e.Keeper.Sent {
		e.Keeper.Earlier = e.Keeper.latest()
	}
	e.Keeper.Sent, e.Keeper.Revision = f.Deadline, f.Revision
	e.order(ExtendFence{Fence: f})
}

// outcomeFence handles a refused deadline. Other outcomes don't matter.
func (e *effects) outcomeFence(ev events.ActionFinished) {
	switch {
	case ev.Class != events.Refused:
	case e.rebaseKeeper(ev.Result.Keeper):
		e.Keeper.Why, e.Keeper.Earlier, e.Keeper.Sent = "", e.Keeper.latest(), 0
		e.extendFence()
	default:
		e.Keeper.Why = ev.Why
		e.order(ObservePostgres{})
	}
}

// rebaseKeeper handles a refusal for an outdated revision, and reports whether that was the cause. A primary can
// outlive its store without a migration: in maintenance mode the store can be re-created, or restored from a backup.
// The new revisions are then below the keeper's, so they are offset by what the keeper has seen.
func (e *effects) rebaseKeeper(m *events.KeeperMarks) bool {
	f := e.fence()
	if m == nil || e.Store.Read == 0 || !e.holds() || f.Revision != e.Keeper.Revision || !m.Armed && e.unfenced() != "" {
		return false
	}
	if f.Revision >= m.Leader && (m.Waived == 0 || f.Config > m.Waived) {
		return false // it refused for another reason
	}
	e.Keeper.Base = max(m.Leader, m.Config, m.Waived)
	return true
}
