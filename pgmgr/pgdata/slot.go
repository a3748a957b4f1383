package pgdata

import (
	"encoding/binary"
	"errors"

	"github.com/pgregent/regent/events"
)

// SlotFile is pg_replslot/NAME/state, PostgreSQL's ReplicationSlotOnDisk.
type SlotFile []byte

// These are offsets in a SlotFile. Up to restart_lsn they are the same in all versions. The last two apply to
// slotVersion.
const (
	slotChecksumAt    = 4
	slotVersionAt     = 8
	slotPersistencyAt = 84
	slotRestartAt     = 96
	slotSyncedAt      = 193
	slotFailoverAt    = 194

	// slotVersion is the format since PostgreSQL 17.
	slotVersion = 5
)

func (f SlotFile) sum() uint32 {
	return checksum(f[slotVersionAt:])
}

// damaged reports whether the file is truncated or has a wrong checksum. PostgreSQL does not start with such a file.
func (f SlotFile) damaged() bool {
	return len(f) < slotRestartAt+8 || binary.NativeEndian.Uint32(f[slotChecksumAt:]) != f.sum()
}

// Check says why the slot is not worth copying.
func (f SlotFile) Check() error {
	switch {
	case f.damaged():
		return errors.New("its file is damaged")
	case binary.NativeEndian.Uint32(f[slotPersistencyAt:]) != 0 || f.Restart() == 0:
		return errors.New("it is unfinished, or was invalidated")
	}
	return nil
}

// Restart is the slot's restart_lsn.
func (f SlotFile) Restart() events.LSN {
	return events.LSN(binary.NativeEndian.Uint64(f[slotRestartAt:]))
}

// hasSyncFlags reports whether the file is known to have synced and failover in their places.
func (f SlotFile) hasSyncFlags() bool {
	return len(f) > slotFailoverAt && binary.NativeEndian.Uint32(f[slotVersionAt:]) == slotVersion
}

// UnsyncedFailover reports whether this is an intact failover slot that PostgreSQL's slot synchronization does not own.
func (f SlotFile) UnsyncedFailover() bool {
	return !f.damaged() && f.hasSyncFlags() && f[slotFailoverAt] == 1 && f[slotSyncedAt] == 0
}

// SetSynced sets who may advance the slot on a standby. With the flag, only PostgreSQL's slot synchronization may.
// Without it, only other sessions may.
func (f SlotFile) SetSynced(synced bool) error {
	if !f.hasSyncFlags() {
		return errors.New("PostgreSQL synchronizes it, and its file has an unknown format")
	}
	f[slotSyncedAt] = 0
	if synced {
		f[slotSyncedAt] = 1
	}
	binary.NativeEndian.PutUint32(f[slotChecksumAt:], f.sum())
	return nil
}
