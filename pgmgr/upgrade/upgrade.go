package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/retained"
)

// draft returns a Manager for the data that an upgrade creates, in the generation's retained directory. It has its own
// run directory, so its locks do not conflict with operations on the running server. pg_upgrade's logs stay there.
func (m *Upgrader) draft(generation, binDir string) *pgmgr.Manager {
	cfg := m.Config().OfRole(pgmgr.RolePrimary)
	cfg.DataDir, cfg.BinDir, cfg.RunDir = cfg.RetainedDir(generation), binDir, filepath.Join(cfg.RunDir, "pg_upgrade")
	return pgmgr.Offline(cfg, m.Log)
}

func draftConf(c pgmgr.Config) string { return filepath.Join(c.RunDir, "postgresql.conf") }
func draftHBA(c pgmgr.Config) string  { return filepath.Join(c.RunDir, pgmgr.HBAConf) }

// Upgrade creates the next version's data from the stopped primary's, and leaves it in the generation's retained
// directory. A second call starts over. Until the new data has served clients, ScrapUpgrade makes the old data usable
// again, even after links were made.
func (m *Upgrader) Upgrade(ctx context.Context, generation string, o events.UpgradeOptions, g *pgmgr.Gauge) (retained.Made, error) {
	cfg, next := m.Config(), m.draft(generation, o.BinDir)
	g.SetStep("creating the new data directory")
	if _, err := m.beginDraft(ctx, generation, o); err != nil {
		return retained.Made{}, err
	}
	if err := m.shutDownCleanly(ctx); err != nil {
		return retained.Made{}, err
	}
	subscriptions, err := m.saveSubscriptions(ctx, next)
	if err != nil {
		return retained.Made{}, fmt.Errorf("read the state of the subscriptions: %w", err)
	}
	said, total := &pgmgr.LiveOutput{}, retained.DataBytes(cfg)
	g.Follow(func() pgmgr.Headway {
		step, _, _ := strings.Cut(strings.TrimSpace(pgproc.LastLines(said.String(), 1)), "  ")
		if strings.Contains(step, "user relation files") || strings.HasPrefix(step, "/") {
			return pgmgr.Headway{Step: "pg_upgrade: tables' files (" + o.Transfer + ")", Bytes: retained.DataBytes(next.Config()), Of: total}
		}
		return pgmgr.Headway{Step: "pg_upgrade: " + cmp.Or(strings.Trim(step, "-"), "working")}
	})
	if err := m.pgUpgrade(ctx, next, o, pgmgr.Tool{Log: said}); err != nil {
		return retained.Made{}, err
	}
	if err := m.restoreSubscriptions(ctx, next, subscriptions); err != nil {
		return retained.Made{}, fmt.Errorf("restore the state of the subscriptions: %w", err)
	}
	if err := carryFiles(cfg, next.Config()); err != nil {
		return retained.Made{}, fmt.Errorf("copy the configuration: %w", err)
	}
	return retained.Describe(ctx, next, generation)
}

// ScrapUpgrade stops and deletes what Upgrade or CheckNewVersion left of a generation that has never served clients.
func (m *Upgrader) ScrapUpgrade(ctx context.Context, generation string) error {
	const op = "remove an unused upgrade"
	cfg, next := m.Config(), m.draft(generation, "")
	if generation == "" { // that retained directory would be the original data
		return pgmgr.Refused(op, errors.New("no generation is named"))
	}
	if err := os.MkdirAll(next.Config().RunDir, 0o700); err != nil {
		return pgmgr.Unavailable(op, err)
	}
	if err := next.EndLeftovers(ctx); err != nil {
		return err
	}
	if err := m.Retained.EndMoves(); err != nil {
		return pgmgr.OrUnavailable(op, err)
	}
	err := m.removeDraft(cfg, next.Config(), generation)
	if err == nil && !disk.Exists(cfg.DataPath(pgmgr.LiveControl)) && disk.Exists(cfg.DataPath(pgmgr.DisabledControl)) {
		err = m.Retained.Files.Rename(cfg.DataPath(pgmgr.DisabledControl), cfg.DataPath(pgmgr.LiveControl))
	}
	return pgmgr.Unavailable(op, err)
}

// removeDraft deletes the draft, including directories that initdb and pg_upgrade created before they could link to
// them. Both tools refuse to start over while those exist.
func (m *Upgrader) removeDraft(cfg, draft pgmgr.Config, generation string) error {
	for _, o := range retained.ExternalDirs(cfg) {
		if major := draft.DataVersion(); o.Prefix != "" && major > cfg.DataVersion() {
			for _, dir := range (retained.ExternalDir{Place: o.Place, Prefix: retained.TablespacePrefix(major)}).Entries() {
				_ = os.Remove(dir) // one with files is linked, or is another cluster's
			}
		}
	}
	err := m.Retained.Files.RemoveRetained(draft, true)
	for _, o := range retained.ExternalDirs(cfg) {
		if err == nil && o.Prefix == "" {
			err = m.Retained.Files.Remove(o.Place + pgmgr.RetainedSuffix(generation))
		}
	}
	return err
}

// beginDraft creates an empty cluster of the new version. Its configuration is the old one, except for settings with
// outside effects. rejected lists the parameters that the new version does not accept.
func (m *Upgrader) beginDraft(ctx context.Context, generation string, o events.UpgradeOptions) (rejected map[string]string, err error) {
	cfg, next := m.Config(), m.draft(generation, o.BinDir)
	if err := m.ScrapUpgrade(ctx, generation); err != nil {
		return nil, err
	}
	if err := errors.Join(os.RemoveAll(next.Config().RunDir), os.Mkdir(next.Config().RunDir, 0o700)); err != nil {
		return nil, err
	}
	// pg_upgrade syncs it in the end.
	args := append([]string{"--pgdata=" + next.Config().DataDir, "--username=" + cfg.Superuser.Username, "--auth=reject", "--no-sync"},
		o.InitDB...)
	for _, out := range retained.ExternalDirs(cfg) {
		if out.Prefix == "" {
			args = append(args, "--waldir="+out.Place+pgmgr.RetainedSuffix(generation))
		}
	}
	if _, err := next.RunTool(ctx, pgmgr.Tool{Name: "initdb", Args: args, Commands: true}); err != nil {
		return nil, err
	}
	version, err := next.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	params, _ := next.Config().ServerParameters(version)
	if rejected, err = next.AskPostgres(ctx, next.Config(), params); err != nil {
		return nil, err
	}
	maps.DeleteFunc(params, func(name, _ string) bool { return rejected[name] != "" })
	conf := "include " + pgconf.Quote(cfg.IncludedConf()) + "\n" + pgconf.Format(params) +
		"include_if_exists " + pgconf.Quote(cfg.DataPath(pgmgr.AutoConf)) + "\n" +
		pgconf.Format(map[string]string{
			"data_directory": next.Config().DataDir, "hba_file": draftHBA(next.Config()), "ident_file": next.Config().DataPath(pgmgr.IdentConf),
			"external_pid_file": filepath.Join(next.Config().RunDir, "pid"), "archive_mode": "off", pgmgr.GUCSyncNames: "", "ssl": "off",
			"logging_collector": "off", "log_destination": "stderr", "shared_buffers": "128MB", "huge_pages": "off",
			"lc_messages": "C", "statement_timeout": "0", "default_transaction_read_only": "off",
		})
	// Trust is safe: pg_upgrade's servers listen only on a socket that only this user may open.
	return rejected, errors.Join(disk.WritePrivate(draftConf(next.Config()), []byte(conf)),
		disk.WritePrivate(draftHBA(next.Config()), []byte("local all all trust\n")))
}

// shutDownCleanly runs crash recovery on a primary that was killed. An interruption kills pg_upgrade's own server too.
func (m *Upgrader) shutDownCleanly(ctx context.Context) error {
	const op = "prepare the old data"
	cfg := m.Config()
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	control, err := m.Control(ctx)
	switch {
	case err != nil:
		return err
	case control.WasStandby() || m.IsStandbyDir():
		return pgmgr.Refused(op, errors.New("this member is no longer the primary"))
	}
	if err := formerprimary.Unmark(cfg.DataDir); err != nil {
		return pgmgr.Unavailable(op, err)
	}
	if control.Clean() && pgmgr.PIDFile(cfg.DataDir) == 0 {
		return nil
	}
	if err := m.ClearStalePID(); err != nil {
		return err
	}
	_, err = m.RunTool(ctx, pgmgr.Tool{
		Name: "postgres", Args: []string{"--single", "-D", cfg.DataDir, "--config-file=" + cfg.ConfFile(), "template1"}, Writes: true,
	})
	return err
}

// jobsOf limits the default, because each job takes a connection.
func jobsOf(o events.UpgradeOptions) int { return cmp.Or(o.Jobs, min(runtime.NumCPU(), 16)) }

// pgUpgrade runs pg_upgrade, with the additional settings in t.
func (m *Upgrader) pgUpgrade(ctx context.Context, next *pgmgr.Manager, o events.UpgradeOptions, t pgmgr.Tool) error {
	cfg := m.Config()
	o.Jobs = jobsOf(o)
	t.Name, t.Commands = "pg_upgrade", true
	t.Args = append(t.Args, "--old-bindir="+cfg.BinariesDir(), "--new-bindir="+o.BinDir, "--old-datadir="+cfg.DataDir,
		"--new-datadir="+next.Config().DataDir, "--username="+cfg.Superuser.Username, "--socketdir="+cfg.RunDir, "--jobs="+strconv.Itoa(o.Jobs),
		"--old-options=-c config_file='"+cfg.ConfFile()+"' -c hba_file='"+draftHBA(next.Config())+"'",
		"--new-options=-c config_file='"+draftConf(next.Config())+"'")
	if o.Transfer != events.TransferCopy {
		t.Args = append(t.Args, "--"+o.Transfer)
	}
	out, err := next.RunTool(ctx, t)
	left := next.EndLeftovers(context.WithoutCancel(ctx))
	// The script would delete the path that the new data is going to have.
	left = errors.Join(left, os.RemoveAll(filepath.Join(next.Config().RunDir, "delete_old_cluster.sh")))
	if err == nil || ctx.Err() != nil || out == "" {
		return errors.Join(err, left)
	}
	return upgradeFailure(next.Config(), out)
}

var (
	passedStep  = regexp.MustCompile(`(?s)^.*\sok\n`)
	namedReport = regexp.MustCompile(`[^\s"]+\.(txt|log)`)
)

// upgradeFailure builds an error from pg_upgrade's output after its last successful step, and the end of the report
// file that it names. It copies the logs out of the draft.
func upgradeFailure(c pgmgr.Config, out string) error {
	const logs = "pg_upgrade_output.d"
	text := strings.ReplaceAll(passedStep.ReplaceAllString(out, ""), "Failure, exiting", "")
	if os.CopyFS(filepath.Join(c.RunDir, logs), os.DirFS(c.DataPath(logs))) == nil {
		text = strings.ReplaceAll(text, c.DataPath(logs), filepath.Join(c.RunDir, logs))
	}
	if file := namedReport.FindString(text); file != "" {
		if !filepath.IsAbs(file) {
			file = filepath.Join(c.RunDir, file)
		}
		if b, err := os.ReadFile(file); err == nil {
			text += " (" + pgproc.Complaint(string(b)) + ")"
		}
	}
	return fmt.Errorf("pg_upgrade: %.2000s", strings.Join(strings.Fields(text), " "))
}

// serversOwn matches the entries of a data directory that are PostgreSQL's and not the operator's.
var serversOwn = regexp.MustCompile(`^(PG_VERSION|base|global|log|pg_[a-z_]+|pg_upgrade_output\.d|postmaster\..*|backup_.*|tablespace_map.*|.*\.signal|current_logfiles|\..*|lost\+found)$`)

// carryFiles copies the operator's files to the new data directory: configuration, certificates and the like.
func carryFiles(c, to pgmgr.Config) error {
	return filepath.WalkDir(c.Home(), func(path string, e os.DirEntry, err error) error {
		name, inside := strings.CutPrefix(path, c.Home()+"/")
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
			return os.MkdirAll(to.DataPath(name), 0o700)
		case e.Type().IsRegular():
			return disk.ReplaceFile(path, to.DataPath(name))
		case e.Type()&os.ModeSymlink != 0:
			target, err := os.Readlink(path)
			return errors.Join(err, os.RemoveAll(to.DataPath(name)), os.Symlink(target, to.DataPath(name)))
		}
		return nil
	})
}

// Analyze runs ANALYZE in stages, to rebuild the statistics that an upgrade does not carry over.
func (m *Upgrader) Analyze(ctx context.Context, g *pgmgr.Gauge) error {
	const stages = 3
	cfg := m.Config()
	databases, err := m.AskIn(ctx, cfg.AgentDatabase(), openDatabases)
	if err != nil {
		return err
	}
	here := pgmgr.LocalTarget(cfg, pgmgr.AppOperation)
	login, err := m.ToolLogin(ctx, "analyze", events.Upstream{Host: here.Host, Port: here.Port}, cfg.Superuser)
	if err != nil {
		return err
	}
	defer login.Forget()
	passes, total := [][]string{{"--analyze-in-stages"}}, stages*len(databases)
	if cfg.DataVersion() >= 18 {
		// Most statistics were carried over. The second pass fills the counters that autovacuum uses, which were not.
		passes = [][]string{{"--analyze-in-stages", "--missing-stats-only"}, {"--analyze-only"}}
		total += len(databases)
	}
	said := &pgmgr.LiveOutput{}
	g.Follow(func() pgmgr.Headway {
		done := strings.Count(said.String(), "Generating ") + strings.Count(said.String(), "vacuuming database")
		return pgmgr.Headway{Step: fmt.Sprintf("statistics: pass %d of %d", max(1, done), total)}
	})
	env := append(login.Env, "PGOPTIONS=-c synchronous_commit=local -c statement_timeout=0 -c lock_timeout=0")
	for _, pass := range passes {
		args := append(pass, "--all", "--no-password", "--maintenance-db="+login.Conninfo, "--jobs="+strconv.Itoa(min(runtime.NumCPU(), 4)))
		if _, err := m.RunTool(ctx, pgmgr.Tool{Name: "vacuumdb", Args: args, Env: env, Log: said}); err != nil {
			return err
		}
	}
	g.SetStep("statistics: partitioned tables")
	for _, database := range databases {
		if err := m.analyzePartitioned(ctx, database); err != nil {
			return err
		}
	}
	return nil
}

// analyzePartitioned runs ANALYZE on the partitioned tables that have no statistics. Autovacuum never does, nor does vacuumdb before
// PostgreSQL 19. It goes on after an error, which may come from the server of a foreign partition.
func (m *Upgrader) analyzePartitioned(ctx context.Context, database string) error {
	return m.WithDatabase(ctx, "analyze partitioned tables", database, func(conn *pgconn.PgConn) error {
		tables, err := pgmgr.QueryColumn(ctx, conn, `SELECT c.oid::regclass FROM pg_class c WHERE relkind = 'p' AND NOT relispartition
			AND relpersistence <> 't' AND NOT EXISTS (SELECT FROM pg_statistic WHERE starelid = c.oid)`)
		for _, table := range tables {
			if _, err := conn.Exec(ctx, "SET synchronous_commit = local; ANALYZE "+table).ReadAll(); err != nil && conn.IsClosed() {
				return err
			} else if err != nil {
				m.Log.Warn("cannot analyze a partitioned table; run ANALYZE on it", "database", database, "table", table, "err", err)
			}
		}
		return err
	})
}
