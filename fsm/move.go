package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// This file migrates a running cluster to another store. Names call a DCS migration a "move", and the new store the
// "target". ADR 0024 has the protocol and shows why it gives no second primary. M1 to M3 are its rules.

// MoveWork is this member's state in a DCS migration.
type MoveWork struct {
	// Epoch identifies the migration, and is empty if there is none.
	Epoch string `json:"epoch,omitempty"`
	// Reached is set once the target has been opened and read.
	Reached bool `json:"reached,omitempty"`
	// Lease, TTL and Sent are this member's lease in the target, as in Lease.
	Lease events.LeaseID `json:"lease,omitempty"`
	TTL   time.Duration  `json:"ttl,omitempty"`
	Sent  events.Instant `json:"sent,omitempty"`
	Tried events.Instant `json:"tried,omitempty"`
	// Copied is the version of the target's config key as copied; Config and Sync are those
	// of the keys that it was copied from.
	Copied events.Revision `json:"copied,omitempty"`
	Config events.Revision `json:"config,omitempty"`
	Sync   events.Revision `json:"sync,omitempty"`
	// Leads is set while the target's leader key is attached to the lease there. The local lease deadline is then the
	// earlier of the two leases' ends (M2).
	Leads bool `json:"leads,omitempty"`
	// Switch is the version of the config key at which SwitchStore was sent. It is 0 if none was sent, or it is known to
	// have failed. Unsure is set if it may still take effect.
	Switch events.Revision `json:"switch,omitempty"`
	Unsure bool            `json:"unsure,omitempty"`
	// Switched is set once the target is authoritative. Changed is set once ChangeStore has been ordered.
	Switched bool `json:"switched,omitempty"`
	Changed  bool `json:"changed,omitempty"`
	// RetryAt delays the next attempt after a failure, and Why is the cause.
	RetryAt events.Instant `json:"retry_at,omitempty"`
	Why     string         `json:"why,omitempty"`
}

// end returns the local deadline of the lease in the target.
func (m *MoveWork) end() events.Instant { return m.Sent.Add(events.Belief(m.TTL)) }

// fresh reports whether the lease in the target has enough time left to be relied on: twice the stop budget.
func (m *MoveWork) fresh(now events.Instant) bool {
	return m.Lease != "" && now < m.end().Add(-2*events.StopBudget(m.TTL))
}

// sent reports whether the target is authoritative or may be by now, whatever the last view says.
func (m *MoveWork) sent() bool { return m.Switch != 0 || m.Switched }

// earlier limits the lease deadline to the end of the lease in the target (M2). A lease that is about to end counts
// only if the target may be authoritative by now. Otherwise it is abandoned, and the leader is not demoted.
func (m *MoveWork) earlier(now, end events.Instant) events.Instant {
	if m.sent() || m.Leads && m.fresh(now) {
		return min(end, m.end())
	}
	return end
}

// acquire takes the leader key, if this member may lead (S61). The write is guarded by the keys that made it eligible.
// The guard on the config key stops a member that has not yet heard of a migration (M1) or of synchronous mode. For the
// latter, a member that considers the mode off uses the version of its current settings.
func (e *effects) acquire() {
	if !e.admits(e.wayToLock()) {
		return
	}
	config := e.view().Config.Stored()
	if e.view().Sync.Leader != "" && !e.Settings.Sync {
		config = e.Settings.ConfigVersion
	}
	a := AcquireLeader{Lease: e.Lease.ID, Sync: e.view().Sync.Version, Config: config, Failsafe: e.view().Failsafe.Version}
	if st := e.view().Status; st.Final != nil {
		a.Optime = st.Optime
	}
	e.once(a)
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

// keepMove does this member's part of a DCS migration.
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
		if t.Epoch != e.Move.Epoch {
			e.Move = MoveWork{Epoch: t.Epoch}
		}
		e.keepBoth(t)
	default:
		if t.Is(events.MoveIncoming) && t.Epoch == e.Arrived {
			e.once(SettleMove{Config: e.view().Config.Stored()})
		}
		e.Move = MoveWork{}
	}
}

// keepBoth does what the phase "both" asks of this member.
func (e *effects) keepBoth(t *events.StoreMove) {
	m := &e.Move
	if m.Switch != 0 && (e.view().Config.Stored() > m.Switch || e.view().Sync.Version != m.Sync) {
		m.Switch, m.Unsure = 0, false // a guarded key has changed in the phase "both", so the switch can no longer happen
	}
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
	silent := e.Store.DownSince != 0
	switch {
	case e.Now < m.RetryAt:
	case !m.Reached || silent:
		// While the old store is unreachable, the target may show that the migration has ended.
		e.once(OpenTarget{Epoch: m.Epoch})
	case (e.Phase == Leading && e.primaryUp() || e.Phase == Relaying && e.standbyUp()) && e.mayActAsLeader() && !e.busy() && !silent &&
		e.Shutdown == "":
		e.advanceMigration(t)
	}
}

// keepTarget renews the lease in the target. Until SwitchStore has been sent, it abandons that lease rather than lose
// the leadership over it.
func (e *effects) keepTarget() {
	m := &e.Move
	if m.Lease == "" {
		return
	}
	if m.Leads && !m.sent() && !m.fresh(e.Now) {
		m.Leads, m.Why = false, "the target didn't confirm its lease in time"
		e.extendFence()
	}
	if e.Now >= m.renewAt() && !e.InFlight(RenewTarget{}) {
		m.Tried = e.Now
		e.order(RenewTarget{Lease: m.Lease, Timeout: events.Belief(m.TTL) / 8})
	}
}

// renewAt is when the lease in the target is to be renewed; 0: there is none.
func (m *MoveWork) renewAt() events.Instant {
	switch {
	case m.Lease == "":
		return 0
	case m.Tried > m.Sent:
		return m.Tried.Add(events.Belief(m.TTL) / 16)
	default:
		return m.Sent.Add(events.Belief(m.TTL) / 4)
	}
}

// advanceMigration orders the leader's next step.
func (e *effects) advanceMigration(t *events.StoreMove) {
	m, v := &e.Move, e.view()
	stale := m.Copied == 0 || m.Config != v.Config.Stored() || m.Sync != v.Sync.Version
	switch {
	case t.By != e.Self || t.Run != e.Run:
		e.once(ClaimMove{Config: v.Config.Stored(), Lease: e.Lease.ID})
	case m.Switch != 0:
		e.switchStore() // unless it is under way
	case e.moveWaits() != "":
	case m.Lease == "":
		e.once(GrantTarget{TTL: e.Settings.TTL})
	case stale:
		if !e.InFlight(AcquireTarget{}) {
			m.Config, m.Sync, m.Copied = v.Config.Stored(), v.Sync.Version, 0
			e.once(CopyTarget{Epoch: m.Epoch, Config: m.Config, Sync: m.Sync})
		}
	case !m.Leads:
		if m.fresh(e.Now) {
			e.once(AcquireTarget{Lease: m.Lease, Config: m.Copied})
		}
	case m.fresh(e.Now) && !e.InFlight(CopyTarget{}) && (!e.Keeper.Armed || e.Keeper.latest() <= m.end()):
		// The keeper's deadline can't be moved back, so it must lie within the lease in the target.
		e.switchStore()
	}
}

// switchStore writes that the target is authoritative. Until the outcome is known, both leases limit the deadline.
func (e *effects) switchStore() {
	e.once(SwitchStore{Lease: e.Lease.ID, Config: e.Move.Config, Sync: e.Move.Sync})
	if e.InFlight(SwitchStore{}) {
		e.Move.Switch = e.Move.Config
	}
}

// moveWaits returns what the leader waits for before it continues the migration, or "".
func (s *State) moveWaits() string {
	v := s.view()
	switch {
	case s.Settings.Pause:
		return "maintenance mode is on"
	case v.Failover.Pending():
		return "an operator asked for another leader"
	case s.Lease.Next != nil:
		return "the ttl is being changed"
	}
	for _, n := range v.Move.Members {
		if _, ok := v.Member(n); !ok {
			return fmt.Sprintf("%s has no key in the DCS", n)
		}
	}
	for _, m := range v.Members {
		switch {
		case m.Regent == "":
			return fmt.Sprintf("%s is a Patroni, which can't be migrated", m.Name)
		case m.Move != v.Move.Epoch:
			return fmt.Sprintf("%s has not reached the target yet", m.Name)
		}
	}
	return ""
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

// outcomeMoving applies the outcome of an action of a migration.
func (e *effects) outcomeMoving(ev events.ActionFinished) {
	m, done := &e.Move, ev.Class == events.Done
	if done {
		m.Why = ""
	} else {
		m.Why = ev.Why
	}
	if !done && ev.Action != (RenewTarget{}).Kind() {
		m.RetryAt = e.Now.Add(e.Settings.LoopWait / 2)
	}
	switch ev.Action {
	case OpenTarget{}.Kind():
		switch {
		case done && ev.Result.Held:
			m.Switched = true
		case done:
			m.Reached = true
			if e.Store.DownSince != 0 {
				m.RetryAt = e.Now.Add(e.Settings.LoopWait / 2)
			}
		}
	case GrantTarget{}.Kind():
		if done {
			m.Lease, m.TTL = ev.Result.Lease, min(ev.Result.TTL, e.Settings.TTL)
			m.Sent, m.Tried = ev.Result.SentAt, ev.Result.SentAt
		}
	case RenewTarget{}.Kind():
		e.outcomeRenewTarget(ev)
	case CopyTarget{}.Kind():
		if done {
			m.Copied = ev.Result.Revision
		} else {
			e.refresh()
		}
	case AcquireTarget{}.Kind():
		switch {
		case done:
			m.Leads = m.fresh(e.Now) && e.holds()
		default:
			m.Copied = 0 // the copy is another member's, or the key is already held: the next renewal shows which
		}
	case SwitchStore{}.Kind():
		e.outcomeSwitch(ev)
	case ClaimMove{}.Kind(), WithdrawMove{}.Kind(), SettleMove{}.Kind():
		e.refresh()
	}
}

// outcomeRenewTarget applies a renewal in the target. A lease that is gone no longer limits the deadline, unless the
// switch may have happened. In that case other members may lead now.
func (e *effects) outcomeRenewTarget(ev events.ActionFinished) {
	m := &e.Move
	switch {
	case ev.Class == events.Done:
		m.Sent = max(m.Sent, ev.Result.SentAt)
		m.Leads = ev.Result.Held && m.fresh(e.Now) && e.holds()
	case ev.Class != events.Refused:
	case m.sent():
		m.Sent = 1
	default:
		m.Lease, m.Leads, m.Copied = "", false, 0
		e.extendFence()
	}
}

// outcomeSwitch applies the outcome of SwitchStore. A refusal proves that the switch has not happened, unless an
// earlier attempt had an unknown outcome.
func (e *effects) outcomeSwitch(ev events.ActionFinished) {
	m := &e.Move
	switch {
	case ev.Class == events.Done:
		m.Switched = true
	case ev.Class == events.Unknown:
		m.Unsure = true
		e.refresh()
	default:
		if !m.Unsure {
			m.Switch, m.Copied = 0, 0
		}
		e.refresh()
	}
}
