package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/migration"
)

// MoveWork is this member's state in a DCS migration.
type MoveWork = migration.Work

func (s *State) migration() migration.Situation {
	at := migration.Situation{
		Self: s.Self, Run: s.Run, Now: s.Now, Settings: &s.Settings, View: &s.Store.View, Holds: s.holds(), StoreDown: s.Store.DownSince != 0,
		ChangesTTL: s.Lease.Next != nil, Copying: s.InFlight(CopyTarget{}), Acquiring: s.InFlight(AcquireTarget{}),
	}
	if s.Keeper.Armed {
		at.KeeperUntil = s.Keeper.Latest()
	}
	return at
}

// unclaimedMove reports whether a previous run of this agent may have sent SwitchStore. This run does not rely on the
// leader key until its own claim has changed the config key, which makes that request fail.
func (s *State) unclaimedMove() bool {
	m := s.view().Move
	return m.Is(events.MoveTarget) || m.Is(events.MoveBoth) && m.By == s.Self && m.Run != s.Run
}

// Newest returns the highest revision of this store that this member has seen. The keeper compares revisions, and those
// of the next store may begin lower.
func (s *State) Newest() events.Revision {
	return max(s.Store.View.Revision, s.Store.Floor, s.Settings.ConfigVersion, s.Pause.Armable, s.Holder.Revision)
}

func (e *effects) keepMove() {
	t := e.view().Move
	switch {
	case e.Move.Changed:
	case !e.Store.Known:
		// A previous run was migrating. If the old store stays unreachable, the target may show that the migration has ended.
		if e.Move.Switched {
			e.changeStore()
		} else if e.Move.Epoch != "" && e.Store.DownSince != 0 && e.Now >= e.Move.RetryAt {
			e.once(OpenTarget{Epoch: e.Move.Epoch})
		}
	case t.Is(events.MoveTarget):
		e.Move.Epoch, e.Move.Switched = t.Epoch, true
		e.leaveStore()
	case t.Is(events.MoveBoth):
		e.keepBoth()
	default:
		if t.Is(events.MoveIncoming) && t.Epoch == e.Arrived {
			e.once(SettleMove{Config: e.view().Config.Stored()})
		}
		e.Move = MoveWork{}
	}
}

// keepBoth does what the phase "both" asks of this member.
func (e *effects) keepBoth() {
	m := &e.Move
	m.Review(&e.Store.View)
	switch {
	case m.Switched: // the view is older than the outcome
		e.leaveStore()
		return
	case e.unlocked() && !e.holds() && e.Store.View.Revision >= e.Store.Floor:
		e.once(WithdrawMove{Config: e.view().Config.Stored()})
	case e.unclaimedMove() && e.Lease.ID != "" && e.leader().Lease == e.Lease.ID:
		e.once(ClaimMove{Config: e.view().Config.Stored(), Lease: e.Lease.ID})
	}
	if e.holds() {
		e.keepTarget()
	} else {
		m.Leads = false // PostgreSQL is no longer a primary, or is being stopped
	}
	switch {
	case e.Now < m.RetryAt:
	case !m.Reached || e.Store.DownSince != 0:
		// While the old store is unreachable, the target may show that the migration has ended.
		e.once(OpenTarget{Epoch: m.Epoch})
	case (e.Phase == Leading && e.primaryUp() || e.Phase == Relaying && e.standbyUp()) && e.mayActAsLeader() && !e.busy() && e.Shutdown == "":
		e.advanceMigration()
	}
}

func (e *effects) keepTarget() {
	m := &e.Move
	if m.Lease == "" {
		return
	}
	if m.Abandon(e.Now) {
		e.extendFence()
	}
	if e.Now >= m.RenewAt() && !e.InFlight(RenewTarget{}) {
		m.Tried = e.Now
		e.order(RenewTarget{Lease: m.Lease, Timeout: events.Belief(m.TTL) / 8})
	}
}

func (e *effects) advanceMigration() {
	switch m := &e.Move; m.Next(e.migration()) {
	case migration.Claim:
		e.once(ClaimMove{Config: e.view().Config.Stored(), Lease: e.Lease.ID})
	case migration.Grant:
		e.once(GrantTarget{TTL: e.Settings.TTL})
	case migration.Copy:
		e.once(CopyTarget{Epoch: m.Epoch, Config: m.Config, Sync: m.Sync})
	case migration.Acquire:
		e.once(AcquireTarget{Lease: m.Lease, Config: m.Copied})
	case migration.Switch: // until its outcome is known, both leases limit the deadline
		if e.once(SwitchStore{Lease: e.Lease.ID, Config: m.Config, Sync: m.Sync}); e.InFlight(SwitchStore{}) {
			m.Switch = m.Config
		}
	}
}

// leaveStore is changeStore for a member that may hold the leader key. While an operation is under way, such as the
// recovery of a crashed primary, this run continues and relies on the lease in the target.
func (e *effects) leaveStore() {
	e.changeStore()
	if !e.Move.Changed && e.holds() {
		e.keepTarget()
	}
}

// changeStore ends this run, so that the next one uses the target. It waits until that interrupts no operation.
func (e *effects) changeStore() {
	switch {
	case e.Move.Changed || e.busy() || e.Shutdown != "":
	case slices.Contains([]Phase{Demoting, Stopping, Stopped, Promoting}, e.Phase):
	default:
		e.Move.Changed = true
		e.order(ChangeStore{Epoch: e.Move.Epoch})
	}
}

func (e *effects) outcomeMigration(ev events.ActionFinished) {
	switch reread, freed := e.Move.Finish(e.migration(), ev); {
	case reread:
		e.refresh()
	case freed:
		e.extendFence()
	}
}
