package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A side restore starts a backup next to production. All its files are in one directory: data/, tablespaces/, and run/
// with the socket and the logs. Its configuration is written from scratch, because the backup's refers to production's
// files.

// SideRestore describes a side restore.
type SideRestore struct {
	events.RestoreOptions
	// Dir is absolute, and empty or absent.
	Dir  string
	Port int
	// AcceptGap lets a copy start that ends at a gap in the archive.
	AcceptGap bool
}

// SideServer is the server that a side restore has left running. It listens on a Unix socket in SocketDir only.
type SideServer struct {
	DataDir, SocketDir, LogFile, BinDir string
	// Backup is the label of the backup, if the tool reports it. Result and Gap are as in Made.
	Backup, Result, Gap string
	// Notes are what the operator should know about the timeline, one a line.
	Notes string
}

// unquotedPath matches a path that can stand in commands and settings without quoting.
var unquotedPath = regexp.MustCompile(`^/[\pL\d_./+@:-]+$`)

// RestoreInto restores with this member's method, and changes nothing outside of the directory. It needs no agent. An error
// without a DataDir has left nothing: it is a refusal, or a Gap. After another error only the logs stay, until the next
// restore into that directory.
func RestoreInto(ctx context.Context, c pgmgr.Config, o SideRestore, g *pgmgr.Gauge, log *slog.Logger) (SideServer, error) {
	s, err := PlanSide(ctx, c, o, log)
	if err == nil {
		err = s.Claim()
	}
	if err != nil {
		return SideServer{}, err
	}
	server, _, err := s.Restore(ctx, g)
	if err != nil {
		return server, errors.Join(err, s.keepLogs(context.WithoutCancel(ctx)))
	}
	if server.Gap != "" && !o.AcceptGap {
		return SideServer{Gap: server.Gap}, errors.Join(errors.New(server.Gap), s.Remove(ctx))
	}
	g.SetStep("starting")
	start := []string{"start", "-D", server.DataDir, "-l", server.LogFile, "-t", "3600", "-p", s.Config().Tool("postgres")}
	err = withoutConnecting(func() error {
		_, err := s.RunTool(ctx, pgmgr.Tool{Name: "pg_ctl", Args: start})
		return err
	})
	if err != nil { // the server may or may not be running
		_, _ = s.RunTool(context.WithoutCancel(ctx), pgmgr.Tool{Name: "pg_ctl", Args: []string{"stop", "-D", server.DataDir, "-m", "immediate"}})
		err = errors.Join(err, s.keepLogs(context.WithoutCancel(ctx)))
	}
	return server, err
}

// failedMark is the file that says that a directory holds only the logs of a failed side restore.
const failedMark = "/run/failed"

func (s *sideCopy) keepLogs(ctx context.Context) error {
	return errors.Join(s.EndLeftovers(ctx), os.RemoveAll(s.Config().DataDir), os.RemoveAll(s.options.Dir+"/tablespaces"),
		disk.WritePrivate(s.options.Dir+failedMark, nil))
}

func hasOnlyLogs(dir string) bool {
	entries, _ := os.ReadDir(dir) // then it is refused as not empty
	return len(entries) == 1 && disk.Exists(dir+failedMark)
}

// sideCopy is one side restore. Its Restorer is that of the copy. production is only read.
type sideCopy struct {
	*Restorer
	production *Restorer
	options    SideRestore
	plan       RestorePlan
	// created are the directories that had to be made to hold it, outermost first.
	created []string
}

// PlanSide makes all checks, and writes nothing.
func PlanSide(ctx context.Context, c pgmgr.Config, o SideRestore, log *slog.Logger) (*sideCopy, error) {
	c = c.OfRole(pgmgr.RolePrimary)
	c.RunDir = cmp.Or(c.RunDir, filepath.Clean(c.DataDir)+".regent")
	if err := maySideRestore(c, o); err != nil {
		return nil, err
	}
	o.Dir = resolved(o.Dir)
	side := pgmgr.Config{
		BinDir: c.BinariesDir(), BinName: c.BinName, DataDir: o.Dir + "/data",
		RunDir: o.Dir + "/run", Scope: c.Scope, Port: o.Port, Superuser: c.Superuser,
	}
	production := c
	production.RunDir = "/" // the working directory of its tools
	asker := New(pgmgr.Offline(production, log))
	plan, err := asker.PlanRestore(ctx, o.RestoreOptions, nil)
	if err == nil {
		side.Bootstrap, err = sideMethod(c, plan.method, o.Dir)
	}
	if err == nil {
		var f events.Findings
		plan.Locations = nil
		CheckRoom(side, plan, &f, true)
		if len(f.Problems) > 0 {
			err = errors.New(f.Problems[0])
		}
	}
	return &sideCopy{Restorer: New(pgmgr.Offline(side, log)), production: asker, options: o, plan: plan}, err
}

// Claim creates the copy's directories. Of two restores into the same directory, only one succeeds.
func (s *sideCopy) Claim() error {
	for dir := s.options.Dir; dir != NearestExisting(dir); dir = filepath.Dir(dir) {
		s.created = slices.Insert(s.created, 0, dir)
	}
	if err := os.MkdirAll(s.options.Dir, 0o700); err != nil {
		return err
	}
	if hasOnlyLogs(s.options.Dir) && os.Remove(s.options.Dir+failedMark) == nil {
		_ = os.RemoveAll(s.Config().RunDir) // or the next step fails
	}
	if err := os.Mkdir(s.Config().RunDir, 0o700); err != nil {
		return err
	}
	return os.Mkdir(s.Config().DataDir, 0o700)
}

// Restore restores and recovers, and leaves the server shut down.
func (s *sideCopy) Restore(ctx context.Context, g *pgmgr.Gauge) (SideServer, recoveryResult, error) {
	cfg := s.Config()
	g.Follow(func() pgmgr.Headway {
		return pgmgr.Headway{Step: "method " + s.plan.method.Name, Bytes: disk.TreeBytes(s.options.Dir), Of: s.plan.Backup.Info.Size}
	})
	r, err := s.fillSide(ctx, s.production, s.plan, s.options.RestoreOptions, g)
	r.course.doubt = "" // the result has it
	return SideServer{
		DataDir: cfg.DataDir, SocketDir: cfg.RunDir, LogFile: cfg.LogFile(), BinDir: cfg.BinDir,
		Backup: s.plan.Backup.Label, Result: r.text, Gap: r.gap, Notes: strings.Join(r.course.notes(), "\n"),
	}, r, err
}

// resolved is the path without links, as far as it exists.
func resolved(path string) string {
	there := NearestExisting(filepath.Clean(path))
	return filepath.Join(disk.RealPath(there), strings.TrimPrefix(filepath.Clean(path), there))
}

func maySideRestore(c pgmgr.Config, o SideRestore) error {
	const longestSocketDir = 107 - len("/run/.s.PGSQL.65535")
	dir := resolved(o.Dir)
	switch {
	case !unquotedPath.MatchString(dir):
		return fmt.Errorf("%q has characters that would need quoting: use letters, digits, and _ . + - only", dir)
	case len(dir) > longestSocketDir:
		return fmt.Errorf("%s is too long for a Unix socket in it: use at most %d bytes", dir, longestSocketDir)
	case o.Port == c.Port:
		return fmt.Errorf("port %d is production's: choose another", o.Port)
	case strings.Contains(dir, pgmgr.RetainedInfix):
		return fmt.Errorf("%s is named like a retained data directory, and --finish deletes those: choose another name", dir)
	}
	places := append(pgmgr.TablespacesOf(c.DataDir), c.DataDir, c.Home(), c.DataPath("pg_wal"), c.ConfPath(""), c.RunDir,
		pgmgr.SpoolPath(c))
	for _, place := range places {
		if place = resolved(place); pgmgr.PathWithin(dir, place) || pgmgr.PathWithin(place, dir) {
			return fmt.Errorf("%s overlaps with production's %s: choose a separate directory", dir, place)
		}
	}
	if empty, err := disk.IsEmpty(dir); err != nil || !empty && !hasOnlyLogs(dir) {
		return errors.Join(fmt.Errorf("%s must be an empty directory, or absent", dir), err)
	}
	return nil
}

// sideMethod tells the method where to restore, or refuses a method that might write to production's directories.
func sideMethod(c pgmgr.Config, m pgmgr.Method, dir string) (pgmgr.Method, error) {
	if line, ok := AsBackRest(m); ok {
		line = line.with(`(pg|db)\d*-path|link-(all|map)|tablespace-map(-all)?|(lock|spool|log)-path|delta|force`,
			"--pg1-path="+dir+"/data", "--tablespace-map-all="+dir+"/tablespaces",
			"--reset-tablespace-map", "--reset-link-map", "--no-link-all", "--no-delta",
			"--lock-path="+dir+"/run", "--log-path="+dir+"/run")
		m.NoParams, m.KeepRecoveryConf = true, true
		m.RecoveryConf = nil // pgBackRest writes a restore_command that fits
		return line.into(m), nil
	}
	words := strings.FieldsFunc(m.Command+" "+strings.Join(m.Args, " "), func(r rune) bool { return strings.ContainsRune(" \t\n='\"", r) })
	switch {
	case m.NoParams:
		return m, fmt.Errorf(
			"method %s has no_params, so it can't be told where to restore, and would overwrite production's data directory", m.Name)
	case slices.ContainsFunc(words, func(w string) bool { return filepath.IsAbs(w) && pgmgr.PathWithin(resolved(w), c.Home()) }):
		return m, fmt.Errorf("the command of method %s names production's data directory", m.Name)
	case len(pgmgr.TablespacesOf(c.DataDir)) > 0:
		return m, fmt.Errorf(
			"the cluster has tablespaces, and method %s would restore them over production's: only pgBackRest can be told to "+
				"put them elsewhere", m.Name)
	}
	return m, nil
}

// fillSide runs the method and the recovery. production is asked for its configuration only.
func (m *Restorer) fillSide(
	ctx context.Context, production *Restorer, plan RestorePlan, o events.RestoreOptions, g *pgmgr.Gauge,
) (r recoveryResult, err error) {
	cfg := m.Config()
	// pgBackRest must not use production's spool, whether the method or restore_command calls it. A restore even empties
	// the spool.
	env := []string{
		"PGBACKREST_PG1_PATH=" + cfg.DataDir, "PGBACKREST_ARCHIVE_ASYNC=n", "PGBACKREST_SPOOL_PATH=" + cfg.RunDir + "/spool",
		"PGBACKREST_LOCK_PATH=" + cfg.RunDir, "PGBACKREST_LOG_PATH=" + cfg.RunDir, "PGDATA=" + cfg.DataDir,
	}
	left, err := m.FillByMethod(ctx, cfg, env...)
	if err = errors.Join(err, isolate(cfg)); err != nil {
		return r, err
	}
	settings, err := m.sideSettings(ctx, production)
	if err != nil {
		return r, err
	}
	const header = "# Written by `regent restore --into`. The backup's own files are in ../run/original.\n"
	err = errors.Join(disk.WritePrivate(cfg.ConfFile(), []byte(header+pgconf.Format(settings))),
		disk.WritePrivate(cfg.DataPath(pgmgr.HBAConf), []byte("local all all trust\n")), disk.WritePrivate(cfg.DataPath(pgmgr.IdentConf), nil))
	if err != nil {
		return r, err
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return r, err
	}
	defer endRetrying(cfg)
	command, err := m.retrying(ctx, cfg, pgmgr.RestoreCommand(production.Config(), version, left), env...)
	if err != nil {
		return r, err
	}
	plan.unfiltered, cfg.AfterRecovery = command, detachSubscriptions+", subconninfo = 'host=/dev/null'" // it may be restarted
	err = plan.own.of(m.KnownControl().SystemID).mustBeOwnWAL(func(name string) ([]byte, error) {
		path, _ := m.FetchWith(ctx, cfg, command, name) // the command retries, and notes a failure
		defer func() { _ = os.Remove(path) }()
		segment, err := disk.ReadIfThere(path)
		return segment, errors.Join(err, mustHaveRead(cfg))
	})
	if err != nil {
		return r, err
	}
	var filter pgdata.WALFilter
	command, stop, err := serveFilteredWAL(&filter, cfg, command)
	if err != nil {
		return r, fmt.Errorf("prepare the recovery: %w", err)
	}
	if c := plan.course; c != nil && c.timeline != 0 { // the other histories would only number the new timeline, which is never archived
		command = "case %f in " + pgdata.HistoryFile(c.timeline) + ") ;; *.history) exit 1 ;; esac; " + command
	}
	plan.live = plan.live || plan.own.of(m.KnownControl().SystemID).Timeline != 0
	recovery := map[string]string{"restore_command": command, "recovery_target_timeline": left["recovery_target_timeline"]}
	r, err = m.recoverBackup(ctx, cfg, plan, recovery, o, g, assignments(settings)...)
	if cut := filter.WhyCut(); cut != nil && (err != nil || o.By == "") {
		err = cut
	}
	if err != nil && strings.Contains(err.Error(), `directory "" does not exist`) {
		err = errors.New("the WAL creates a tablespace, and this minor release of PostgreSQL can't keep it inside the copy: " +
			"update PostgreSQL, or choose a target before that or a later backup")
	}
	return r, errors.Join(err, stop(), os.RemoveAll(cfg.DataPath("pg_wal/archive_status")),
		os.MkdirAll(cfg.DataPath("pg_wal/archive_status"), 0o700))
}

// assignments renders the copy's settings for RunAlone, whose command line would otherwise replace some with defaults.
func assignments(settings map[string]string) (all []string) {
	for name, value := range settings {
		all = append(all, name+"="+value)
	}
	return all
}

// isolate removes everything in the restored files that refers to production: configuration, slots and links. It
// refuses data that needs such a link.
func isolate(c pgmgr.Config) error {
	original := filepath.Join(c.RunDir, "original")
	err := os.MkdirAll(original, 0o700)
	for _, name := range []string{
		"postgresql.conf", "postgresql.base.conf", pgmgr.AutoConf, pgmgr.HBAConf, pgmgr.IdentConf, "postmaster.pid",
		pgmgr.PostmasterOpts, pgmgr.StandbySignal, "pg_replslot",
	} {
		if disk.Exists(c.DataPath(name)) {
			err = errors.Join(err, os.Rename(c.DataPath(name), filepath.Join(original, name)))
		}
	}
	if b, _ := os.ReadFile(c.DataPath("tablespace_map")); len(b) > 0 { // most backups have none
		err = errors.Join(err, errors.New("the backup's tablespace_map would lead the server to production's tablespaces"))
	}
	return errors.Join(err, os.MkdirAll(c.DataPath("pg_replslot"), 0o700),
		filepath.WalkDir(filepath.Dir(c.DataDir), func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.Type()&fs.ModeSymlink == 0 {
				return err
			}
			if to, err := filepath.EvalSymlinks(path); err == nil && pgmgr.PathWithin(to, filepath.Dir(c.DataDir)) {
				return nil
			}
			if err := os.Remove(path); err != nil {
				return err
			}
			switch name, _ := filepath.Rel(c.DataDir, path); {
			case name == "pg_wal":
				return os.MkdirAll(filepath.Join(path, "archive_status"), 0o700)
			case strings.HasPrefix(name, "pg_tblspc/") || !pgmgr.PathWithin(path, c.DataDir) && !pgmgr.PathWithin(path, original):
				return fmt.Errorf("%s was a link out of the directory, where the server would have changed production's files", path)
			}
			return nil
		}))
}

// sideSettings returns the whole configuration. Libraries are loaded as in production, because tables and WAL may need
// them. None can start a background worker, so no subscription or job scheduler runs.
func (m *Restorer) sideSettings(ctx context.Context, production *Restorer) (map[string]string, error) {
	cfg, real := m.Config(), production.Config()
	control, err := m.Control(ctx)
	if err != nil {
		return nil, err
	}
	atLeast := func(name string, values ...int) string {
		return strconv.Itoa(slices.Max(append(values, pgmgr.Atoi(real.Parameters[name]))))
	}
	settings := map[string]string{
		"listen_addresses": "", "port": strconv.Itoa(cfg.Port), "unix_socket_directories": cfg.RunDir, "unix_socket_permissions": "0700",
		"cluster_name": cfg.Scope + "-restored", "archive_mode": "off",
		"wal_level": "replica", "hot_standby": "off", "max_wal_senders": "0",
		"restrict_nonsystem_relation_kind": "foreign-table",
		"autovacuum":                       "off", "allow_in_place_tablespaces": "on",
		"shared_buffers": "128MB", "huge_pages": "off", "max_connections": "25",
		"dynamic_shared_memory_type": "mmap", // a killed copy leaves nothing in /dev/shm
		"min_wal_size":               strconv.Itoa(max(80, control.WALSegmentSize>>19)),
		"max_wal_size":               strconv.Itoa(max(1024, control.WALSegmentSize>>19)),
		// Replay needs room for the primary's prepared transactions and replication origins.
		"max_prepared_transactions": atLeast("max_prepared_transactions", control.MaxPreparedXacts),
		"max_replication_slots":     atLeast("max_replication_slots", 200),
		pgconf.MaxLocks:             atLeast(pgconf.MaxLocks, control.MaxLocksPerXact, 1024), // pg_dump locks every table
	}
	if cfg.DataVersion() >= 18 {
		settings["max_active_replication_origins"] = atLeast("max_active_replication_origins", 200)
	}
	maps.Copy(settings, pgmgr.NoWorkers()) // in the file, they also apply when the operator starts the copy
	for _, name := range []string{"shared_preload_libraries", "dynamic_library_path"} {
		value, err := production.SettingInFiles(ctx, real, name)
		if err != nil {
			value = real.Parameters[name]
		}
		if value != "" {
			settings[name] = value
		}
	}
	rejected, err := m.AskPostgres(ctx, cfg, settings)
	maps.DeleteFunc(settings, func(name, _ string) bool {
		// older minor releases lack them
		return rejected[name] != "" && (name == "allow_in_place_tablespaces" || name == "restrict_nonsystem_relation_kind")
	})
	return settings, err
}
