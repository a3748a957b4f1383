package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// syncLoad limits the wait for all processes that use the setting to read it. syncProof limits the wait to observe a
	// commit that waits for a standby.
	syncLoad  = 2 * time.Second
	syncProof = time.Second
	syncPoll  = time.Millisecond
)

// flushedSQL yields the position up to which WAL is flushed.
const flushedSQL = "SELECT pg_catalog.pg_current_wal_flush_lsn()"

// SetSyncNames applies synchronous_standby_names to the running primary. It returns a WAL position beyond which every
// commit waits as the names require. If they make no commit wait, or with the user's own setting,
// it returns once the setting is
// loaded, and the position has no meaning.
//
// The setting does not take effect everywhere at once. Whether commits wait depends on what the checkpointer has read,
// and a running checkpoint can delay that by minutes. Which standbys they wait for depends on the walsenders. So both
// are checked: no walsender of another standby counts any more, and a commit was seen to wait.
//
// ErrRefused means that the server is a standby. ErrUnavailable can also mean that the setting is not yet known to
// apply everywhere, or that no commit was seen to wait yet. Repeating the call is safe.
func (m *Manager) SetSyncNames(ctx context.Context, want events.SyncNames) (events.LSN, error) {
	const op = "set " + GUCSyncNames
	var at events.LSN
	loaded := false
	err := m.withKept(ctx, op, func(conn *pgconn.PgConn) error {
		recovering, err := isRecovering(ctx, conn)
		if err != nil {
			return err
		}
		if recovering {
			return Refused("check the role", errors.New("the server is a standby"))
		}
		// Load the names even if the first step failed, so that commits are not left waiting for the placeholder name.
		if err := errors.Join(m.suspendSyncStandbys(ctx, conn, want), m.loadNames(ctx, conn, RolePrimary, want)); err != nil {
			return err
		}
		loaded = true
		if want.Text() == "" {
			return nil
		}
		if err := m.seeCommitWait(ctx, conn); err != nil {
			return err
		}
		// Everything that was acknowledged without the names was flushed before this.
		r, err := QueryRow(ctx, conn, flushedSQL)
		if err != nil {
			return fmt.Errorf("query the position: %w", err)
		}
		at, err = events.ParseLSN(r[0])
		return err
	})
	if !loaded {
		err = errors.Join(err, m.pushNames(ctx, want))
	}
	return at, err
}

// suspendSyncStandbys makes no standby count for a moment. It runs between two settings of which one has several names.
// A walsender releases commits based on the number that it has read and the names that the other walsenders have read.
// A mix of two settings can therefore wait for fewer standbys than either, and nothing shows which number a walsender
// uses. After a moment in which none counts, every walsender that counts again has read the new setting.
func (m *Manager) suspendSyncStandbys(ctx context.Context, conn *pgconn.PgConn, next events.SyncNames) error {
	if len(next.Names) == 0 {
		return nil
	}
	r, err := QueryRow(ctx, conn, namesSQL)
	if err != nil {
		return fmt.Errorf("query the setting: %w", err)
	}
	if r[0] == "" || len(next.Names) == 1 && len(events.ReadSyncNames(r[0]).Names) <= 1 {
		return nil
	}
	return m.loadNames(ctx, conn, RolePrimary, events.SyncNames{Hold: true})
}

// pushNames writes the setting and signals a reload, without a session. Commits that wait for a lost standby keep their
// connections, and could use up the connection that is needed to release them. Nor may a wrong login or a locked
// catalog leave them waiting.
func (m *Manager) pushNames(ctx context.Context, want events.SyncNames) error {
	if m.IsStandbyDir() {
		return nil
	}
	if _, err := m.WriteWithNames(ctx, RolePrimary, nil, HeldNames{On: !want.Own, Text: want.Text()}); err != nil {
		return err
	}
	return m.SignalReload(ctx)
}

// loadNames writes the setting, signals a reload, and waits until the setting is in effect. It never writes standby.signal, which
// a promotion may have just removed.
func (m *Manager) loadNames(ctx context.Context, conn *pgconn.PgConn, role Role, want events.SyncNames) error {
	changed, err := m.writeNames(ctx, role, HeldNames{On: !want.Own, Text: want.Text()})
	if err != nil {
		return err
	}
	ctx, cancel := m.loadTimeout.Begin(ctx, syncLoad)
	defer cancel()
	for first := true; ; first = false {
		loaded, what, err := namesLoaded(ctx, conn, want)
		if err != nil || loaded && !(first && changed) {
			return err
		}
		if first {
			if err := m.SignalReload(ctx); err != nil {
				return err
			}
		}
		if err := routines.Wait(ctx, syncPoll); err != nil {
			return Unavailable("wait for the setting to take effect", fmt.Errorf("%s: %w", what, err))
		}
	}
}

// namesSQL yields the setting, whether the agent manages it, and the names of the walsenders that count.
const namesSQL = `SELECT pg_catalog.current_setting('` + GUCSyncNames + `'),
  COALESCE(pg_catalog.current_setting('` + gucSyncHeld + `', true), ''),
  (SELECT COALESCE(pg_catalog.json_agg(application_name ORDER BY application_name), '[]')::pg_catalog.text
  FROM ` + WalsendersSQL + ` WHERE sync_priority > 0)`

// namesLoaded reports whether the setting is in effect for this session and for every walsender. If not, what says
// where it is not.
func namesLoaded(ctx context.Context, conn *pgconn.PgConn, want events.SyncNames) (loaded bool, what string, err error) {
	r, err := QueryRow(ctx, conn, namesSQL)
	if err != nil {
		return false, "", fmt.Errorf("query the setting: %w", err)
	}
	if want.Own {
		return r[1] != "on", "the setting of synchronous mode is still in effect", nil
	}
	if r[0] != want.Text() || r[1] != "on" {
		return false, fmt.Sprintf("%q is in effect", r[0]), nil
	}
	var counting []string
	if err := json.Unmarshal([]byte(r[2]), &counting); err != nil {
		return false, "", fmt.Errorf("read the walsenders' names: %w", err)
	}
	for _, name := range counting {
		wanted := slices.ContainsFunc(want.Names, func(n events.NodeName) bool { return strings.EqualFold(events.StandbyName(n), name) })
		if !wanted {
			return false, fmt.Sprintf("the walsender of %s still counts", name), nil
		}
	}
	return true, "", nil
}

// commitSQL is a transaction that changes nothing. PostgreSQL waits only for transactions that have written WAL, so it locks a
// row that is never otherwise touched.
const commitSQL = "SELECT 1 FROM pg_catalog.pg_am WHERE amname = 'heap' FOR KEY SHARE"

// seeCommitWait returns once a new commit was seen to wait for a standby. With a nearby standby the wait takes a
// fraction of a millisecond, so conn commits repeatedly while the monitoring session watches.
func (m *Manager) seeCommitWait(ctx context.Context, conn *pgconn.PgConn) error {
	// The log would have every commit, and a warning that the last one may not have been replicated.
	const quietly = `SET log_statement = 'none'; SET log_min_duration_statement = -1; SET log_duration = off;
		SET log_min_messages = 'log'; SET synchronous_commit = 'on'`
	ctx, cancel := m.proofTimeout.Begin(ctx, syncProof)
	defer cancel()
	seen, pid := make(chan error, 1), conn.PID()
	go func() {
		defer cancel() // which ends the wait of a commit that no standby confirms
		seen <- m.Monitor.seeSyncWait(ctx, m.Config(), pid)
	}()
	err := conn.Exec(ctx, quietly).Close()
	for err == nil {
		err = conn.Exec(ctx, commitSQL).Close()
	}
	cancel()
	if unseen := <-seen; unseen != nil {
		return Unavailable("verify that commits wait for a standby", errors.Join(unseen, err))
	}
	return nil
}

// holdNames sets the standbys that commits will wait for, on a standby that is about to be promoted.
func (m *Manager) holdNames(ctx context.Context, conn *pgconn.PgConn, want events.SyncNames) error {
	loaded, _, err := namesLoaded(ctx, conn, want)
	if err != nil || loaded {
		return err
	}
	return m.loadNames(ctx, conn, RoleReplica, want)
}
