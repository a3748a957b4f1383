package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// SyncSlots creates and drops physical slots, on a replica too. Missing slots of want are created, and reserve WAL from
// now on. Slots of drop are dropped if they are physical, inactive and not wanted. Slots in neither list are never
// touched.
//
// It continues after a slot fails, and returns all errors joined.
func (m *Manager) SyncSlots(ctx context.Context, want, drop []string) (created, dropped []string, err error) {
	const op = "synchronize slots"
	err = m.withKept(ctx, op, func(conn *pgconn.PgConn) error {
		have, err := QueryColumn(ctx, conn, "SELECT slot_name FROM pg_catalog.pg_replication_slots")
		if err != nil {
			return fmt.Errorf("list slots: %w", err)
		}
		var errs []error
		for _, name := range want {
			if slices.Contains(have, name) || slices.Contains(created, name) {
				continue
			}
			_, err := QueryRow(ctx, conn, "SELECT pg_catalog.pg_create_physical_replication_slot($1, true)", name)
			if err != nil && SQLCode(err) != CodeDuplicateObject {
				errs = append(errs, fmt.Errorf("create slot %s: %w", name, err))
				continue
			}
			created = append(created, name)
		}
		for _, name := range drop {
			if slices.Contains(want, name) || !slices.Contains(have, name) {
				continue
			}
			gone, err := dropIdle(ctx, conn, "slot_type = 'physical'", name)
			dropped, errs = append(dropped, gone...), append(errs, err)
		}
		return errors.Join(errs...)
	})
	return created, dropped, err
}

// dropIdle drops the slot that the first argument names, if it is idle and meets the condition. It then returns that name.
func dropIdle(ctx context.Context, conn *pgconn.PgConn, condition string, args ...string) ([]string, error) {
	gone, err := QueryColumn(ctx, conn, `SELECT slot_name, pg_catalog.pg_drop_replication_slot(slot_name)
		FROM pg_catalog.pg_replication_slots r WHERE slot_name = $1 AND NOT active AND `+condition, args...)
	if err == nil || takenOrGone(err) {
		return gone, nil
	}
	return nil, fmt.Errorf("drop slot %s: %w", args[0], err)
}

// takenOrGone reports whether somebody else has got to a slot first.
func takenOrGone(err error) bool {
	return SQLCode(err) == codeObjectInUse || SQLCode(err) == codeUndefinedObject
}

// slotSynced reads the column synced of pg_replication_slots r, which exists since PostgreSQL 17.
const slotSynced = `COALESCE((pg_catalog.to_jsonb(r)->>'synced')::pg_catalog.bool, false)`

// DropLogicalSlots drops logical slots, and copies of them that are staged for the next start. It drops none if the
// server's role has changed since the decision. It skips slots that are in use, and slots that PostgreSQL itself
// synchronizes. It continues after a slot fails, and returns all errors joined.
func (m *Manager) DropLogicalSlots(ctx context.Context, names []string, standby bool) (dropped []string, err error) {
	err = m.withLocal(ctx, "drop logical slots", func(conn *pgconn.PgConn) error {
		var errs []error
		for _, name := range names {
			m.catalogHold.release(name)
			errs = append(errs, os.RemoveAll(FetchedPath(m.Config(), name)))
			gone, err := dropIdle(ctx, conn, "slot_type = 'logical' AND pg_catalog.pg_is_in_recovery() = $2 AND NOT ($2 AND "+slotSynced+")",
				name, strconv.FormatBool(standby))
			dropped, errs = append(dropped, gone...), append(errs, err)
		}
		return errors.Join(errs...)
	})
	return dropped, err
}

// CreateLogicalSlot creates the slot on a primary, unless one of that name exists. It waits for running write
// transactions to end, however long that takes. With failover (PostgreSQL 17 or later), standbys that use PostgreSQL's
// slot synchronization copy the slot.
func (m *Manager) CreateLogicalSlot(ctx context.Context, slot events.PermanentSlot, failover bool) error {
	options := ""
	if failover {
		options = ", failover => true"
	}
	return m.WithDatabase(ctx, "create slot "+slot.Name, slot.Database, func(conn *pgconn.PgConn) error {
		_, err := QueryColumn(ctx, conn, `SELECT pg_catalog.pg_create_logical_replication_slot($1, $2`+options+`)
			WHERE NOT pg_catalog.pg_is_in_recovery()`, slot.Name, slot.Plugin)
		if SQLCode(err) == CodeDuplicateObject {
			return nil
		}
		return err
	})
}

// EnableFailover gives a logical slot on the primary the failover property, without which synchronized_standby_slots doesn't
// apply to it. PostgreSQL changes no slot that is in use, so its consumer is disconnected.
func (m *Manager) EnableFailover(ctx context.Context, slot events.PermanentSlot) error {
	op, cfg := "enable failover for slot "+slot.Name, m.Config()
	s := LocalTarget(cfg, AppOperation)
	s.Database, s.Params = slot.Database, map[string]string{"replication": "database"}
	conn, err := ConnectLocal(ctx, cfg, s)
	if err != nil {
		return OrUnavailable(op, err)
	}
	defer HangUp(conn)
	// A replication connection takes no parameters; a slot's name has only letters, digits and underscores.
	_, err = conn.Exec(ctx, `SELECT pg_catalog.pg_terminate_backend(active_pid, 5000) FROM pg_catalog.pg_replication_slots
		WHERE slot_name = '`+slot.Name+`' AND active AND NOT failover`).ReadAll()
	if err == nil {
		_, err = conn.Exec(ctx, `ALTER_REPLICATION_SLOT "`+slot.Name+`" (FAILOVER true)`).ReadAll()
	}
	return OrUnavailable(op, err)
}

// AdvanceSlots advances the slots of one database, or physical slots if database is empty. A slot that is already at
// its position is only marked as used. It skips slots that are in use, missing or further ahead. It also skips logical
// slots on a primary, which only their consumers may advance. A copy whose WAL turns out to be missing is dropped,
// because PostgreSQL does not always show it as lost, and it would retain all later WAL.
func (m *Manager) AdvanceSlots(ctx context.Context, database string, to []events.SlotAt) error {
	return m.WithDatabase(ctx, "advance slots", database, func(conn *pgconn.PgConn) error {
		var errs []error
		for _, at := range to {
			_, err := QueryColumn(ctx, conn, `SELECT pg_catalog.pg_replication_slot_advance(slot_name, $2) FROM pg_catalog.pg_replication_slots
				WHERE slot_name = $1 AND NOT active AND COALESCE(confirmed_flush_lsn, restart_lsn) <= $2
				AND (slot_type = 'physical' OR pg_catalog.pg_is_in_recovery())`, at.Name, at.LSN.String())
			if err == nil || takenOrGone(err) {
				continue
			}
			errs = append(errs, fmt.Errorf("slot %s: %w", at.Name, err))
			if SQLCode(err) == CodeUndefinedFile {
				_, err = m.DropLogicalSlots(ctx, []string{at.Name}, true)
				errs = append(errs, err)
			}
		}
		return errors.Join(errs...)
	})
}

// yieldSlots hands the failover slots of a stopped former primary over to PostgreSQL's slot synchronization. Left as
// they are, they would stop the synchronization of all slots, even if they are invalid. Dropping them would lose them,
// because PostgreSQL cannot re-create a slot whose consumer is behind. It does nothing if PostgreSQL will synchronize no slots.
func (m *Manager) yieldSlots(ctx context.Context) {
	cfg := m.Config()
	if !cfg.SyncsSlots && !cfg.MaySyncSlots {
		return
	}
	syncs := sync.OnceValue(func() bool { return cfg.SyncsSlots || m.syncsByFiles(ctx, cfg) })
	dir := cfg.DataPath(slotsDir)
	slots, _ := os.ReadDir(dir) // PostgreSQL reports an unreadable directory itself
	for _, slot := range slots {
		path := filepath.Join(dir, slot.Name(), "state")
		content, err := os.ReadFile(path)
		if f := pgdata.SlotFile(content); err == nil && f.UnsyncedFailover() && syncs() {
			if err = f.SetSynced(true); err == nil {
				_, err = atomicfile.Update(path, f, 0o600)
			}
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			m.Log.Warn("a slot can't be handed to PostgreSQL's slot synchronization", "slot", slot.Name(), "err", err)
		}
	}
}

// syncsByFiles reports whether PostgreSQL's own files turn its slot synchronization on.
func (m *Manager) syncsByFiles(ctx context.Context, cfg Config) bool {
	value, _ := m.SettingInFiles(ctx, cfg, "sync_replication_slots") // the start reports what is wrong with them
	return value == "on"
}
