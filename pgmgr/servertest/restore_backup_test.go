package servertest

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
	"github.com/pgregent/regent/pgmgr/retained"
)

// shop is a primary with an external tablespace and WAL directory, which archives and restores with pgBackRest.
type shop struct {
	*node
	call, repo, work, space, wal string
}

func newShop(t *testing.T, more string) shop {
	t.Helper()
	s := shop{
		node: newNode(t, "p"), repo: pgtest.EmptyDataDir(t), work: pgtest.SocketDir(t), space: pgtest.SocketDir(t) + "/ts",
		wal: pgtest.EmptyDataDir(t) + "/wal",
	}
	cfg := s.Config()
	s.must("move the WAL",
		errors.Join(os.Rename(cfg.DataPath("pg_wal"), s.wal), os.Symlink(s.wal, cfg.DataPath("pg_wal")), os.Mkdir(s.space, 0o700)))
	s.must("configure pgBackRest", os.WriteFile(s.work+"/conf", fmt.Appendf(nil,
		"[global]\nrepo1-path=%s\nlog-path=%[2]s\nlock-path=%[2]s\nspool-path=%[2]s\nstart-fast=y\nrepo1-bundle=y\ncompress-type=lz4\n"+
			"job-retry=0\n%s\n"+
			"[shop]\npg1-path=%s\npg1-port=%d\npg1-socket-path=%s\npg1-user=postgres\n",
		s.repo, s.work, more, cfg.DataDir, cfg.Port, cfg.RunDir), 0o600))
	s.call = pgtest.Tool(t, "pgbackrest", cmp.Or(os.Getenv("REGENT_PGBACKREST"), "/usr/bin/pgbackrest")) +
		" --config=" + s.work + "/conf --stanza shop"
	s.with(func(c *pgmgr.Config) {
		c.Parameters["archive_mode"], c.Parameters["archive_command"] = "on", s.call+" archive-push %p"
		c.Copies = []pgmgr.Method{{Name: "pgbackrest", Command: s.call + " --delta restore", NoParams: true, KeepData: true}}
	})
	s.startPrimary()
	s.sql("CREATE TABLESPACE space LOCATION " + pgconf.QuoteLiteral(s.space))
	s.sql("CREATE TABLE spaced TABLESPACE space AS SELECT generate_series(1, 10000) AS i")
	return s
}

func (s shop) backRest(commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		if out, err := exec.CommandContext(s.ctx(), "sh", "-c", s.call+" "+command).CombinedOutput(); err != nil {
			s.t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
}

// wantFinding fails unless one of the texts has all the parts.
func wantFinding(t *testing.T, found []string, parts ...string) {
	t.Helper()
	if !slices.ContainsFunc(found, func(text string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
	}) {
		t.Errorf("nothing says %q in %q", parts, found)
	}
}

func TestARestoreThatLacksAFileGoesBackAndTheNextOneUsesThisMembersPlaces(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	s := newShop(t, "")
	s.backRest("stanza-create", "backup")
	s.sql("INSERT INTO spaced VALUES (0); SELECT pg_switch_wal()")
	s.stop()
	// This member has the tablespace elsewhere than the one that the backup was taken on.
	cfg, own := s.Config(), s.space+"-here"
	links, _ := filepath.Glob(cfg.DataPath("pg_tblspc/*"))
	s.must("move the tablespace", errors.Join(os.Rename(s.space, own), os.Remove(links[0]), os.Symlink(own, links[0])))
	old := treeOf(t, cfg.DataDir, own, s.wal)
	bundles, _ := filepath.Glob(s.repo + "/backup/shop/*F/bundle/*")
	s.must("lose a file", os.Rename(bundles[0], s.work+"/lost"))

	s.must("shelve", s.Shelve(s.ctx(), ""))
	for range 2 {
		if _, err := s.RestoreBackup(s.ctx(), "new",
			events.RestoreOptions{}, &pgmgr.Gauge{}); err == nil || !strings.Contains(err.Error(), "bundle") {
			t.Fatalf("a restore that lacks a file: %v", err)
		}
	}
	if cfg.DataVersion() != 0 || len(retained.ExternalDir{Place: own}.Entries()) == 0 {
		t.Fatal("the restore should have failed after it has written to the tablespace, and before PG_VERSION")
	}
	s.must("go back", errors.Join(s.Shelve(s.ctx(), "new"), s.Unshelve(""), s.ClearShelves()))
	if now := treeOf(t, cfg.DataDir, own, s.wal); !maps.Equal(now, old) {
		t.Fatalf("the old data has changed: %d files, %d before", len(now), len(old))
	}

	s.must("find the file", errors.Join(os.Rename(s.work+"/lost", bundles[0]), s.Shelve(s.ctx(), "")))
	made, err := s.RestoreBackup(s.ctx(), "next", events.RestoreOptions{Timeline: "1"}, &pgmgr.Gauge{})
	s.must("restore", err)
	s.startPrimary().wantSpaced("10001")
	if at := pgmgr.TablespacesOf(cfg.DataDir); !slices.Equal(at, []string{own}) ||
		disk.Exists(s.space) || disk.RealPath(cfg.DataPath("pg_wal")) != s.wal || made.Gap != "" {
		t.Errorf("the tablespace is in %v, the WAL in %s; %+v", at, disk.RealPath(cfg.DataPath("pg_wal")), made)
	}

	// The latest backup is of timeline 2 now, which pgBackRest would take whatever the timeline.
	s.sql("DELETE FROM spaced")
	s.backRest("backup")
	s.stop()
	s.must("shelve", s.Shelve(s.ctx(), "next"))
	_, err = s.RestoreBackup(s.ctx(), "third", events.RestoreOptions{Timeline: "1"}, &pgmgr.Gauge{})
	s.must("restore timeline 1", err)
	s.startPrimary().wantSpaced("10001")
}

func TestTheCheckOfARestoreAsksPgBackRest(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	s := newShop(t, "")
	refused := func(o events.RestoreOptions, parts ...string) {
		t.Helper()
		_, err := s.PlanRestore(s.ctx(), o, nil)
		wantFinding(t, []string{fmt.Sprint(err)}, parts...)
	}
	refused(events.RestoreOptions{}, "no backup of stanza shop", "missing stanza")
	s.backRest("stanza-create")
	refused(events.RestoreOptions{}, "no backup of stanza shop", "no valid backups")
	s.backRest("backup")
	refused(events.RestoreOptions{By: "lsn", Target: "0/1"}, "after the target")
	refused(events.RestoreOptions{Args: []string{"--set=20200101-000000F"}}, "no backup 20200101-000000F")
	f := s.CheckRestore(s.ctx(), events.RestoreOptions{By: "time", Target: "2020-01-01 00:00:00+00"}, true)
	wantFinding(t, f.Problems, "no backup of pgBackRest can be restored", "not before the target")

	s.sql("CREATE TABLE later AS SELECT generate_series(1, 300000)")
	f = s.CheckRestore(s.ctx(),
		events.RestoreOptions{By: "time", Target: time.Now().Add(time.Hour).UTC().Format(events.TargetTimeLayout)}, true)
	wantFinding(t, f.Notes, "will be restored",
		"not checked")
	if len(f.Problems) > 0 || len(f.Notes) != 3 || f.Bytes < 10<<20 || f.Bytes > retained.DataBytes(s.Config())-5<<20 {
		t.Errorf("with %d bytes of data: %+v", retained.DataBytes(s.Config()), f)
	}
	wantFinding(t, f.Notes, "the recovery will follow timeline 1")
	line, _ := restore.AsBackRest(s.Config().Copies[0])
	all, err := line.Backups(s.ctx())
	s.must("list the backups", err)
	_, err = line.Choose(s.ctx(), all, 99, events.RestoreOptions{}, nil)
	wantFinding(t, []string{fmt.Sprint(err)}, "is from PostgreSQL", "runs 99")

	s.with(func(c *pgmgr.Config) {
		c.Copies, c.PgHBA = []pgmgr.Method{{Name: "tape", Command: "true", NoLeader: true}}, []string{"local all all nonsense"}
	})
	f = s.CheckRestore(s.ctx(), events.RestoreOptions{}, true)
	wantFinding(t, f.Notes, "not checked", "method tape")
	wantFinding(t, f.Notes, "doesn't start", `invalid authentication method "nonsense"`)
}

func TestARestoreNamesTheSegmentThatIsMissingAtAFork(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	next := replicaOf(t, "next", p)
	p.insert(1)
	early := p.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	p.archiveAll(archive)
	p.insert(1)
	next.awaitReplayed(p)
	next.stop()
	next.param("archive_mode", "on")
	next.param("archive_command", "cp %p "+archive+"/%f")
	next.must("start", next.Start(next.ctx(), pgmgr.StartOptions{Standby: true}))
	next.promote()
	fork := next.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	// The former primary goes on, and archives what is not part of the cluster's history.
	for _, n := range []*node{p, next} {
		n.insert(100)
		n.sql("SELECT pg_create_restore_point('mark')")
		n.archiveAll(archive)
		n.stop()
	}
	for _, c := range []struct{ lacks, by, says string }{
		{early, "", "the archive lacks segment " + early},
		{early, "name", "the archive lacks segment " + early},
		{fork, "", "the archive lacks segment " + fork + ", so the recovery stayed on timeline 1"},
		{fork, "name", "the archive lacks segment " + fork + ", so the recovery stayed on timeline 1"},
		{"nothing", "", ""},
	} {
		n := emptyNode(t, "n").with(func(cfg *pgmgr.Config) {
			cfg.Bootstrap = pgmgr.Method{Name: "cp", Command: "cp -a " + backup + "/. " + cfg.DataDir, NoParams: true}
			cfg.RecoveryConf = map[string]string{"restore_command": "test %f != " + c.lacks + " && cp " + archive + "/%f %p"}
		})
		o := events.RestoreOptions{By: c.by, Target: "mark", Held: true}
		made, err := n.RestoreBackup(n.ctx(), "new", o, &pgmgr.Gauge{})
		if said := made.Gap +
			fmt.Sprint(err); (err != nil) != (c.by != "") || !strings.Contains(said, c.says) || c.says == "" && made.Gap != "" {
			t.Errorf("without %s, to %q: %s", c.lacks, c.by, said)
		}
	}
}

func TestAMethodThatCreatesAClusterRestoresNothing(t *testing.T) {
	t.Parallel()
	n := emptyNode(t, "n").with(func(cfg *pgmgr.Config) {
		cfg.Bootstrap = pgmgr.Method{Name: "new", Command: "env " + cfg.BinDir + "/initdb --no-sync -U postgres " + cfg.DataDir, NoParams: true}
		cfg.RecoveryConf = map[string]string{"restore_command": "false"}
	})
	_, err := n.RestoreBackup(n.ctx(), "new", events.RestoreOptions{}, &pgmgr.Gauge{})
	if !strings.Contains(fmt.Sprint(err), "method new has created a new cluster") {
		t.Errorf("the restore ends with %v", err)
	}
}

func TestARestoreBesideProductionChangesNothingOfIt(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	s := newShop(t, "link-all=y\narchive-async=y\ndelta=y")
	s.sql("ALTER SYSTEM SET external_pid_file = " + pgconf.QuoteLiteral(s.work+"/pid"))
	s.sql("CREATE SUBSCRIPTION feed CONNECTION 'host=" + s.work + "' PUBLICATION p WITH (connect = false)")
	s.sql("ALTER SUBSCRIPTION feed ENABLE")
	s.backRest("stanza-create", "backup")
	second := s.space + "-second"
	s.must("make a location", os.Mkdir(second, 0o700))
	s.sql("CREATE TABLESPACE second LOCATION " + pgconf.QuoteLiteral(second))
	s.sql("CREATE TABLE late TABLESPACE second AS SELECT generate_series(1, 500) AS i")
	s.sql("SELECT pg_create_restore_point('before')")
	s.sql("DROP TABLE spaced; DELETE FROM late; SELECT pg_switch_wal()")
	s.backRest("check")
	redirects := s.sql("SELECT current_setting('allow_in_place_tablespaces', true)") != ""
	s.stop()
	s.eventually("the archiver's own process ends", func() error {
		if locks, _ := filepath.Glob(s.work + "/*.lock"); len(locks) > 0 {
			return fmt.Errorf("%v", locks)
		}
		return nil
	})
	cfg := s.Config()
	s.must("fill the spool",
		errors.Join(os.MkdirAll(s.work+"/archive/shop/in", 0o700), os.WriteFile(s.work+"/archive/shop/in/kept", nil, 0o600)))
	production := []string{cfg.DataDir, s.wal, filepath.Dir(s.space), s.repo, s.work}
	before := treeOf(t, production...)
	defer func() {
		after := treeOf(t, production...)
		for _, files := range []map[string]string{before, after} {
			for path := range files {
				_, was := before[path]
				if _, is := after[path]; was != is || before[path] != after[path] {
					t.Errorf("%s has changed", path)
				}
			}
		}
	}()

	o := restore.SideRestore{
		By: "name", Target: "before", Dir: pgtest.SocketDir(t) + "/copy", Port: cfg.Port%65535 + 1,
	}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	server, err := restore.RestoreInto(s.ctx(), cfg, o, &pgmgr.Gauge{}, s.Log)
	if !redirects { // a minor release from before 2022
		wantFinding(t, []string{fmt.Sprint(err)}, "the WAL creates a tablespace", "update PostgreSQL")
		return
	}
	if err != nil {
		log, _ := os.ReadFile(server.LogFile)
		t.Fatalf("%v\n%s", err, log)
	}
	side := &node{
		t: t, name: "copy",
		member: withoutKeeper(pgmgr.Config{DataDir: server.DataDir, LocalHost: server.SocketDir, Port: o.Port, Superuser: cfg.Superuser}),
	}
	s.tool("pg_ctl", "restart", "-D", server.DataDir, "-l", server.LogFile)
	if got := side.sql(
		`SELECT concat_ws(' ', (SELECT count(*) FROM spaced), (SELECT count(*) FROM late), pg_is_in_recovery(), current_setting('archive_mode'),
		(SELECT count(*) FROM pg_stat_activity WHERE backend_type LIKE 'logical%'), current_setting('listen_addresses') = '')`); got != "10000 500 f off 0 t" {
		t.Errorf("the copy answers %s", got)
	}
	side.sql("INSERT INTO spaced VALUES (1); INSERT INTO late VALUES (1); SELECT pg_switch_wal()")
	s.tool("pg_ctl", "stop", "-D", server.DataDir)
	for _, link := range append(pgmgr.TablespacesOf(server.DataDir), server.DataDir+"/pg_wal") {
		if !pgmgr.PathWithin(disk.RealPath(link), o.Dir) {
			t.Errorf("the copy links to %s", disk.RealPath(link))
		}
	}
}

func TestARestoreBesideProductionRefusesWhatCouldHarmIt(t *testing.T) {
	t.Parallel()
	h := newRetainHost(t, fakePostgres(t))
	dir := pgtest.SocketDir(t)
	h.must(os.Rename(h.root+"/data", dir+"/data"))
	h.root = dir
	h.link("alias", "data")
	h.put("", "full/file")
	for _, c := range []struct {
		dir    string
		method pgmgr.Method
		says   string
	}{
		{"/data/copy", pgmgr.Method{}, "overlaps"}, {"/alias/copy", pgmgr.Method{}, "overlaps"}, {"", pgmgr.Method{}, "overlaps"},
		{"/data.kept-x", pgmgr.Method{}, "retained"}, {"/full", pgmgr.Method{}, "must be an empty directory"},
		{"/a b", pgmgr.Method{}, "quoting"},
		{"/copy", pgmgr.Method{}, "no method is configured"},
		{"/copy", pgmgr.Method{Command: "/usr/share/patroni/pg_createcluster_patroni"}, "no method is configured"},
		{"/copy", pgmgr.Method{Command: "true", NoParams: true}, "no_params"},
		{"/copy", pgmgr.Method{Command: "true --to=" + dir + "/alias"}, "names production's data directory"},
		{"/copy", pgmgr.Method{Command: "true"}, "has tablespaces"},
	} {
		cfg := h.Config()
		cfg.DataDir, cfg.Bootstrap = dir+"/data", c.method
		_, err := restore.RestoreInto(t.Context(), cfg, restore.SideRestore{Dir: dir + c.dir, Port: 2}, &pgmgr.Gauge{},
			slog.New(slog.DiscardHandler))
		if !strings.Contains(fmt.Sprint(err), c.says) || disk.Exists(dir+c.dir+"/run") {
			t.Errorf("into %s by %+v: %v, want %q", c.dir, c.method, err, c.says)
		}
	}
}

func TestTheCheckOfARestoreLooksAtRoomAndLocations(t *testing.T) {
	t.Parallel()
	h := newRetainHost(t, fakePostgres(t))
	h.put("", "taken/PG_15_1/5/1")
	plan := restore.RestorePlan{
		Locations: []string{h.root + "/ts", h.root + "/taken", h.root + "/new/place", h.root + "/taken/PG_15_1/5/1/below-a-file"},
	}
	plan.Backup.Major, plan.Backup.Info.Size = 15, 1<<60
	var f events.Findings
	restore.CheckRoom(h.Config(), plan, &f, true)
	restore.CheckLocations(h.Config(), plan, &f)
	wantFinding(t, f.Problems, "the backup needs", "free some disk space")
	wantFinding(t, f.Problems, h.root+"/taken", "is in the way")
	wantFinding(t, f.Problems, h.root+"/taken/PG_15_1/5/1/below-a-file", "create that directory")
	if len(f.Problems) != 3 {
		t.Errorf("%q", f.Problems)
	}
}
