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

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A restored backup must finish recovery before it can serve as a primary. That happens within the bootstrap, in a
// private server that listens only on a socket in the run directory and archives nothing. The result is the same as
// after initdb: a cluster that was shut down cleanly.

// FillByMethod runs the operator's method, and returns the settings with which its result is to recover.
func (m *Manager) FillByMethod(ctx context.Context, cfg Config, env ...string) (recovery map[string]string, err error) {
	method := cfg.Bootstrap
	var args []string
	if !method.NoParams {
		args = []string{"--scope=" + cfg.Scope, "--datadir=" + cfg.DataDir}
	}
	end := m.Weigh(ctx, 0)
	served, err := m.runMethod(ctx, method, append(args, method.Args...), env)
	end()
	if err != nil {
		return nil, err
	}
	m.ForgetControl()
	if err := m.checkDataVersion(ctx); err != nil {
		return nil, fmt.Errorf("check the data of method %s: %w", method.Name, err)
	}
	recovered := false
	if served {
		if recovered, err = m.endedAsPrimary(ctx); err != nil {
			return nil, fmt.Errorf("check the data of method %s: %w", method.Name, err)
		}
	}
	recovery = map[string]string{}
	if !recovered { // a second recovery would never reach the target
		recovery = recoveryOf(cfg, served)
	}
	if err := disk.Remove(cfg.DataPath(recoveryConf)); err != nil {
		return nil, err
	}
	return recovery, nil
}

// recoveryOf combines the method's recovery_conf with the settings that its command has written, if those count. As under Patroni,
// recovery_conf takes the place of postgresql.conf: it overrides the included files, and postgresql.auto.conf overrides it.
func recoveryOf(c Config, served bool) map[string]string {
	const restoreCommand = "restore_command"
	method, found := c.Bootstrap, map[string]string{}
	take := func(files confTree, names ...string) {
		for _, name := range names {
			if value, ok := pgconf.LastSetting(files.flat(), name); ok {
				found[name] = value
			}
		}
	}
	keeps := method.KeepRecoveryConf || served && len(method.RecoveryConf) == 0
	conf := readConfTree(c.IncludedConf(), c.ConfFile())
	switch {
	case keeps:
		take(conf, pgconf.RecoveryGUCs()...)
	case len(method.RecoveryConf) > 0 && RestoreCommand(c, 0, nil) == "":
		take(conf, restoreCommand)
	}
	for name, value := range method.RecoveryConf {
		found[strings.ToLower(name)] = value
	}
	if keeps {
		take(readConfTree(c.DataPath(AutoConf), c.DataPath(recoveryConf)), pgconf.RecoveryGUCs()...)
	}
	return found
}

// Settle recovers the directory up to its target, promotes it to a new timeline, and shuts it down. The superuser gets
// the configured name and password. settings, as name=value, override all others.
func (m *Manager) Settle(ctx context.Context, cfg Config, recovery map[string]string, settings ...string) error {
	control, err := m.Control(ctx)
	if err != nil {
		return err
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	// A backup without a signal file would be started on the timeline that it was taken from.
	if len(recovery) > 0 || m.IsStandbyDir() || disk.Exists(cfg.DataPath(BackupLabel)) || control.WasStandby() {
		if err := askForRecovery(cfg, version, recovery); err != nil {
			return fmt.Errorf("prepare the recovery: %w", err)
		}
		if err := m.bridgeGaps(ctx, cfg, RestoreCommand(cfg, version, recovery), control.Timeline()); err != nil {
			return fmt.Errorf("prepare the recovery: %w", err)
		}
	}
	m.Log.Info("starting the new cluster privately to finish its recovery; see its log file", "file", cfg.LogFile())
	err = m.RunAlone(ctx, cfg, version, control, settings, func(ctx context.Context, conn *pgconn.PgConn) error {
		return settleRoles(ctx, conn, cfg)
	})
	if err != nil {
		return err
	}
	m.ForgetControl()
	if control, err = m.Control(ctx); err == nil && control.State != pgdata.StateShutDown {
		err = fmt.Errorf("the data directory was left in state %q", control.State)
	}
	if err != nil {
		return err
	}
	return errors.Join(DropBridges(cfg, control.Timeline()), m.tidyRestored(cfg, control))
}

// SettleOrPause is Settle, but obeys recovery_target_action = pause. The operator can then inspect the data, for any time.
func (m *Manager) SettleOrPause(ctx context.Context, cfg Config, recovery map[string]string) error {
	if action, _ := ParameterIn(cfg.Bootstrap.RecoveryConf, "recovery_target_action"); strings.EqualFold(action, "pause") {
		libraries, err := m.SettingInFiles(ctx, cfg, GUCPreload)
		if err != nil {
			return err
		}
		harmless, _ := workerlessOf(libraries)
		m.Log.Warn("recovery will pause at its target; to finish the bootstrap, run SELECT pg_wal_replay_resume()",
			"connect", fmt.Sprintf("psql -h %s -p %d", cfg.RunDir, cfg.Port))
		return m.Settle(ctx, cfg, recovery, "hot_standby=on", pauseAtTarget, GUCPreload+"="+harmless)
	}
	return m.Settle(ctx, cfg, recovery)
}

// RestoreCommand returns the restore_command that a recovery with these settings uses.
func RestoreCommand(c Config, version int, recovery map[string]string) string {
	return cmp.Or(recovery["restore_command"], c.Recovery(version, RolePrimary, nil)["restore_command"])
}

// askForRecovery writes the settings to the file that PostgreSQL reads last.
func askForRecovery(c Config, version int, recovery map[string]string) error {
	if RestoreCommand(c, version, recovery) == "" {
		recovery["restore_command"] = "false" // PostgreSQL requires one; the backup's own WAL has to suffice
	}
	old, err := disk.ReadIfThere(c.DataPath(AutoConf))
	if err != nil {
		return err
	}
	conf := strings.TrimRight(string(old), "\n") + "\n"
	for _, name := range slices.Sorted(maps.Keys(recovery)) {
		if known := strings.ToLower(name); slices.Contains(pgconf.RecoveryGUCs(), known) &&
			!strings.HasPrefix(known, "primary_") && recovery[name] != "" {
			conf += known + " = " + pgconf.Quote(recovery[name]) + "\n"
		}
	}
	if err := disk.WritePrivate(c.DataPath(AutoConf), []byte(conf)); err != nil {
		return err
	}
	if err := disk.WritePrivate(c.DataPath(RecoverySignal), nil); err != nil {
		return err
	}
	return disk.Remove(c.DataPath(StandbySignal))
}

// RunAlone starts the private server, waits until it accepts writes, runs work as the superuser, and shuts it down.
func (m *Manager) RunAlone(
	ctx context.Context, cfg Config, version int, control pgdata.Control, settings []string, work func(context.Context,
		*pgconn.PgConn) error,
) error {
	rules := filepath.Join(cfg.RunDir, "restore.hba")
	defer func() { _ = os.Remove(rules) }()
	if err := disk.WritePrivate(rules, []byte("local all all trust\n")); err != nil {
		return err
	}
	params, _ := cfg.ServerParameters(version)
	line, _ := cfg.CommandLine(params, control, true)
	args := line[1:]
	for _, set := range append([]string{
		"listen_addresses=", "unix_socket_directories=" + cfg.RunDir, "unix_socket_permissions=0700", "hba_file=" + rules,
		"archive_mode=off", "hot_standby=off", "recovery_target_action=promote", "synchronous_standby_names=",
		"logging_collector=off", "log_destination=stderr", "restart_after_crash=off", "lc_messages=C",
	}, settings...) {
		args = append(args, "-c", set)
	}
	log, err := os.OpenFile(cfg.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	run, kill := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		_, err := m.RunTool(run, Tool{Name: "postgres", Args: args, Log: log, Commands: true})
		ended <- err
	}()
	conn, err := awaitAlone(run, cfg, ended)
	if err == nil {
		err = work(run, conn)
		HangUp(conn)
		pid, unread := readPID(cfg.DataDir)
		if err = errors.Join(err, unread); err == nil && pid > 0 {
			err = syscall.Kill(pid, syscall.SIGINT)
		}
		if err != nil {
			kill()
		}
		err = errors.Join(err, <-ended)
	}
	kill()
	return errors.Join(err, m.EndLeftovers(context.WithoutCancel(ctx))) // its restore_command may hang
}

// awaitAlone connects to the private server as soon as its recovery has ended. After an error the server has exited.
func awaitAlone(ctx context.Context, c Config, ended <-chan error) (*pgconn.PgConn, error) {
	names := slices.Compact([]string{c.Superuser.Username, "postgres"}) // a restored cluster may know only the latter
	s := Target{Host: c.RunDir, Port: c.Port, Database: "template1", App: AppOperation, Version: c.DataVersion(),
		Superuser: true}
	for try := 0; ; {
		if !disk.Exists(c.DataPath(RecoverySignal)) { // until then each attempt would add two lines to the log
			s.As = Credentials{Username: names[try%len(names)], SSLMode: "disable"}
			conn, err := s.Connect(ctx)
			if err == nil {
				if recovering, err := isRecovering(ctx, conn); err == nil && !recovering { // a hot standby accepts it earlier
					return conn, nil
				}
				HangUp(conn)
			}
			const allowsNoConnections = "55000"
			if code := SQLCode(err); code == allowsNoConnections || code == CodeNoSuchDatabase {
				s.Database = "postgres"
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

// settleRoles uses one transaction ID, on which the record of a restore counts.
func settleRoles(ctx context.Context, conn *pgconn.PgConn, cfg Config) error {
	if err := muteSession(ctx, conn); err != nil {
		return err
	}
	if err := conn.Exec(ctx, "BEGIN;"+cfg.AfterRecovery).Close(); err != nil {
		return err
	}
	if cfg.Unsubscribed != nil {
		names, err := QueryColumn(ctx, conn, "UPDATE pg_catalog.pg_subscription SET subenabled = false WHERE subenabled RETURNING subname")
		if err != nil {
			return err
		}
		cfg.Unsubscribed(names)
	}
	return errors.Join(ensureRole(ctx, conn, cfg.Superuser, "SUPERUSER LOGIN"), conn.Exec(ctx, "COMMIT").Close())
}

// tidyRestored removes what only the recovery needed. It hands what the private server has written to the archiver.
func (m *Manager) tidyRestored(cfg Config, control pgdata.Control) error {
	if _, err := CleanAutoConf(cfg, HeldNames{}); err != nil {
		return err
	}
	if err := markForArchive(cfg, control); err != nil {
		return err
	}
	return disk.Remove(cfg.DataPath(PostmasterOpts)) // without this file the data counts as never started; see datadir_leftover.go
}

// checkpointRecordSize is the room that a checkpoint takes in the WAL, at least.
const checkpointRecordSize = 120

// markForArchive marks the timeline's history file and its full segments as ready, because archiving was off when they were
// written. Otherwise the next restore would reuse the timeline's number, or end at its fork.
func markForArchive(cfg Config, control pgdata.Control) error {
	names, err := ArchivableIn(cfg.DataPath("pg_wal"))
	if err != nil {
		return err
	}
	tl := control.Timeline()
	first, open := control.WALFile(tl, 0), control.WALFile(tl, control.CheckpointLSN+checkpointRecordSize)
	for _, name := range names {
		status := cfg.WALPath(filepath.Join("archive_status", name))
		full := pgdata.SegmentName.MatchString(name) && first <= name && name < open
		if name == pgdata.HistoryFile(tl) || full && !disk.Exists(status+".done") {
			if err := disk.WritePrivate(status+".ready", nil); err != nil {
				return err
			}
		}
	}
	return nil
}
