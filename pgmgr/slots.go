package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/slots"
)

// FailoverSlots says what FetchSlot does with a slot that has the failover property.
type FailoverSlots = slots.FailoverSlots

// The choices.
const (
	CopyThem  = slots.CopyThem
	LeaveThem = slots.LeaveThem
	SeedThem  = slots.SeedThem
)

// SyncSlots creates and drops physical slots, on a replica too.
func (m *Manager) SyncSlots(ctx context.Context, want, drop []string) (created, dropped []string, err error) {
	return m.slots.SyncSlots(ctx, want, drop)
}

// DropLogicalSlots drops logical slots, and copies of them that are staged for the next start.
func (m *Manager) DropLogicalSlots(ctx context.Context, names []string, standby bool) (dropped []string, err error) {
	return m.slots.DropLogicalSlots(ctx, names, standby)
}

// CreateLogicalSlot creates the slot on a primary, unless one of that name exists.
func (m *Manager) CreateLogicalSlot(ctx context.Context, slot events.PermanentSlot, failover bool) error {
	return m.slots.CreateLogicalSlot(ctx, slot, failover)
}

// EnableFailover gives a logical slot on the primary the failover property, without which synchronized_standby_slots doesn't apply to it.
func (m *Manager) EnableFailover(ctx context.Context, slot events.PermanentSlot) error {
	return m.slots.EnableFailover(ctx, slot)
}

// AdvanceSlots advances the slots of one database, or physical slots if database is empty.
func (m *Manager) AdvanceSlots(ctx context.Context, database string, to []events.SlotAt) error {
	return m.slots.AdvanceSlots(ctx, database, to)
}

// FetchSlot reads a logical slot from the primary as the rewind user, and stages it for the next start of this standby.
func (m *Manager) FetchSlot(ctx context.Context, primary events.Upstream, slot events.PermanentSlot, failover FailoverSlots) error {
	return m.slots.FetchSlot(ctx, primary, slot, failover)
}

// CopyProtectedFrom returns the position from which this standby's copy of a logical slot has all the catalog rows that it needs.
func (m *Manager) CopyProtectedFrom(ctx context.Context, primary events.Upstream, slot, through string) (from events.LSN, err error) {
	return m.slots.CopyProtectedFrom(ctx, primary, slot, through)
}
