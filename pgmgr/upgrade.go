package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Made describes new data that is shut down and has not served clients yet.
type Made struct {
	System   events.SystemID
	Timeline events.Timeline
	Bytes    int64
	// Result is for the operator; it may be empty.
	Result string
	// Gap explains why a restore to the end of the archive is missing WAL. It is empty if there is no sign of that.
	Gap string
}

// DataMajor is the major version of the data directory, 0 if it holds none.
func (c Config) DataMajor() int { return c.dataVersion() }

// ProgramsMajor returns the major version of the binaries.
func (c Config) ProgramsMajor(ctx context.Context) (int, error) {
	c.RunDir = "/"
	version, err := offline(c, slog.New(slog.DiscardHandler)).ServerVersion(ctx)
	return version / 10000, err
}

// draft returns a Manager for the data that an upgrade creates, in the generation's retained directory. It has its own
// run directory, so its locks do not conflict with operations on the running server. pg_upgrade's logs stay there.
func (m *Manager) draft(generation, binDir string) *Manager {
	cfg := m.config().of(RolePrimary)
	cfg.DataDir, cfg.BinDir, cfg.RunDir = cfg.retainedDir(generation), binDir, filepath.Join(cfg.RunDir, "pg_upgrade")
	return offline(cfg, m.log)
}

func (c Config) draftConf() string { return filepath.Join(c.RunDir, "postgresql.conf") }
func (c Config) draftHBA() string  { return filepath.Join(c.RunDir, hbaConf) }

// Upgrade creates the next version's data from the stopped primary's, and leaves it in the generation's retained
// directory. A second call starts over. Until the new data has served clients, ScrapUpgrade makes the old data usable
// again, even after links were made.
func (m *Manager) Upgrade(ctx context.Context, generation string, o events.UpgradeOptions, g *Gauge) (Made, error) {
	cfg, next := m.config(), m.draft(generation, o.BinDir)
	g.setStep("creating the new data directory")
	if _, err := m.beginDraft(ctx, generation, o); err != nil {
		return Made{}, err
	}
	if err := m.shutDownCleanly(ctx); err != nil {
		return Made{}, err
	}
	subscriptions, err := m.saveSubscriptions(ctx, next)
	if err != nil {
		return Made{}, fmt.Errorf("read the state of the subscriptions: %w", err)
	}
	said, total := &liveOutput{}, cfg.DataBytes()
	g.follow(func() Headway {
		step, _, _ := strings.Cut(strings.TrimSpace(lastLines(said.String(), 1)), "  ")
		if strings.Contains(step, "user relation files") || strings.HasPrefix(step, "/") {
			return Headway{Step: "pg_upgrade: tables' files (" + o.Transfer + ")", Bytes: next.config().DataBytes(), Of: total}
		}
		return Headway{Step: "pg_upgrade: " + cmp.Or(strings.Trim(step, "-"), "working")}
	})
	if err := m.pgUpgrade(ctx, next, o, tool{log: said}); err != nil {
		return Made{}, err
	}
	if err := m.restoreSubscriptions(ctx, next, subscriptions); err != nil {
		return Made{}, fmt.Errorf("restore the state of the subscriptions: %w", err)
	}
	if err := cfg.carryFiles(next.config()); err != nil {
		return Made{}, fmt.Errorf("copy the configuration: %w", err)
	}
	return next.made(ctx, generation)
}

// made writes the generation into the data directory, and describes the data.
func (m *Manager) made(ctx context.Context, generation string) (Made, error) {
	cfg := m.config()
	control, err := m.readControl(ctx)
	if err == nil {
		err = writePrivate(cfg.dataPath(stampName), []byte(generation))
	}
	return Made{System: control.SystemID, Timeline: control.Timeline(), Bytes: cfg.DataBytes()}, err
}

// ScrapUpgrade stops and deletes what Upgrade or CheckUpgrade left of a generation that has never served clients.
func (m *Manager) ScrapUpgrade(ctx context.Context, generation string) error {
	const op = "remove an unused upgrade"
	cfg, next := m.config(), m.draft(generation, "")
	if generation == "" { // that retained directory would be the original data
		return asRefused(op, errors.New("no generation is named"))
	}
	if err := os.MkdirAll(next.config().RunDir, 0o700); err != nil {
		return asUnavailable(op, err)
	}
	if err := next.endLeftovers(ctx); err != nil {
		return err
	}
	if err := m.endMoves(); err != nil {
		return orUnavailable(op, err)
	}
	err := m.removeDraft(cfg, next.config(), generation)
	if err == nil && !exists(cfg.dataPath(liveControl)) && exists(cfg.dataPath(disabledControl)) {
		err = m.files.rename(cfg.dataPath(disabledControl), cfg.dataPath(liveControl))
	}
	return asUnavailable(op, err)
}

// removeDraft deletes the draft, including directories that initdb and pg_upgrade created before they could link to
// them. Both tools refuse to start over while those exist.
func (m *Manager) removeDraft(cfg, draft Config, generation string) error {
	for _, o := range cfg.externalDirs() {
		if major := draft.dataVersion(); o.prefix != "" && major > cfg.dataVersion() {
			for _, dir := range (externalDir{place: o.place, prefix: tablespacePrefix(major)}).entries() {
				_ = os.Remove(dir) // one with files is linked, or is another cluster's
			}
		}
	}
	err := m.files.removeRetained(draft, true)
	for _, o := range cfg.externalDirs() {
		if err == nil && o.prefix == "" {
			err = m.files.remove(o.place + retainedSuffix(generation))
		}
	}
	return err
}

// beginDraft creates an empty cluster of the new version. Its configuration is the old one, except for settings with
// outside effects. rejected lists the parameters that the new version does not accept.
func (m *Manager) beginDraft(ctx context.Context, generation string, o events.UpgradeOptions) (rejected map[string]string, err error) {
	cfg, next := m.config(), m.draft(generation, o.BinDir)
	if err := m.ScrapUpgrade(ctx, generation); err != nil {
		return nil, err
	}
	if err := errors.Join(os.RemoveAll(next.config().RunDir), os.Mkdir(next.config().RunDir, 0o700)); err != nil {
		return nil, err
	}
	// pg_upgrade syncs it in the end.
	args := append([]string{"--pgdata=" + next.config().DataDir, "--username=" + cfg.Superuser.Username, "--auth=reject", "--no-sync"},
		o.InitDB...)
	for _, out := range cfg.externalDirs() {
		if out.prefix == "" {
			args = append(args, "--waldir="+out.place+retainedSuffix(generation))
		}
	}
	if _, err := next.run(ctx, tool{name: "initdb", args: args, commands: true}); err != nil {
		return nil, err
	}
	version, err := next.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	params, _ := next.config().serverParameters(version)
	if rejected, err = next.askPostgres(ctx, next.config(), params); err != nil {
		return nil, err
	}
	maps.DeleteFunc(params, func(name, _ string) bool { return rejected[name] != "" })
	base := cmp.Or(cfg.CustomConf, cfg.baseConf())
	if !filepath.IsAbs(base) {
		base = cfg.confPath(base)
	}
	conf := "include " + pgconf.Quote(base) + "\n" + pgconf.Format(params) +
		"include_if_exists " + pgconf.Quote(cfg.dataPath(autoConf)) + "\n" +
		pgconf.Format(map[string]string{
			"data_directory": next.config().DataDir, "hba_file": next.config().draftHBA(), "ident_file": next.config().dataPath(identConf),
			"external_pid_file": filepath.Join(next.config().RunDir, "pid"), "archive_mode": "off", gucSyncNames: "", "ssl": "off",
			"logging_collector": "off", "log_destination": "stderr", "shared_buffers": "128MB", "huge_pages": "off",
			"lc_messages": "C", "statement_timeout": "0", "default_transaction_read_only": "off",
		})
	// Trust is safe: pg_upgrade's servers listen only on a socket that only this user may open.
	return rejected, errors.Join(writePrivate(next.config().draftConf(), []byte(conf)),
		writePrivate(next.config().draftHBA(), []byte("local all all trust\n")))
}

// shutDownCleanly runs crash recovery on a primary that was killed. An interruption kills pg_upgrade's own server too.
func (m *Manager) shutDownCleanly(ctx context.Context) error {
	const op = "prepare the old data"
	cfg := m.config()
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	control, err := m.Control(ctx)
	switch {
	case err != nil:
		return err
	case control.WasStandby() || m.isStandbyDir():
		return asRefused(op, errors.New("this member is no longer the primary"))
	case control.Clean() && pidFile(cfg.DataDir) == 0:
		return nil
	}
	if err := m.clearStalePID(); err != nil {
		return err
	}
	_, err = m.run(ctx, tool{
		name: "postgres", args: []string{"--single", "-D", cfg.DataDir, "--config-file=" + cfg.confFile(), "template1"}, writes: true,
	})
	return err
}

// pgUpgrade runs pg_upgrade, with the additional settings in t.
func (m *Manager) pgUpgrade(ctx context.Context, next *Manager, o events.UpgradeOptions, t tool) error {
	cfg := m.config()
	if o.Jobs == 0 {
		o.Jobs = min(runtime.NumCPU(), 16) // each takes a connection
	}
	t.name, t.commands = "pg_upgrade", true
	t.args = append(t.args, "--old-bindir="+cfg.binariesDir(), "--new-bindir="+o.BinDir, "--old-datadir="+cfg.DataDir,
		"--new-datadir="+next.config().DataDir, "--username="+cfg.Superuser.Username, "--socketdir="+cfg.RunDir, "--jobs="+strconv.Itoa(o.Jobs),
		"--old-options=-c config_file='"+cfg.confFile()+"' -c hba_file='"+next.config().draftHBA()+"'",
		"--new-options=-c config_file='"+next.config().draftConf()+"'")
	if o.Transfer != events.TransferCopy {
		t.args = append(t.args, "--"+o.Transfer)
	}
	out, err := next.run(ctx, t)
	left := next.endLeftovers(context.WithoutCancel(ctx))
	// The script would delete the path that the new data is going to have.
	left = errors.Join(left, os.RemoveAll(filepath.Join(next.config().RunDir, "delete_old_cluster.sh")))
	if err == nil || ctx.Err() != nil || out == "" {
		return errors.Join(err, left)
	}
	return next.config().upgradeFailure(out)
}

var (
	passedStep  = regexp.MustCompile(`(?s)^.*\sok\n`)
	namedReport = regexp.MustCompile(`[^\s"]+\.(txt|log)`)
)

// upgradeFailure builds an error from pg_upgrade's output after its last successful step, and the end of the report
// file that it names. It copies the logs out of the draft.
func (c Config) upgradeFailure(out string) error {
	const logs = "pg_upgrade_output.d"
	text := strings.ReplaceAll(passedStep.ReplaceAllString(out, ""), "Failure, exiting", "")
	if os.CopyFS(filepath.Join(c.RunDir, logs), os.DirFS(c.dataPath(logs))) == nil {
		text = strings.ReplaceAll(text, c.dataPath(logs), filepath.Join(c.RunDir, logs))
	}
	if file := namedReport.FindString(text); file != "" {
		if !filepath.IsAbs(file) {
			file = filepath.Join(c.RunDir, file)
		}
		if b, err := os.ReadFile(file); err == nil {
			text += " (" + complaint(string(b)) + ")"
		}
	}
	return fmt.Errorf("pg_upgrade: %.2000s", strings.Join(strings.Fields(text), " "))
}

func (c Config) binariesDir() string {
	return cmp.Or(c.BinDir, filepath.Dir(realPath(c.binaryPath("postgres"))))
}

// serversOwn matches the entries of a data directory that are PostgreSQL's and not the operator's.
var serversOwn = regexp.MustCompile(`^(PG_VERSION|base|global|log|pg_[a-z_]+|pg_upgrade_output\.d|postmaster\..*|backup_.*|tablespace_map.*|.*\.signal|current_logfiles|\..*|lost\+found)$`)

// carryFiles copies the operator's files to the new data directory: configuration, certificates and the like.
func (c Config) carryFiles(to Config) error {
	return filepath.WalkDir(c.home(), func(path string, e os.DirEntry, err error) error {
		name, inside := strings.CutPrefix(path, c.home()+"/")
		switch {
		case inside && errors.Is(err, os.ErrNotExist): // a check copies while the server runs
			return nil
		case err != nil || !inside:
			return err
		case serversOwn.MatchString(name) && e.IsDir():
			return filepath.SkipDir
		case serversOwn.MatchString(name):
			return nil
		case e.IsDir():
			return os.MkdirAll(to.dataPath(name), 0o700)
		case e.Type().IsRegular():
			return replaceFile(path, to.dataPath(name))
		case e.Type()&os.ModeSymlink != 0:
			target, err := os.Readlink(path)
			return errors.Join(err, os.RemoveAll(to.dataPath(name)), os.Symlink(target, to.dataPath(name)))
		}
		return nil
	})
}

// Analyze runs ANALYZE in stages, to rebuild the statistics that an upgrade does not carry over.
func (m *Manager) Analyze(ctx context.Context, g *Gauge) error {
	const stages = 3
	cfg := m.config()
	databases, err := m.askIn(ctx, cfg.database(), openDatabases)
	if err != nil {
		return err
	}
	here := cfg.local(appVerb)
	login, err := m.toolLogin(ctx, "analyze", events.Upstream{Host: here.host, Port: here.port}, cfg.Superuser)
	if err != nil {
		return err
	}
	defer login.forget()
	passes, total := [][]string{{"--analyze-in-stages"}}, stages*len(databases)
	if cfg.dataVersion() >= 18 {
		// Most statistics were carried over. The second pass fills the counters that autovacuum uses, which were not.
		passes = [][]string{{"--analyze-in-stages", "--missing-stats-only"}, {"--analyze-only"}}
		total += len(databases)
	}
	said := &liveOutput{}
	g.follow(func() Headway {
		done := strings.Count(said.String(), "Generating ") + strings.Count(said.String(), "vacuuming database")
		return Headway{Step: fmt.Sprintf("statistics: pass %d of %d", max(1, done), total)}
	})
	env := append(login.env, "PGOPTIONS=-c synchronous_commit=local -c statement_timeout=0 -c lock_timeout=0")
	for _, pass := range passes {
		args := append(pass, "--all", "--no-password", "--maintenance-db="+login.conninfo, "--jobs="+strconv.Itoa(min(runtime.NumCPU(), 4)))
		if _, err := m.run(ctx, tool{name: "vacuumdb", args: args, env: env, log: said}); err != nil {
			return err
		}
	}
	g.setStep("statistics: partitioned tables")
	for _, database := range databases {
		if err := m.analyzePartitioned(ctx, database); err != nil {
			return err
		}
	}
	return nil
}

// analyzePartitioned runs ANALYZE on the partitioned tables that have no statistics. Autovacuum never does, nor does vacuumdb before
// PostgreSQL 19. It goes on after an error, which may come from the server of a foreign partition.
func (m *Manager) analyzePartitioned(ctx context.Context, database string) error {
	return m.withDatabase(ctx, "analyze partitioned tables", database, func(conn *pgconn.PgConn) error {
		tables, err := column(ctx, conn, `SELECT c.oid::regclass FROM pg_class c WHERE relkind = 'p' AND NOT relispartition
			AND relpersistence <> 't' AND NOT EXISTS (SELECT FROM pg_statistic WHERE starelid = c.oid)`)
		for _, table := range tables {
			if _, err := conn.Exec(ctx, "SET synchronous_commit = local; ANALYZE "+table).ReadAll(); err != nil && conn.IsClosed() {
				return err
			} else if err != nil {
				m.log.Warn("cannot analyze a partitioned table; run ANALYZE on it", "database", database, "table", table, "err", err)
			}
		}
		return err
	})
}
