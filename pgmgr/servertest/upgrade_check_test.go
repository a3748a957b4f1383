package servertest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// upgradable is a running member of PostgreSQL 15, with its configuration apart from the data if asked.
func upgradable(t *testing.T, apart bool) *node {
	t.Helper()
	n := nodeOn(t, "a", pgtest.EmptyDataDir(t), func(c *pgmgr.Config) {
		c.BinDir, c.PgHBA = pgtest.BinDirOf(t, 15), []string{"local all all trust"}
		if apart {
			c.ConfigDir = pgtest.EmptyDataDir(t)
		}
	})
	n.tool("initdb", "-D", n.Config().DataDir, "-U", "postgres", "--no-sync", "--locale=C", "--encoding=UTF8", "--wal-segsize=1")
	n.param("wal_level", "logical")
	return n.startPrimary()
}

func (n *node) checkUpgradeTo(major int, primary bool) events.Findings {
	n.t.Helper()
	// An archive_command that is not pgBackRest's needs the hold.
	f := n.CheckUpgrade(n.ctx(), "new", events.UpgradeOptions{BinDir: pgtest.BinDirOf(n.t, major), DropSlots: true, Held: true}, primary)
	n.must("scrap", n.ScrapUpgrade(n.ctx(), "new"))
	return f
}

func (n *node) appendTo(path, text string) (undo func()) {
	n.t.Helper()
	old, _ := os.ReadFile(path) // it may be new
	n.must("append", os.WriteFile(path, append(old, text+"\n"...), 0o600))
	return func() { n.must("take back", os.WriteFile(path, old, 0o600)) }
}

func TestTheCheckOfAnUpgradeStartsTheNewVersionWithTheRealConfiguration(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := upgradable(t, true)
	cfg := n.Config()
	n.sql("ALTER SYSTEM SET archive_mode = on")
	n.sql("ALTER SYSTEM SET archive_command = 'touch " + cfg.RunDir + "/archived'")
	n.param("max_locks_per_transaction", "100")
	f := n.checkUpgradeTo(19, true)
	wantFinding(t, f.Notes, "max_locks_per_transaction is set to 100",
		"set it to 200")
	if len(f.Problems) > 0 || disk.Exists(cfg.RunDir+"/archived") {
		t.Fatalf("a sound member: %+v; archived: %t", f, disk.Exists(cfg.RunDir+"/archived"))
	}

	n.with(func(c *pgmgr.Config) {
		c.PgHBA = append(c.PgHBA, `host all all 127.0.0.1/32 radius radiusservers=127.0.0.1 radiussecrets=x`)
	})
	wantFinding(t, n.checkUpgradeTo(19, false).Problems, "19 doesn't start",
		`invalid authentication method "radius"`, cfg.ConfPath(pgmgr.HBAConf))
	n.with(func(c *pgmgr.Config) { c.PgHBA = cfg.PgHBA })

	// One check finds all that doesn't keep the server from starting.
	n.appendTo(cfg.ConfPath(pgmgr.IdentConf), "half a")
	n.appendTo(cfg.BaseConf(), "session_preload_libraries = 'auto_explain, old_snapshot'\narchive_library = 'no_archiver'")
	n.sql("CREATE DATABASE other")
	_, err := n.AskIn(n.ctx(), "other", "CREATE FUNCTION sync(text) RETURNS void LANGUAGE c AS '$libdir/adminpack', 'pg_file_sync'")
	n.must("create a function", err)
	n.sql(`CREATE FUNCTION renamed() RETURNS void LANGUAGE c AS '$libdir/cube', 'cube_in'; UPDATE pg_proc SET prosrc = 'cube_gone' WHERE proname = 'renamed';
		CREATE ROLE app; ALTER ROLE app SET local_preload_libraries = 'no_plugin';
		ALTER ROLE app SET session_preload_libraries = '$libdir/old_snapshot'`)
	n.sql("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
	n.sql("SELECT pg_create_logical_replication_slot('bound', setting || '/test_decoding') FROM pg_config WHERE name = 'PKGLIBDIR'")
	f = n.checkUpgradeTo(19, false)
	wantFinding(t, f.Problems, cfg.ConfPath(pgmgr.IdentConf), "missing entry")
	wantFinding(t, f.Problems, "session_preload_libraries needs the library old_snapshot")
	wantFinding(t, f.Problems, "archive_library needs the library no_archiver")
	wantFinding(t, f.Problems, "function sync in database other", "adminpack")
	wantFinding(t, f.Problems, "function renamed", `could not find function "cube_gone"`)
	wantFinding(t, f.Problems, "session_preload_libraries of a role", "$libdir/old_snapshot")
	wantFinding(t, f.Notes, "local_preload_libraries of a role", "plugins/no_plugin", "neither version")
	wantFinding(t, f.Problems, "the logical slot bound needs the library")
	if left, _ := filepath.Glob(cfg.ConfPath(".*trial*")); len(f.Problems) != 7 || len(left) > 0 {
		t.Errorf("the check has found %q, and left %v", f.Problems, left)
	}
}

func TestTheCheckOfAnUpgradeReadsEveryFile(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := upgradable(t, false)
	cfg := n.Config()
	n.must("make directories", errors.Join(os.Mkdir(cfg.DataPath("conf.d"), 0o700), os.Mkdir(cfg.DataPath("pg_ssl"), 0o700)))
	out, err := exec.CommandContext(n.ctx(), pgtest.Tool(t, "openssl", "/usr/bin/openssl"), "req", "-x509", "-nodes", "-subj", "/CN=a",
		"-newkey", "rsa:2048", "-keyout", cfg.DataPath("server.key"), "-out", cfg.DataPath("server.crt")).CombinedOutput()
	n.must(string(out), errors.Join(err, disk.CopyFile(cfg.DataPath("server.crt"), cfg.DataPath("pg_ssl/ca.crt"))))
	n.appendTo(cfg.BaseConf(), "include_dir 'conf.d'\nssl = on")
	n.appendTo(cfg.DataPath("admins"), "postgres")
	n.with(func(c *pgmgr.Config) { c.PgHBA = append(c.PgHBA, "hostssl all @admins 127.0.0.1/32 cert") })
	if f := n.checkUpgradeTo(17, true); len(f.Problems) > 0 {
		t.Fatalf("a sound member: %q", f.Problems)
	}
	for _, c := range []struct{ file, line, says string }{
		{"conf.d/old.conf", "vacuum_defer_cleanup_age = 1", cfg.DataPath("conf.d/old.conf")},
		{pgmgr.AutoConf, "old_snapshot_threshold = 10", `unrecognized configuration parameter "old_snapshot_threshold"`},
		{pgmgr.AutoConf, "shared_preload_libraries = 'adminpack'", `could not access file "adminpack"`},
		{pgmgr.AutoConf, "ssl_key_file = 'gone.key'", "gone.key"},
		{pgmgr.AutoConf, "ssl_ca_file = '" + cfg.DataPath("pg_ssl/ca.crt") + "'", "isn't copied to the new data directory"},
		{pgmgr.AutoConf, "huge_pages = on\nshared_buffers = 4TB", "raise vm.nr_hugepages"},
	} {
		undo := n.appendTo(cfg.DataPath(c.file), c.line)
		wantFinding(t, n.checkUpgradeTo(17, false).Problems, c.says)
		undo()
	}
	n.with(func(c *pgmgr.Config) { c.Replica.PgHBA = []string{"local all all nonsense"} })
	wantFinding(t, n.checkUpgradeTo(17, false).Problems, "as a replica", "nonsense")
	n.with(func(c *pgmgr.Config) { c.Replica.PgHBA = nil })

	n.sql("CREATE VIEW gone AS SELECT checkpoints_timed FROM pg_stat_bgwriter")
	wantFinding(t, n.checkUpgradeTo(17, true).Problems, "can't load the schema", "checkpoints_timed", "CREATE VIEW public.gone")
	// pg_upgrade keeps the extension's old view, which the trial doesn't have.
	n.sql("DROP VIEW gone; CREATE EXTENSION pg_stat_statements; CREATE VIEW kept AS SELECT blk_read_time FROM pg_stat_statements")
	f := n.checkUpgradeTo(17, true)
	wantFinding(t, f.Notes, "LIKELY TO FAIL", "blk_read_time")
	if len(f.Problems) > 0 {
		t.Errorf("a view of an extension's view: %q", f.Problems)
	}
}

func TestAnUpgradeTo19GetsItsDefaultsAndAllStatistics(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := upgradable(t, false)
	n.insert(100)
	n.withTablespace()
	n.sql("ANALYZE")
	f := n.checkUpgradeTo(19, false)
	if len(f.Problems) > 0 || strings.Contains(fmt.Sprint(f.Notes), "max_locks") || n.sql("SHOW max_locks_per_transaction") != "64" {
		t.Fatalf("%+v", f)
	}
	n.stop()
	o := events.UpgradeOptions{BinDir: pgtest.BinDirOf(t, 19), Transfer: events.TransferCopy, InitDB: f.InitDB}
	_, err := n.Upgrade(n.ctx(), "new", o, &pgmgr.Gauge{})
	n.must("upgrade", err)
	n.must("exchange", errors.Join(n.Shelve(n.ctx(), ""), n.Unshelve("new")))
	n.with(func(c *pgmgr.Config) { c.BinDir = o.BinDir }).startPrimary()
	n.must("analyze", n.Analyze(n.ctx(), &pgmgr.Gauge{}))
	if got := n.sql("SELECT setting || ' ' || boot_val FROM pg_settings WHERE name = 'max_locks_per_transaction'"); got != "128 128" {
		t.Errorf("max_locks_per_transaction and PostgreSQL's default are %s", got)
	}
	if got := n.sql("SELECT n_live_tup FROM pg_stat_user_tables WHERE relname = 't'"); got != "100" {
		t.Errorf("autovacuum knows of %s rows", got)
	}
	n.amcheck()
	n.sql("DELETE FROM spaced")
	n.stop()
	n.must("go back", errors.Join(n.Shelve(n.ctx(), "new"), n.Unshelve(""), n.ClearShelves()))
	n.with(func(c *pgmgr.Config) { c.BinDir = f.BinDir }).startPrimary().wantSpaced("10000")
}
