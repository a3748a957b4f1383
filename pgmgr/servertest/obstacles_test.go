package servertest

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// failOver takes a standby through the steps of a failover in quorum mode.
func (n *node) failOver() {
	n.t.Helper()
	names := events.SyncNames{Any: 1, Names: []events.NodeName{"c"}}
	detached := make(chan error, 1)
	go func() { detached <- n.repoint(n.ctx(), nil, true) }()
	for len(detached) == 0 { // as the agent does; PostgreSQL 12 is restarted, and may then need the detour
		n.observe()
	}
	n.must("detach", <-detached)
	n.must("set the synchronous standbys", n.HoldBefore(n.ctx(), names))
	n.must("verify them", n.VerifyNames(n.ctx()))
	_, err := n.Promote(n.ctx(), *longGrant(), nil)
	n.must("promote", err)
	if st := n.observe(); !st.Ready || st.InRecovery || st.SyncNames != names.Text() {
		n.t.Errorf("observed %+v", st)
	}
}

// The monitoring session is all that the agent has.
func TestAStandbyWithoutAFreeConnectionIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.CloseKept(b.ctx())
	b.useUpConnections()
	a.kill()
	b.failOver()
}

func TestAStandbyWithInvalidLinesInItsFilesIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	cfg := b.Config()
	edit := func(path, text string) { b.must("edit", os.WriteFile(path, []byte(text), 0o600)) }
	reload := func() { _, err := b.Configure(b.ctx()); b.must("reload", err) }
	has := func(workMem string) {
		t.Helper()
		b.eventually("work_mem is "+workMem, func() error {
			if got := b.sql("SHOW work_mem"); got != workMem {
				return errors.New(got)
			}
			return nil
		})
	}
	base, err := os.ReadFile(cfg.BaseConf())
	b.must("read", err)
	own, usable := cfg.ConfPath("own.conf"), cfg.ConfPath("postgresql.usable.conf")
	edit(cfg.BaseConf(), string(base)+"include 'own.conf'\n")
	edit(own, "work_mme = 1MB\nsearch_path = a b\nwork_mem = 7MB\nlog_line_prefix = 'open")
	reload()
	if disk.Exists(usable) {
		t.Error("a standby that streams does without the lines")
	}
	a.kill()
	b.failOver()
	has("7MB")
	reload()
	if !disk.Exists(usable) || !strings.Contains(b.logs.String(), "an included configuration file is invalid") {
		t.Error("the new primary ignores reloads again, or nothing was logged")
	}
	if !slices.ContainsFunc(b.CheckReady(b.ctx(), nil), func(f pgmgr.Flaw) bool { return f.Kind == pgmgr.FlawStart }) {
		t.Error("the readiness check misses that the next start fails")
	}
	edit(own, "work_mem = 9MB\n")
	reload()
	has("9MB")
	if disk.Exists(usable) {
		t.Error("the copy is left")
	}
}

func TestAStandbyWithALostIncludeAndAnInvalidAutoConfIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	cfg := b.Config()
	edit := func(path, text string) { b.must("edit", os.WriteFile(path, []byte(text), 0o600)) }
	base, err := os.ReadFile(cfg.BaseConf())
	b.must("read", err)
	own, auto := cfg.ConfPath("own.conf"), cfg.DataPath("postgresql.auto.conf")
	edit(own, "work_mem = 7MB\n")
	edit(cfg.BaseConf(), string(base)+"include 'own.conf'\n")
	_, err = b.Configure(b.ctx())
	b.must("reload", err)
	b.must("remove", os.Remove(own))
	edit(auto, "work_mme = 1MB\ntemp_buffers = 9MB\nsearch_path = 'open")
	a.kill()
	b.failOver()
	if got := b.sql("SELECT current_setting('work_mem') || current_setting('temp_buffers')"); got != "7MB9MB" {
		t.Errorf("the valid settings are %s", got)
	}
	const want = "# invalid: work_mme = 1MB\ntemp_buffers = 9MB\n# invalid: search_path = 'open"
	if text, err := os.ReadFile(auto); err != nil || string(text) != want {
		t.Errorf("postgresql.auto.conf has %q: %v", text, err)
	}
}

func TestAStandbyIsRestartedToFollowDespiteAChangeThatPreventsItsStart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.param("shared_preload_libraries", "not_installed")
	_, err := b.Configure(b.ctx())
	b.must("reload", err)
	up := a.upstream()
	for _, upstream := range []*events.Upstream{&up, nil} {
		b.must("restart", b.RestartStandby(b.ctx(), upstream))
		if st := b.observe(); !st.Ready || !strings.Contains(string(st.PendingReason), "not_installed") {
			t.Fatalf("observed %+v", st)
		}
	}
}

func TestAStandbyWithInvalidValuesInItsFilesIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	cfg := b.Config()
	base, err := os.ReadFile(cfg.BaseConf())
	b.must("read", err)
	b.must("edit", os.WriteFile(cfg.BaseConf(), append(base, "work_mem = lots\nenable_sort = maybe\n"...), 0o600))
	b.must("edit", os.WriteFile(cfg.DataPath("postgresql.auto.conf"), []byte("temp_buffers = 1\n"), 0o600))
	a.kill()
	b.failOver()
}

func TestAPrimaryStartsWithTheLimitThatItsPreparedTransactionsNeed(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("max_prepared_transactions", "2")
	a.startPrimary().sql("BEGIN; CREATE TABLE prepared (i int); PREPARE TRANSACTION 'x'")
	a.param("max_prepared_transactions", "0")
	a.stop()
	a.wantClass("the start as configured", a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrUnavailable)
	if st := a.startPrimary().observe(); !strings.Contains(string(st.PendingReason), "max_prepared_transactions") {
		t.Errorf("pending: %s", st.PendingReason)
	}
	a.sql("COMMIT PREPARED 'x'")
	a.stop()
	if got := a.startPrimary().sql("SHOW max_prepared_transactions"); got != "0" {
		t.Errorf("max_prepared_transactions is still %s", got)
	}
}

func TestAServerThatCouldNotWriteItsStatusIsFoundOpen(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	file := a.Config().DataPath("postmaster.pid")
	text, err := os.ReadFile(file)
	a.must("read", err)
	a.must("write", os.WriteFile(file, []byte(strings.Replace(string(text), "\nready   \n", "\nstarting\n", 1)), 0o600))
	if st := a.observe(); st.Ready {
		t.Fatal("the status is not believed at first")
	}
	a.eventually("it is ready", func() error {
		if st := a.observe(); !st.Ready {
			return fmt.Errorf("observed %s", st.Why)
		}
		return nil
	})
	if got := a.ProbeSession(a.ctx()); got.Fault != "" {
		t.Errorf("the probe found %+v", got)
	}
	a.must("log in", a.Checkpoint(a.ctx()))
}

func TestAnImmediateStopBeforeARestartLeavesNoHalfSegmentInTheArchive(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	begun, ended := a.Config().RunDir+"/begun", a.Config().RunDir+"/ended"
	a.param("archive_mode", "on")
	a.param("archive_command", "touch "+begun+" && sleep 2 && touch "+ended)
	a.startPrimary().insert(1)
	a.sql("SELECT pg_switch_wal()")
	a.eventually("archive_command runs", func() error { _, err := os.Stat(begun); return err })
	a.signal(syscall.SIGINT)
	a.eventually("it has shut down", func() error { _, _, err := a.ShutdownLSN(a.ctx()); return err })
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopImmediate, Restart: true, ImmediateAfter: time.Millisecond}))
	if !disk.Exists(ended) {
		t.Error("archive_command was killed")
	}
}

// The command pauses for longer than every timeout of the stop.
func TestAStopThatOnlyWaitsForTheArchiverIsNotForced(t *testing.T) {
	const timeout = 1500 * time.Millisecond
	for name, c := range map[string]struct {
		stop    pgmgr.StopOptions
		standby bool
	}{
		"a switchover":         {stop: pgmgr.StopOptions{Checkpoint: true, OnShutDown: func(_, _ events.LSN) {}}},
		"a restart":            {stop: pgmgr.StopOptions{Checkpoint: true, Restart: true}},
		"primary_stop_timeout": {stop: pgmgr.StopOptions{Limit: 2 * timeout}},
		"a standby":            {standby: true},
		"an urgent standby":    {stop: pgmgr.StopOptions{Urgent: true}, standby: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a switchover" {
				testset.OnlyAll(t)
			}
			t.Parallel()
			a := newNode(t, "a")
			files := a.Config().RunDir
			a.param("archive_mode", "always")
			a.param("archive_command", "true")
			n := a.startPrimary()
			if c.standby {
				n = replicaOf(t, "b", a)
				n.param("archive_mode", "always")
				n.stop()
				up := a.upstream()
				n.must("start", n.Start(n.ctx(), pgmgr.StartOptions{Standby: true, Upstream: &up}))
			}
			n.sql("ALTER SYSTEM SET archive_command = 'touch " + files + "/begun && sleep 6 && touch " + files + "/ended'")
			n.sql("SELECT pg_reload_conf()")
			n.eventually("archive_command runs", func() error {
				a.insert(1)
				a.sql("SELECT pg_switch_wal()")
				_, err := os.Stat(files + "/begun")
				return err
			})
			c.stop.ImmediateAfter, c.stop.KillAfter = timeout, timeout
			n.must("stop", n.Stop(n.ctx(), c.stop))
			if ended := disk.Exists(files + "/ended"); ended == c.stop.Urgent {
				t.Errorf("archive_command has come to its end: %t", ended)
			}
		})
	}
}

func TestTheCommandInTheLogEndsAStopThatWaitsForTheArchiver(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("archive_mode", "on")
	a.param("archive_command", "sleep 3600")
	a.startPrimary().insert(1)
	a.sql("SELECT pg_switch_wal()")
	log := a.Config().RunDir + "/stop.log"
	file, err := os.Create(log)
	a.must("create the log", err)
	defer func() { a.must("close the log", file.Close()) }()
	a.Log = slog.New(slog.NewTextHandler(file, nil))
	stopped := make(chan error, 1)
	go func() { stopped <- a.Stop(a.ctx(), pgmgr.StopOptions{ImmediateAfter: time.Second}) }()
	a.eventually("the log names a command", func() error {
		text, _ := os.ReadFile(log)
		found := regexp.MustCompile(`command="(kill [^"]+)"`).FindSubmatch(text)
		if found == nil {
			return fmt.Errorf("the log has %q", text)
		}
		return exec.Command("bash", "-c", string(found[1])).Run()
	})
	a.must("stop", <-stopped)
	if state := a.observe().Data.ControlState; state != pgdata.StateShutDown {
		t.Errorf("the control file says %q", state)
	}
}

func TestEndingAStuckShutdownLetsPgCtlFinishItsRestart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.sql("CREATE UNLOGGED TABLE u AS SELECT 1")
	cfg := a.Config()
	stop := pgmgr.StopOptions{Mode: keeper.StopImmediate, Restart: true, Postmaster: a.observe().PID, ImmediateAfter: waitLimit}
	var receiver int
	b.eventually("it streams", func() error {
		if receiver = pgmgr.Atoi(b.sql("SELECT max(pid) FROM pg_stat_wal_receiver WHERE status = 'streaming'")); receiver == 0 {
			return errors.New("there is no stream")
		}
		return nil
	})
	b.must("stop the walreceiver", syscall.Kill(receiver, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(receiver, syscall.SIGCONT) }()
	restart := exec.CommandContext(a.ctx(), cfg.BinaryPath("pg_ctl"), "restart", "-D", cfg.DataDir, "-l", cfg.RunDir+"/by-hand.log")
	restart.Dir = cfg.DataDir
	a.must("run pg_ctl", restart.Start())
	a.eventually("it has shut down", func() error { _, _, err := a.ShutdownLSN(a.ctx()); return err })
	err := a.Stop(a.ctx(), stop)
	a.must("wait for pg_ctl", restart.Wait())
	if st := a.observe(); st.InRecovery || !st.Adopted {
		t.Fatalf("in recovery: %t, adopted: %t", st.InRecovery, st.Adopted)
	}
	a.wantClass("stop", err, pgmgr.ErrRefused)
	a.wantClass("stop too late", a.Stop(a.ctx(), stop), pgmgr.ErrRefused)
	if rows := a.sql("SELECT count(*) FROM u"); rows != "1" {
		t.Errorf("the unlogged table has %s rows", rows)
	}
}

// useUpConnections logs in as a superuser until no connection is left.
func (n *node) useUpConnections() {
	for full := 0; full < 100; { // a session of the agent may still be ending
		client, err := n.session()
		if pgmgr.SQLCode(err) == pgmgr.CodeTooManyConnections {
			full++
			continue
		}
		n.must("connect", err)
		n.t.Cleanup(func() { pgmgr.HangUp(client) })
	}
}

// lockCatalog takes the lock that VACUUM FULL takes, and returns once the standby has it too.
func (n *node) lockCatalog(catalog string, standby *node) {
	holder, err := n.session()
	n.must("log in", err)
	n.t.Cleanup(func() { pgmgr.HangUp(holder) })
	done, err := holder.Exec(n.ctx(), "BEGIN; SELECT pg_switch_wal(), pg_current_wal_insert_lsn(); LOCK pg_catalog."+catalog+
		"; SELECT pg_switch_wal(), pg_current_wal_insert_lsn()").ReadAll()
	n.must("lock", err)
	locked, err := events.ParseLSN(string(done[3].Rows[0][0]))
	n.must("read the position", err)
	n.eventually("the standby has replayed the lock", func() error {
		if st := standby.observe(); st.Replayed < locked {
			return fmt.Errorf("it is at %s: %s", st.Replayed, st.Why)
		}
		return nil
	})
}

func TestNeitherAPromotionNorAChangeOfSynchronousStandbysNeedsALogin(t *testing.T) {
	obstacles := map[string]func(a, b *node){"no connection": func(a, b *node) { a.useUpConnections(); b.useUpConnections() }}
	for _, catalog := range []string{"pg_class", "pg_attribute", "pg_type", "pg_proc", "pg_namespace", "pg_statistic", "pg_authid"} {
		obstacles[catalog] = func(a, b *node) { a.lockCatalog(catalog, b) }
	}
	for name, obstruct := range obstacles {
		t.Run(name, func(t *testing.T) {
			if name != "pg_class" {
				testset.OnlyAll(t)
			}
			t.Parallel()
			a := newNode(t, "a").startPrimary().synced(false)
			b := replicaOf(t, "b", a).synced(false)
			b.awaitStreaming(a)
			obstruct(a, b)
			for _, names := range []events.SyncNames{named("b"), {}, named("gone"), named("b", "gone"), named("b")} {
				a.eventually("commits wait for "+names.Text(), func() error { _, err := a.SetSyncNames(a.ctx(), names); return err })
			}
			a.kill()
			b.failOver()
		})
	}
}

func TestAServerThatStartsUnderItsOwnLockIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary().synced(false)
	a.lockCatalog("pg_class", replicaOf(t, "b", a))
	a.kill()
	started := make(chan error, 1)
	go func() { started <- a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}) }()
	a.eventually("it answers", func() error { return wants(fmt.Sprint(a.observe().Ready), "true") })
	a.must("start as a standby", <-started)
	a.failOver()
	a.eventually("the agent has left template1", func() error {
		a.observe()
		return wants(a.sql("SELECT count(*) FROM pg_stat_activity WHERE datname = 'template1'"), "0")
	})
}

// observeUnderReloads fails unless the server answers, at whatever moment of a query a reload reaches the agent's session.
func (n *node) observeUnderReloads() {
	var backend int
	n.Monitor.Lend(n.ctx(), func(conn *pgconn.PgConn) { backend = int(conn.PID()) })
	if backend == 0 {
		n.t.Fatal("the agent has no session")
	}
	for i := range 200 {
		reload := time.AfterFunc(time.Duration(i)*10*time.Microsecond, func() { _ = syscall.Kill(backend, syscall.SIGHUP) })
		if st := n.observe(); !st.Ready {
			reload.Stop()
			n.t.Fatal(st.Why)
		}
	}
}

// The sessions have lost what they had cached of the catalogs.
func TestCommitsAreReleasedAndAStandbyIsPromotedUnderALockAfterAMigration(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a).synced(false)
	b.awaitStreaming(a)
	a.synced(false)
	a.eventually("commits wait", func() error { _, err := a.SetSyncNames(a.ctx(), named("b")); return err })
	a.sql("DO $$ BEGIN FOR i IN 1..500 LOOP EXECUTE format('CREATE TABLE t%s (n serial PRIMARY KEY, t text)', i); END LOOP; END $$")
	a.observe()
	a.lockCatalog("pg_class", b)
	a.observeUnderReloads()
	a.eventually("commits wait for nobody", func() error {
		_, _ = a.SetSyncNames(a.ctx(), events.SyncNames{}) // it may be unable to verify that
		st := a.observe()
		return wants(fmt.Sprintf("%t %q", st.Ready, st.SyncNames), `true ""`)
	})
	a.kill()
	if got := b.ProbeSession(b.ctx()); got.Blocked == "" {
		t.Errorf("the login probe says %+v", got)
	}
	b.eventually("it answers", func() error { return wants(fmt.Sprint(b.observe().Ready), "true") })
	b.failOver()
}

func TestATerminatedKeptSessionIsOpenedAgain(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary().synced(false)
	a.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = '" + pgmgr.AppOperation +
		"' AND pid <> pg_backend_pid()")
	a.observe()
	a.useUpConnections()
	_, err := a.SetSyncNames(a.ctx(), named("gone"))
	a.must("set the names", err)
}
