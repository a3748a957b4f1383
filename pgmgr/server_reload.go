package pgmgr

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// Configure applies the current configuration to the running server. It writes the files and then signals a reload. It
// needs no session, so a configuration that locks the agent out can be corrected by the next one. A standby's upstream
// stays as it is in the files, because only Follow changes it.
//
// changed reports whether a file was written. The server is signaled in any case, because an earlier call may have
// written the files and failed to signal.
//
// It returns ErrRefused if no server runs. The next start then applies the configuration.
func (m *Manager) Configure(ctx context.Context) (changed bool, err error) {
	const op = "apply the configuration"
	ks, err := m.serverStatus(ctx)
	switch {
	case err != nil:
		return false, fromKeeper(op, err)
	case ks.PID == 0:
		return false, Refused(op, errors.New("no server is running"))
	}
	if changed, err = m.rewriteConfig(ctx); err != nil {
		return changed, fmt.Errorf("%s: %w", op, err)
	}
	if err := m.SignalReload(ctx); err != nil {
		return changed, fmt.Errorf("%s: %w", op, err)
	}
	m.checkHBARules(ctx)
	m.completeRejections(ctx)
	return changed, nil
}

// rewriteConfig writes the files for the server's current role. PostgreSQL removes standby.signal before it accepts a
// write, so that file proves the role. It is never written here, because the server may be removing it at this moment.
func (m *Manager) rewriteConfig(ctx context.Context) (changed bool, err error) {
	cfg, role, conninfo := m.Config(), RolePrimary, ""
	if err := m.Hidden(); err != nil {
		return false, Refused("find the role", err)
	}
	standby, err := m.Recovers(ctx)
	if err != nil {
		return false, err
	}
	if standby {
		role = RoleReplica
		if conninfo, err = cfg.WrittenSetting("primary_conninfo"); err != nil {
			return false, Unavailable("find the standby's upstream", err)
		}
	}
	held, err := m.heldWhileRunning(cfg, role, conninfo == "")
	if err != nil {
		return false, err
	}
	if !standby {
		if err := dropRecoverySignal(cfg); err != nil {
			return false, err
		}
	}
	return m.writeFiles(ctx, role, UpstreamOf(conninfo), held, false)
}

// Recovers reports whether the running server is a standby, or is restoring a backup. recovery.signal alone proves
// nothing: if it existed together with standby.signal, it survives a promotion.
func (m *Manager) Recovers(ctx context.Context) (bool, error) {
	switch cfg := m.Config(); {
	case m.hasStandbySignal():
		return true, nil
	case !disk.Exists(cfg.DataPath(RecoverySignal)):
		return false, nil
	}
	c, err := m.Control(ctx)
	return c.WasStandby() || disk.Exists(m.Config().DataPath(BackupLabel)), err // the label is removed once recovery has begun
}

// checkHBARules logs errors in pg_hba.conf. With such errors a running server keeps its previous rules, and a stopped
// server does not start.
func (m *Manager) checkHBARules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, parameterCheckTimeout)
	defer cancel()
	var errs string
	err := m.withLocal(ctx, "check pg_hba.conf", func(conn *pgconn.PgConn) error {
		r, err := QueryRow(ctx, conn, `SELECT COALESCE(pg_catalog.string_agg('line ' || line_number || ': ' || error, '; '), '')
			FROM pg_catalog.pg_hba_file_rules WHERE error IS NOT NULL`)
		if err == nil {
			errs = r[0]
		}
		return err
	})
	switch {
	case err != nil:
		m.Log.Debug("pg_hba.conf could not be checked", "err", err)
	case errs != "":
		m.Log.Error("PostgreSQL refuses pg_hba.conf: it keeps its previous rules and would fail to restart; correct pg_hba",
			"errors", errs)
	}
}
