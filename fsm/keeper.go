package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// The keeper stops the primary at the local lease deadline, even if the agent is dead (S1 to S5). This file arms it, sends it each
// new deadline, and records what it reports.

func absorbKeeper(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.KeeperLost:
		e.Keeper = Keeper{Base: e.Keeper.Base, Why: ev.Why}
		e.order(ObservePostgres{})
	case events.KeeperFound:
		e.Keeper = Keeper{Base: e.Keeper.Base, Up: true, Armed: ev.Armed, Adopted: ev.Adopted, Sent: ev.Deadline}
		e.absorbWaiver(ev)
		if ev.Armed {
			// Only this member's agent arms the keeper, so it was this agent that made the server writable.
			e.Postgres.Promoted = true
		} else if ev.PID != 0 && e.mayActAsLeader() && e.Postgres.Promoted {
			// The previous keeper died, and the new one has found the primary without a deadline (S4).
			e.arm()
		}
	case events.FenceBegun:
		e.Keeper.Fencing = true
	}
}

// disarmed records that no server runs, so the keeper is not armed. That does not hold while a primary is being
// started: the keeper is armed before the postmaster exists (S3), and would stop the new server if it got no more
// deadlines.
func (s *State) disarmed() {
	if !s.doing(StartPrimary{}) {
		s.Postgres.Promoted, s.Keeper.Armed = false, false
	}
}

// noteMadeWritable handles the end of a promotion, or of a start as a primary. After an unknown outcome the keeper
// counts as armed, since it does no harm to send deadlines for a server that isn't there.
func (s *State) noteMadeWritable(class events.Class) {
	switch {
	case class == events.Done || class == events.Unknown:
		s.Postgres.Promoted, s.Keeper.Armed = true, true
	case !s.pg().Running:
		s.disarmed()
	default:
		s.Keeper.Sent = 0 // the keeper has not received the deadline
	}
}

// fence returns the local lease deadline in the form that the keeper takes.
func (s *State) fence() Fence {
	k := &s.Keeper
	return Fence{Revision: k.ToKeeper(s.Holder.Revision), Deadline: s.leaseDeadline(), Budget: s.stopBudget(),
		Config: k.ToKeeper(s.Pause.Armable)}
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

// rebaseKeeper reports whether the keeper has refused a deadline only because the store's revisions have started again from a
// lower number. The next deadline is then sent with an offset.
func (e *effects) rebaseKeeper(m *events.KeeperMarks) bool {
	f := e.fence()
	if m == nil || !e.storeWasRead() || !e.holdsLock() {
		return false
	}
	needsDeadline := m.Armed || e.whyUnfenced() == ""
	return needsDeadline && e.Keeper.Rebase(f.Revision, f.Config, *m)
}

// arm records that this agent is responsible for the primary, and sends the keeper a deadline.
func (e *effects) arm() {
	e.Postgres.Promoted = true
	if e.whyUnfenced() == "" {
		e.Keeper.Armed = true
	}
	if e.Keeper.Armed {
		e.extendFence()
	}
}

// rearm gives the leader's primary its deadline back, also if this agent did not promote it (S3).
func (e *effects) rearm() {
	if e.Phase == Leading && e.mayActAsLeader() && e.primaryUp() {
		e.Keeper.Sent = 0
		e.arm()
	}
}

// outcomeDisarm applies the outcome of a Disarm. If a deadline is needed again by now, the keeper is armed whatever the
// outcome.
func (e *effects) outcomeDisarm(ev events.ActionFinished) {
	e.Keeper.DisarmAfter = e.Now.Add(min(e.Settings.LoopWait, time.Second))
	switch {
	case e.whyUnfenced() == "":
		e.rearm()
	case ev.Class == events.Done:
		e.Keeper.Armed, e.Keeper.Sent, e.Keeper.Revision, e.Keeper.DisarmAfter = false, 0, 0, 0
	default:
		e.Keeper.Why = ev.Why
		e.Keeper.Refuses = ev.Class == events.Refused
	}
}

// armWithOperation records that the next operation makes the server writable. That operation arms the keeper itself, first (S3).
func (s *State) armWithOperation() {
	s.Postgres.Promoted, s.Keeper.Armed = true, true
	s.Keeper.Sent, s.Keeper.Revision = s.leaseDeadline(), s.fence().Revision
}

// noteAdoption records whether the keeper has found the server running, and so is not its parent.
func (s *State) noteAdoption() { s.Keeper.Adopted = s.pg().Adopted }

func (s *State) fenceEnded() { s.Keeper.Fencing = false }
