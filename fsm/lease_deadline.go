package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/lease"
)

// The state of the lease and of its fence.
type (
	Lease  = lease.Lease
	Keeper = lease.Keeper
)

// leaseDeadline returns the local lease deadline, D in the safety rules. Until then this member may act as the leader,
// by its lease or by the promises of failsafe mode (S12). It is 0 if there is neither.
func (s *State) leaseDeadline() events.Instant {
	end := s.leaseEnd()
	if s.holds() {
		end = max(end, s.Failsafe.Until)
	}
	if end == 0 {
		return 0
	}
	return s.Move.Limit(s.Now, end)
}

// leaseEnd returns until when the lease keeps other members from leading, or 0 if it doesn't.
func (s *State) leaseEnd() events.Instant {
	if s.promisedOnly() {
		return 0
	}
	return s.Lease.End()
}

func (s *State) budget() time.Duration { return s.Lease.Budget(s.Settings.TTL) }

// fenceAt returns D−B, after which this member must no longer act as the leader.
func (s *State) fenceAt() events.Instant { return s.leaseDeadline().Add(-s.budget()) }

// Leads reports whether this member holds the leader key at that time, and its lease deadline has not passed.
func (s *State) Leads(now events.Instant) bool { return s.holds() && now.Before(s.leaseDeadline()) }

// BeliefEnd returns the local lease deadline. Exported and stored names call the time up to it the "belief".
func (s *State) BeliefEnd() events.Instant { return s.leaseDeadline() }

// renewAt is when the next renewal is due, of this run's lease or of a previous run's.
func (s *State) renewAt() events.Instant {
	switch {
	case s.Lease.ID != "":
		return s.Lease.RenewAt(s.Settings.LoopWait, s.holds() || s.leader().Name == s.Self)
	case s.orphaned() && s.Lease.Tried != 0:
		return s.Lease.Tried.Add(events.Belief(s.Settings.TTL) / 16)
	}
	return 0
}

// fence returns the local lease deadline in the form that the keeper takes.
func (s *State) fence() Fence {
	k := &s.Keeper
	return Fence{Revision: k.ToKeeper(s.Holder.Revision), Deadline: s.leaseDeadline(), Budget: s.budget(), Config: k.ToKeeper(s.Pause.Armable)}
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
	if f := e.fence(); !e.InFlight(Disarm{}) && e.Keeper.Extend(f.Revision, f.Deadline) {
		e.order(ExtendFence{Fence: f})
	}
}

// outcomeFence handles a refused deadline. Other outcomes don't matter.
func (e *effects) outcomeFence(ev events.ActionFinished) {
	switch {
	case ev.Class != events.Refused:
	case e.rebaseKeeper(ev.Result.Keeper):
		e.extendFence()
	default:
		e.Keeper.Why = ev.Why
		e.order(ObservePostgres{})
	}
}

func (e *effects) rebaseKeeper(m *events.KeeperMarks) bool {
	f := e.fence()
	return m != nil && e.Store.Read != 0 && e.holds() && (m.Armed || e.unfenced() == "") && e.Keeper.Rebase(f.Revision, f.Config, *m)
}
