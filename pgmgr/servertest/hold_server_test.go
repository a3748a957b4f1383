package servertest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (n *node) hold(held bool) *node { return n.with(func(c *pgmgr.Config) { c.Held = held }) }

// open ends a hold as the agent does, by a reload.
func (n *node) open() {
	n.t.Helper()
	_, err := n.hold(false).Configure(n.ctx())
	n.must("open", err)
}

// appLogin logs in as the role app.
func (n *node) appLogin() error {
	conn, err := pgconn.Connect(n.ctx(), fmt.Sprintf("host=%s port=%d user=app dbname=postgres", n.Config().RunDir, n.Config().Port))
	pgmgr.HangUp(conn)
	return err
}

// wantHeld checks the running server, after the superuser has tried to give it an archiver.
func (n *node) wantHeld(archive string) {
	n.t.Helper()
	if _, err := n.trySQL("ALTER SYSTEM SET archive_command = 'cp %p " + archive + "/%f'"); err == nil {
		n.t.Errorf("ALTER SYSTEM works on %s", n.name)
	}
	n.sql("SELECT pg_reload_conf()")
	n.must("verify", n.VerifyHold(n.ctx()))
	if err := n.appLogin(); err == nil || !strings.Contains(err.Error(), "pg_hba.conf rejects") {
		n.t.Errorf("an application's login to %s ends with %v", n.name, err)
	}
}

// restoredForHold replaces the data by the backup, as regent restore --hold does.
func (n *node) restoredForHold() {
	n.t.Helper()
	n.stop()
	n.must("shelve", n.Shelve(n.ctx(), ""))
	_, err := n.RestoreBackup(n.ctx(), "new", events.RestoreOptions{}, &pgmgr.Gauge{})
	n.must("restore", err)
	n.hold(true).startPrimary()
}

// A clean shutdown archives all that waits, so nothing needs to be awaited to see that nothing is archived.
func TestAHoldWinsOverTheRestoredFiles(t *testing.T) {
	testset.OnlyAll(t)
	const command = "archive_command = 'cp %p ARCHIVE/%f'\n"
	for name, files := range map[string]map[string]string{
		"ALTER SYSTEM":    {pgmgr.AutoConf: command + "hba_file = 'own.hba'"},
		"an include":      {pgmgr.AutoConf: "include 'more.conf'", "more.conf": command + "hba_file = 'own.hba'"},
		"archive_library": {pgmgr.AutoConf: "archive_library = basic_archive\nbasic_archive.archive_directory = 'ARCHIVE'"},
		"the base file":   {"postgresql.base.conf": "include 'more.conf'", "more.conf": command},
	} {
		t.Run(name, func(t *testing.T) {
			a, archive, backup := archived(t)
			if name == "archive_library" && a.Config().DataVersion() < 15 {
				t.Skip("archive_library exists since PostgreSQL 15")
			}
			a.sql("CREATE ROLE app LOGIN")
			a.archiveAll(archive)
			a.restoresFrom(backup, archive)
			files["own.hba"] = "local all all trust\nhost all,replication all 127.0.0.1/32 trust"
			for file, text := range files {
				a.appendTo(backup+"/"+file, strings.ReplaceAll(text, "ARCHIVE", archive))
			}
			a.stop()
			a.with(func(c *pgmgr.Config) { delete(c.Parameters, "archive_command") }).startPrimary() // now only the backup has one
			a.restoredForHold()
			holdAndOpen(t, a, archive)
		})
	}
}

func holdAndOpen(t *testing.T, a *node, archive string) {
	b := emptyNode(t, "b").hold(true)
	b.param("archive_mode", "always")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	a.wantHeld(archive)
	b.wantHeld(archive)
	a.insert(1)
	held := []string{"00000002.history", a.sql("SELECT pg_walfile_name(pg_switch_wal())")}
	a.stop()
	a.startPrimary().wantHeld(archive)
	b.awaitStreaming(a)
	a.stop()
	b.promote()
	b.wantHeld(archive)
	held = append(held, "00000003.history", b.sql("SELECT pg_walfile_name(pg_switch_wal())"))
	b.stop()
	for _, file := range held {
		if disk.Exists(archive + "/" + file) {
			t.Fatalf("%s was archived during the hold", file)
		}
	}

	b.startPrimary().open()
	b.eventually("lets applications in", b.appLogin)
	b.awaitAnswer("SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name ~ 'ready'", "0")
	for _, file := range held[1:] { // the agent archives what only the former primary has
		if !disk.Exists(archive + "/" + file) {
			t.Errorf("%s was not archived after the hold", file)
		}
	}
	if auto, _ := os.ReadFile(b.Config().DataPath(pgmgr.AutoConf)); strings.Contains(string(auto), "--hold") {
		t.Errorf("the hold has left:\n%s", auto)
	}
	b.sql("ALTER SYSTEM SET work_mem = '5MB'")
	if err := b.VerifyHold(b.ctx()); err == nil {
		t.Error("an open server counts as held")
	}
}

func TestACopyOfAHeldServerKeepsNothingOfTheHold(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := newNode(t, "a").startPrimary(), emptyNode(t, "b")
	a.sql("ALTER SYSTEM SET archive_command = 'true'")
	a.stop()
	a.hold(true).startPrimary()
	b.param("archive_mode", "on")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	a.stop()
	for _, n := range []*node{b, a.hold(false).startPrimary()} { // a has missed the end of the hold
		n.sql("ALTER SYSTEM SET work_mem = '5MB'")
		n.awaitAnswer("SELECT string_agg(name || '=' || setting, ' ') FROM pg_file_settings WHERE sourcefile ~ 'auto.conf'",
			"archive_command=true work_mem=5MB")
	}
}

// pg_cron's scheduler shows in pg_stat_activity, and runs a job for @reboot as soon as it starts.
func TestPgCronPurgesNothingDuringAHold(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	if !disk.Exists("/usr/lib/postgresql/15/lib/pg_cron.so") {
		pgtest.Need(t, "no pg_cron on this host (`scripts/setup.sh servers` installs it on Debian)")
	}
	a, archive, backup := archived(t)
	if a.Config().DataVersion() != 15 {
		t.Skip("pg_cron is installed for PostgreSQL 15 only")
	}
	for _, dir := range []string{a.Config().DataDir, backup} {
		a.appendTo(dir+"/"+pgmgr.AutoConf, "shared_preload_libraries = pg_cron\nmax_worker_processes = 8\ncron.use_background_workers = on")
	}
	a.stop()
	a.startPrimary().sql("CREATE EXTENSION pg_cron")
	a.sql("SELECT cron.schedule('@reboot', 'DELETE FROM public.t WHERE pg_postmaster_start_time() > ''" + a.sql("SELECT now()") + "''')")
	a.archiveAll(archive)
	a.restoresFrom(backup, archive)
	a.restoredForHold()

	wantIdle := func(n *node) {
		t.Helper()
		n.must("verify", n.VerifyHold(n.ctx()))
		if got := n.sql("SELECT count(*) || ' ' || (SELECT count(*) FROM t) FROM pg_stat_activity WHERE backend_type ~ 'cron'"); got != "0 10" {
			t.Fatalf("schedulers and rows on %s: %s", n.name, got)
		}
	}
	wantIdle(a)
	b := emptyNode(t, "b").hold(true)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	a.stop()
	b.promote()
	wantIdle(b)
	b.stop()
	wantIdle(b.startPrimary())
	b.open()
	b.stop()
	b.startPrimary().awaitAnswer("SELECT count(*) FROM t", "0")
}

func TestAHeldStandbyRunsNoWorkerThatItsPrimaryLacks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := newNode(t, "a").hold(true).startPrimary(), emptyNode(t, "b").hold(true)
	b.param(pgmgr.GUCPreload, "auto_explain,pg_prewarm")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	a.stop()
	b.promote()
	b.must("verify", b.VerifyHold(b.ctx()))
	b.open()
	b.awaitAnswer("SELECT setting FROM pg_settings WHERE pending_restart AND name = '"+pgmgr.GUCPreload+"'", "auto_explain")
	b.stop()
	b.wantNoWorkerRan(b.Config().DataDir)
}
