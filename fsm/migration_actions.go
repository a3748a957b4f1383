package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/migration"
)

// These are the actions of a DCS migration (ADR 0024). Those with "Target" in their name call the new store. The others
// call the store that this run uses.

// OpenTarget opens the target if need be, and reads it linearizably. Result.Held says whether the migration of that
// epoch is settled there.
type OpenTarget struct {
	Epoch string `json:"epoch"`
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
