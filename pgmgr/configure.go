package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// rulesTimeout limits the check of whether PostgreSQL can parse pg_hba.conf.
const rulesTimeout = time.Second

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
		return false, asRefused(op, errors.New("no server is running"))
	}
	if changed, err = m.rewriteConfig(ctx); err != nil {
		return changed, fmt.Errorf("%s: %w", op, err)
	}
	if err := m.signalReload(ctx); err != nil {
		return changed, fmt.Errorf("%s: %w", op, err)
	}
	m.checkHBARules(ctx)
	m.completeRejections(ctx)
	return changed, nil
}

// rewriteConfig writes the files for the server's current role. PostgreSQL removes standby.signal before it accepts a
// write, so that file proves the role. It is never written here, because the server may be removing it at this moment.
func (m *Manager) rewriteConfig(ctx context.Context) (changed bool, err error) {
	cfg, role, conninfo := m.config(), RolePrimary, ""
	standby, err := m.recovers(ctx)
	if err != nil {
		return false, err
	}
	if standby {
		role = RoleReplica
		if conninfo, err = cfg.written("primary_conninfo"); err != nil {
			return false, asUnavailable("find the standby's upstream", err)
		}
	}
	held, err := m.heldFor(cfg, role)
	if err != nil {
		return false, err
	}
	if !standby {
		if err := cfg.dropRecoverySignal(); err != nil {
			return false, err
		}
	}
	return m.writeFiles(ctx, role, upstreamOf(conninfo), held, false)
}

// recovers reports whether the running server is a standby, or is restoring a backup. recovery.signal alone proves
// nothing: if it existed together with standby.signal, it survives a promotion.
func (m *Manager) recovers(ctx context.Context) (bool, error) {
	switch cfg := m.config(); {
	case exists(cfg.dataPath(standbySignal)):
		return true, nil
	case !exists(cfg.dataPath(recoverySignal)):
		return false, nil
	}
	c, err := m.Control(ctx)
	return c.WasStandby() || exists(m.config().dataPath(backupLabel)), err // the label is removed once recovery has begun
}

// dropRecoverySignal removes the recovery.signal that comes with a restored backup. If standby.signal exists too,
// PostgreSQL ignores the file and never removes it. The next start after a promotion would then enter recovery.
func (c Config) dropRecoverySignal() error {
	if !exists(c.dataPath(recoverySignal)) {
		return nil // on a read-only disk, removing even a missing file fails
	}
	if err := os.Remove(c.dataPath(recoverySignal)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return asUnavailable("remove "+recoverySignal, err)
	}
	return nil
}

// written returns the last value of a setting in the server's own files, or "" if they do not have it. Included files
// are not read: Regent and Patroni both write the settings in question after the include.
func (c Config) written(name string) (string, error) {
	for _, file := range []string{c.dataPath(autoConf), c.confFile()} {
		b, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
		if value, ok := pgconf.LastSetting(string(b), name); ok {
			return value, nil
		}
	}
	return "", nil
}

// checkHBARules logs errors in pg_hba.conf. With such errors a running server keeps its previous rules, and a stopped
// server does not start.
func (m *Manager) checkHBARules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	var errs string
	err := m.withLocal(ctx, "check pg_hba.conf", func(conn *pgconn.PgConn) error {
		r, err := row(ctx, conn, `SELECT COALESCE(pg_catalog.string_agg('line ' || line_number || ': ' || error, '; '), '')
			FROM pg_catalog.pg_hba_file_rules WHERE error IS NOT NULL`)
		if err == nil {
			errs = r[0]
		}
		return err
	})
	switch {
	case err != nil:
		m.log.Debug("pg_hba.conf could not be checked", "err", err)
	case errs != "":
		m.log.Error("PostgreSQL refuses pg_hba.conf: it keeps its previous rules and would fail to restart; correct pg_hba",
			"errors", errs)
	}
}
