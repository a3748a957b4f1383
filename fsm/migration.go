package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/migration"
)

// MoveWork is this member's state in a DCS migration.
type MoveWork = migration.Work

func (s *State) migration() migration.Situation {
	at := migration.Situation{
		Self: s.Self, Run: s.Run, Now: s.Now, Settings: &s.Settings, View: &s.Store.View, Holds: s.holdsLock(), StoreDown: s.storeDown(),
		ChangesTTL: s.Lease.Next != nil, Copying: s.InFlight(CopyTarget{}), Acquiring: s.InFlight(AcquireTarget{}),
	}
	if s.Keeper.Armed {
		at.KeeperUntil = s.Keeper.Latest()
	}
	return at
}

// migrationUnclaimed reports whether a previous run of this agent may have sent SwitchStore. This run does not rely on the
// leader key until its own claim has changed the config key, which makes that request fail.
func (s *State) migrationUnclaimed() bool {
	m := s.view().Move
	ofFormerRun := m.Is(events.MoveBoth) && m.By == s.Self && m.Run != s.Run
	return m.Is(events.MoveTarget) || ofFormerRun
}

// Newest returns the highest revision of this store that this member has seen. The keeper compares revisions, and those
// of the next store may begin lower.
func (s *State) Newest() events.Revision {
	return max(s.Store.View.Revision, s.Store.Floor, s.Settings.ConfigVersion, s.Pause.Armable, s.Holder.Revision)
}

func (e *effects) keepMigration() {
	t := e.view().Move
	switch {
	case e.Move.Changed:
	case e.Move.Missed, e.Move.Switched && !e.Store.Known:
		e.changeStore()
	case t.Is(events.MoveTarget):
		e.Move.Epoch, e.Move.Switched = t.Epoch, true
		e.leaveStore()
	case t.Is(events.MoveBoth):
		e.keepBothStores()
	case e.mayHaveMissedMigration():
		if e.Now >= e.Move.RetryAt {
			e.once(OpenTarget{Epoch: e.Move.Epoch})
		}
	case e.Store.Known:
		if t.Is(events.MoveIncoming) && t.Epoch == e.Arrived {
			e.once(SettleMove{Config: e.view().Config.Stored()})
		}
		e.Move = MoveWork{}
	}
}

// mayHaveMissedMigration reports whether the store may be silent because the cluster has left it. Only the target can tell.
func (s *State) mayHaveMissedMigration() bool {
	knowsTarget := s.Settings.HasTarget || s.Move.Epoch != "" && !s.Store.Known
	return s.storeDown() && !s.holdsLock() && knowsTarget
}

// missedMigration reports whether the cluster has arrived in the target since this member last saw it. A target that the
// cluster has left is no longer settled, unless it was abandoned by hand or restored from a backup.
func (s *State) missedMigration(a *events.Arrival) bool {
	if a == nil || !s.mayHaveMissedMigration() {
		return false
	}
	m := &s.Memory
	sameCluster := !m.System.Valid() || a.System == m.System
	later := m.neverMigrated() || a.Epoch != m.Epoch && a.Term >= m.Term
	return sameCluster && later
}

// keepBothStores does what the phase "both" asks of this member.
func (e *effects) keepBothStores() {
	m := &e.Move
	m.Review(new(e.view()))
	switch {
	case m.Switched: // the view is older than the outcome
		e.leaveStore()
		return
	case e.lockFree() && !e.holdsLock() && !e.viewPredatesOwnWrite():
		e.once(WithdrawMove{Config: e.view().Config.Stored()})
	case e.migrationUnclaimed() && e.Lease.ID != "" && e.leader().Lease == e.Lease.ID:
		e.once(ClaimMove{Config: e.view().Config.Stored(), Lease: e.Lease.ID})
	}
	if e.holdsLock() {
		e.keepTarget()
	} else {
		m.Leads = false // PostgreSQL is no longer a primary, or is being stopped
	}
	asPrimary := e.Phase == Leading && e.primaryUp()
	asStandbyLeader := e.Phase == Relaying && e.standbyUp()
	leads := (asPrimary || asStandbyLeader) && e.mayActAsLeader()
	switch {
	case e.Now < m.RetryAt:
	case !m.Reached || e.storeDown():
		// While the old store is unreachable, the target may show that the migration has ended.
		e.once(OpenTarget{Epoch: m.Epoch})
	case leads && !e.operationRuns() && e.Shutdown == "":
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
		e.once(SwitchStore{Lease: e.Lease.ID, Config: m.Config, Sync: m.Sync})
		if e.InFlight(SwitchStore{}) {
			m.Switch = m.Config
		}
	}
}

// leaveStore is changeStore for a member that may hold the leader key. While an operation is under way, such as the
// recovery of a crashed primary, this run continues and relies on the lease in the target.
func (e *effects) leaveStore() {
	e.changeStore()
	if !e.Move.Changed && e.holdsLock() {
		e.keepTarget()
	}
}

// changeStore ends this run, so that the next one uses the target. It waits until that interrupts no operation.
func (e *effects) changeStore() {
	switch {
	case e.Move.Changed || e.operationRuns() || e.Shutdown != "":
	case slices.Contains([]Phase{Demoting, Stopping, Stopped, Promoting}, e.Phase):
	default:
		e.Move.Changed = true
		e.order(ChangeStore{Epoch: e.Move.Epoch})
	}
}

func (e *effects) outcomeMigration(ev events.ActionFinished) {
	switch reread, freed := e.Move.Finish(e.migration(), ev); {
	case e.missedMigration(ev.Result.Arrival):
		e.Move.Epoch, e.Move.Missed = ev.Result.Arrival.Epoch, true
	case reread:
		e.readStore()
	case freed:
		e.extendFence()
	}
}

// These are the actions of a DCS migration (ADR 0024). Those with "Target" in their name call the new store. The others
// call the store that this run uses.

// OpenTarget opens the target if need be, and reads it linearizably. Epoch is empty if this member knows of no migration.
type OpenTarget struct {
	Epoch string `json:"epoch"`
}

// Result returns the result for that view of the target. Held says whether the migration of Epoch is settled there.
func (o OpenTarget) Result(v events.ClusterView) events.Result {
	if !v.Move.Is(events.MoveSettled) {
		return events.Result{}
	}
	return events.Result{
		Held: v.Move.Epoch == o.Epoch, Arrival: &events.Arrival{Epoch: v.Move.Epoch, System: v.Initialize.SystemID, Term: v.Term.Number},
	}
}

// ClaimMove makes this run responsible for the migration. The config key must be unchanged, and the leader key this
// member's under Lease.
type ClaimMove struct {
	Config events.Revision `json:"config"`
	Lease  events.LeaseID  `json:"lease"`
}

// WithdrawMove removes the migration's tombstone from the config key. That key must be unchanged, and the leader key
// absent.
type WithdrawMove struct {
	Config events.Revision `json:"config"`
}

// GrantTarget asks the target for a lease.
type GrantTarget struct {
	TTL time.Duration `json:"ttl"`
}

// RenewTarget renews the lease in the target. Result.Held says whether the target's leader key is attached to it.
type RenewTarget struct {
	Lease   events.LeaseID `json:"lease"`
	Timeout time.Duration  `json:"timeout"`
}

// CopyTarget copies the permanent keys, and marks the copy of the config key as incoming. The config key and the sync
// key must still be at those versions. Result.Revision is the version of the copy. The action is refused if the target
// has another cluster, or is already authoritative.
type CopyTarget struct {
	Epoch  string          `json:"epoch"`
	Config events.Revision `json:"config"`
	Sync   events.Revision `json:"sync"`
}

// AcquireTarget takes the target's leader key. That must be absent, and the copy of the config key unchanged.
type AcquireTarget struct {
	Lease  events.LeaseID  `json:"lease"`
	Config events.Revision `json:"config"` // of the copy
}

// SwitchStore writes that the target is authoritative. The leader key must be this member's under Lease, and the config
// key and the sync key unchanged since they were copied.
type SwitchStore struct {
	Lease  events.LeaseID  `json:"lease"`
	Config events.Revision `json:"config"`
	Sync   events.Revision `json:"sync"`
}

// SettleMove marks the new store as authoritative, in its own config key. That key must be unchanged.
type SettleMove struct {
	Config events.Revision `json:"config"`
}

// ChangeStore ends this run of the agent; the next one works on the target. No outcome.
type ChangeStore struct {
	Epoch string `json:"epoch"`
}

// BeginAnew ends this run of the agent; the next one works on the store that answers now. No outcome.
type BeginAnew struct{}

func (OpenTarget) Kind() string      { return migration.Open }
func (OpenTarget) traits() traits    { return traits{laneFree, anyMember, noStore} }
func (ClaimMove) Kind() string       { return migration.Claim }
func (ClaimMove) traits() traits     { return traits{laneFree, anyMember, maintainsKey} }
func (WithdrawMove) Kind() string    { return "withdraw-move" }
func (WithdrawMove) traits() traits  { return traits{laneFree, anyMember, maintainsKey} }
func (GrantTarget) Kind() string     { return migration.Grant }
func (GrantTarget) traits() traits   { return traits{laneFree, anyMember, noStore} }
func (RenewTarget) Kind() string     { return migration.Renew }
func (RenewTarget) traits() traits   { return traits{laneFree, anyMember, noStore} }
func (CopyTarget) Kind() string      { return migration.Copy }
func (CopyTarget) traits() traits    { return traits{laneFree, anyMember, noStore} }
func (AcquireTarget) Kind() string   { return migration.Acquire }
func (AcquireTarget) traits() traits { return traits{laneFree, anyMember, noStore} }
func (SwitchStore) Kind() string     { return migration.Switch }
func (SwitchStore) traits() traits   { return traits{laneFree, anyMember, callsStore} }
func (SettleMove) Kind() string      { return "settle-move" }
func (SettleMove) traits() traits    { return traits{laneFree, anyMember, maintainsKey} }
func (ChangeStore) Kind() string     { return "change-store" }
func (ChangeStore) traits() traits   { return traits{laneNoOutcome, anyMember, noStore} }
func (BeginAnew) Kind() string       { return "begin-anew" }
func (BeginAnew) traits() traits     { return traits{laneNoOutcome, anyMember, noStore} }
