package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A restored backup must finish recovery before it can serve as a primary. That happens within the bootstrap, in a
// private server that listens only on a socket in the run directory and archives nothing. The result is the same as
// after initdb: a cluster that was shut down cleanly.

// recoveryConf is the file with which older scripts request recovery. PostgreSQL refuses to start if it exists.
const recoveryConf = "recovery.conf"

// fillByMethod runs the operator's method, and returns the settings with which its result is to recover.
func (m *Manager) fillByMethod(ctx context.Context, cfg Config, env ...string) (recovery map[string]string, err error) {
	method := cfg.Bootstrap
	var args []string
	if !method.NoParams {
		args = []string{"--scope=" + cfg.Scope, "--datadir=" + cfg.DataDir}
	}
	end := m.weigh(ctx, 0)
	err = m.runMethod(ctx, method, append(args, method.Args...), env)
	if end(); err != nil {
		return nil, err
	}
	m.forgetControl()
	if err := m.checkDataVersion(ctx); err != nil {
		return nil, fmt.Errorf("check the data of method %s: %w", method.Name, err)
	}
	recovery = map[string]string{}
	switch {
	case len(method.RecoveryConf) > 0:
		maps.Copy(recovery, method.RecoveryConf)
	case method.KeepRecoveryConf:
		if recovery, err = cfg.leftRecovery(); err != nil {
			return nil, err
		}
	}
	if err := os.Remove(cfg.dataPath(recoveryConf)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return recovery, nil
}

// leftRecovery returns the recovery settings that a method has written to any of the configuration files.
func (c Config) leftRecovery() (map[string]string, error) {
	found := map[string]string{}
	for _, file := range []string{c.baseConf(), c.confFile(), c.dataPath(autoConf), c.dataPath(recoveryConf)} {
		b, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("find the settings for recovery: %w", err)
		}
		for _, name := range pgconf.RecoveryGUCs() {
			if value, ok := pgconf.LastSetting(string(b), name); ok {
				found[name] = value
			}
		}
	}
	return found, nil
}

// settle recovers the directory up to its target, promotes it to a new timeline, and shuts it down. The superuser gets
// the configured name and password. settings, as name=value, override all others.
func (m *Manager) settle(ctx context.Context, cfg Config, recovery map[string]string, settings ...string) error {
	control, err := m.Control(ctx)
	if err != nil {
		return err
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	// A backup without a signal file would be started on the timeline that it was taken from.
	if len(recovery) > 0 || m.isStandbyDir() || exists(cfg.dataPath(backupLabel)) || control.WasStandby() {
		if err := cfg.askForRecovery(version, recovery); err != nil {
			return fmt.Errorf("prepare the recovery: %w", err)
		}
		if err := m.bridgeGaps(ctx, cfg, cfg.restoreCommand(version, recovery), control.Timeline()); err != nil {
			return fmt.Errorf("prepare the recovery: %w", err)
		}
	}
	m.log.Info("starting the new cluster privately to finish its recovery; see its log file", "file", cfg.logFile())
	err = m.runAlone(ctx, cfg, version, control, settings, func(ctx context.Context, conn *pgconn.PgConn) error {
		return settleSuperuser(ctx, conn, cfg.Superuser)
	})
	if err != nil {
		return err
	}
	m.forgetControl()
	if control, err = m.Control(ctx); err == nil && control.State != pgdata.StateShutDown {
		err = fmt.Errorf("the data directory was left in state %q", control.State)
	}
	if err != nil {
		return err
	}
	return errors.Join(cfg.dropBridges(control.Timeline()), m.tidyRestored(cfg, control))
}

// restoreCommand returns the restore_command that a recovery with these settings uses.
func (c Config) restoreCommand(version int, recovery map[string]string) string {
	return cmp.Or(recovery["restore_command"], c.recovery(version, RolePrimary, nil)["restore_command"])
}

// askForRecovery writes the settings to the file that PostgreSQL reads last.
func (c Config) askForRecovery(version int, recovery map[string]string) error {
	if c.restoreCommand(version, recovery) == "" {
		recovery["restore_command"] = "false" // PostgreSQL requires one; the backup's own WAL has to suffice
	}
	old, err := os.ReadFile(c.dataPath(autoConf))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	conf := strings.TrimRight(string(old), "\n") + "\n"
	for _, name := range slices.Sorted(maps.Keys(recovery)) {
		if known := strings.ToLower(name); slices.Contains(pgconf.RecoveryGUCs(), known) &&
			!strings.HasPrefix(known, "primary_") && recovery[name] != "" {
			conf += known + " = " + pgconf.Quote(recovery[name]) + "\n"
		}
	}
	if _, err := atomicfile.Update(c.dataPath(autoConf), []byte(conf), 0o600); err != nil {
		return err
	}
	if _, err := atomicfile.Update(c.dataPath(recoverySignal), nil, 0o600); err != nil {
		return err
	}
	if err := os.Remove(c.dataPath(standbySignal)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// runAlone starts the private server, waits until it accepts writes, runs work as the superuser, and shuts it down.
func (m *Manager) runAlone(
	ctx context.Context, cfg Config, version int, control pgdata.Control, settings []string, work func(context.Context, *pgconn.PgConn) error,
) error {
	rules := filepath.Join(cfg.RunDir, "restore.hba")
	defer func() { _ = os.Remove(rules) }()
	if _, err := atomicfile.Update(rules, []byte("local all all trust\n"), 0o600); err != nil {
		return err
	}
	params, _ := cfg.serverParameters(version)
	line, _ := cfg.commandLine(params, control, true)
	args := line[1:]
	for _, set := range append([]string{
		"listen_addresses=", "unix_socket_directories=" + cfg.RunDir, "unix_socket_permissions=0700", "hba_file=" + rules,
		"archive_mode=off", "hot_standby=off", "recovery_target_action=promote", "synchronous_standby_names=",
		"logging_collector=off", "log_destination=stderr", "restart_after_crash=off", "lc_messages=C",
	}, settings...) {
		args = append(args, "-c", set)
	}
	log, err := os.OpenFile(cfg.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	run, kill := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		_, err := m.run(run, tool{name: "postgres", args: args, log: log, commands: true})
		ended <- err
	}()
	conn, err := cfg.awaitAlone(run, ended)
	if err == nil {
		err = work(run, conn)
		hangUp(conn)
		if pid := pidFile(cfg.DataDir); err == nil && pid > 0 {
			err = syscall.Kill(pid, syscall.SIGINT)
		}
		if err != nil {
			kill()
		}
		err = errors.Join(err, <-ended)
	}
	kill()
	return errors.Join(err, m.endLeftovers(context.WithoutCancel(ctx))) // its restore_command may hang
}

// awaitAlone connects to the private server as soon as its recovery has ended. After an error the server has exited.
func (c Config) awaitAlone(ctx context.Context, ended <-chan error) (*pgconn.PgConn, error) {
	names := slices.Compact([]string{c.Superuser.Username, "postgres"}) // a restored cluster may know only the latter
	s := session{host: c.RunDir, port: c.Port, database: "template1", app: appVerb, version: c.dataVersion(), superuser: true}
	for try := 0; ; {
		if !exists(c.dataPath(recoverySignal)) { // until then each attempt would add two lines to the log
			s.as = Credentials{Username: names[try%len(names)], SSLMode: "disable"}
			conn, err := s.connect(ctx)
			if err == nil {
				return conn, nil
			}
			const allowsNoConnections = "55000"
			if code := sqlCode(err); code == allowsNoConnections || code == codeNoSuchDatabase {
				s.database = "postgres"
			}
			try++
		}
		select {
		case err := <-ended:
			return nil, errors.Join(err, errors.New("the server exited during recovery"))
		case <-time.After(min(time.Second, time.Duration(try+1)*10*readyPoll)):
		}
	}
}

func settleSuperuser(ctx context.Context, conn *pgconn.PgConn, who Credentials) error {
	if err := muteSession(ctx, conn); err != nil {
		return err
	}
	return ensureRole(ctx, conn, who, "SUPERUSER LOGIN")
}

// tidyRestored removes what only the recovery needed. It marks the new timeline's history file as ready for archiving,
// because archiving was off when it was written. Otherwise the next restore would reuse the number.
func (m *Manager) tidyRestored(cfg Config, control pgdata.Control) error {
	if _, err := cfg.cleanAutoConf(heldNames{}); err != nil {
		return err
	}
	if history := pgdata.HistoryFile(control.Timeline()); exists(cfg.dataPath(filepath.Join("pg_wal", history))) {
		if _, err := atomicfile.Update(cfg.dataPath(filepath.Join("pg_wal", "archive_status", history+".ready")), nil, 0o600); err != nil {
			return err
		}
	}
	if err := os.Remove(cfg.dataPath(postmasterOpts)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // without this file the data counts as never started; see made
	}
	return nil
}
