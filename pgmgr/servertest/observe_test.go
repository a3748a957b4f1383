package servertest

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestObserveSaysWhyAServerDoesNotAnswer(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	if st := a.observe(); st.Running || st.Ready || st.Data.Content != events.DataCluster || st.Data.ControlState != pgdata.StateShutDown {
		t.Errorf("down: %+v", st)
	}
	a.startPrimary()
	a.observe()

	a.kill()
	if st := a.observe(); st.Running || st.Data.ControlState != pgdata.StateInProduction {
		t.Errorf("killed: %+v", st)
	}
	a.startPrimary()
	if st := a.observe(); !st.Ready {
		t.Errorf("started again, the kept connection being dead: %+v", st)
	}
	a.freezeMonitor(func() {
		a.signal(syscall.SIGSTOP) // otherwise the server works for others
		defer a.signal(syscall.SIGCONT)
		began := time.Now()
		st := a.observe()
		if !st.Running || st.Ready || st.Refused || !st.Hung || !strings.Contains(st.Why, "hung") {
			t.Errorf("frozen: %+v", st)
		}
		t.Logf("a frozen server is reported after %s: %s", time.Since(began).Round(time.Millisecond), st.Why)
	})
	if st := a.observe(); !st.Ready {
		t.Errorf("thawed: %+v", st)
	}
}

// freezeMonitor stops the backend of the kept connection.
func (n *node) freezeMonitor(during func()) {
	n.t.Helper()
	pid := int(n.Monitor.Conn.PID())
	n.must("freeze", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { n.must("thaw", syscall.Kill(pid, syscall.SIGCONT)) }()
	during()
}

func TestObserveOutOfConnections(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.startPrimary().Close(a.ctx()) // as if the agent had restarted
	a.useUpConnections()
	st := a.observe()
	if st.Ready || !st.Running || !st.Refused || st.Hung || !strings.Contains(st.Why, "out of connections") {
		t.Errorf("observed as %+v", st)
	}
	a.wantClass("start what is up and can't be asked", a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrUnavailable)
}

func TestAPostmasterThatStandsStillForLongHangs(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	pid := a.observe().PID
	a.must("freeze the postmaster", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	a.eventually("is seen to hang", func() error {
		a.Standstills.Mu.Lock()
		a.Standstills.Since = a.Standstills.Since.Add(-pgmgr.StandstillHangs)
		a.Standstills.Mu.Unlock()
		if st := a.observe(); st.Ready || !st.Hung || !strings.Contains(st.Why, "postmaster is stopped") {
			return fmt.Errorf("observed as %+v", st)
		}
		return nil
	})
	a.must("thaw it", syscall.Kill(pid, syscall.SIGCONT))
	if st := a.observe(); !st.Ready {
		t.Errorf("thawed: %+v", st)
	}
}

func TestObserveWithoutItsKeeperStillLooks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	pid := a.pid()
	a.must("close", a.k.Close())
	st, err := a.Observe(a.ctx())
	a.wantClass("observe", err, pgmgr.ErrUnavailable)
	if !st.Running || st.PID != pid || !st.Ready {
		t.Errorf("observed as %+v", st)
	}
}

// PostgreSQL's own flag stays set when a line is added and removed again.
func TestAChangeThatIsTakenBackNeedsNoRestart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	before := a.Config()
	pending := func(want string) {
		t.Helper()
		_, err := a.Configure(a.ctx())
		a.must("apply", err)
		a.eventually("the reload is seen", func() error {
			if st := a.observe(); string(st.PendingReason) != want || st.PendingRestart != (want != "") {
				return fmt.Errorf("pending: %v, because of %s, want %s", st.PendingRestart, st.PendingReason, want)
			}
			return nil
		})
	}
	const added = `{"shared_preload_libraries":{"old_value":"","new_value":"plpgsql"}}`
	a.param("shared_preload_libraries", "plpgsql")
	pending(added)
	a.must("reconfigure", a.Reconfigure(before))
	pending("")

	t.Log("once the server runs with it, its removal does need a restart")
	a.param("shared_preload_libraries", "plpgsql")
	pending(added)
	a.stop()
	a.startPrimary()
	a.must("reconfigure", a.Reconfigure(before))
	pending(`{"shared_preload_libraries":{"old_value":"plpgsql","new_value":"?"}}`)
}

func TestPendingRestartAndReload(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	if a.observe().PendingRestart {
		t.Fatal("a restart is pending after a fresh start")
	}
	a.param("shared_buffers", "24MB")
	a.param("max_connections", "70")
	a.param("work_mem", "5MB")
	changed, err := a.Configure(a.ctx())
	a.must("apply", err)
	if !changed {
		t.Error("nothing was written")
	}
	a.eventually("the reload is seen", func() error {
		st := a.observe()
		if !st.PendingRestart {
			return errors.New("no restart is pending")
		}
		const want = `{"max_connections":{"old_value":"30","new_value":"70"},"shared_buffers":{"old_value":"16MB","new_value":"24MB"}}`
		if got := string(st.PendingReason); got != want {
			return fmt.Errorf("it is pending because of %s, want %s", got, want)
		}
		return nil
	})
	if got := a.sql("SHOW work_mem"); got != "5MB" {
		t.Errorf("work_mem is %s", got)
	}
	if changed, err := a.Configure(a.ctx()); err != nil || changed {
		t.Errorf("writing the same again: %t, %v", changed, err)
	}
	a.stop()
	a.startPrimary()
	if a.observe().PendingRestart {
		t.Error("a restart is pending after the restart")
	}
}

func TestClientsAreCountedWithoutTheMonitor(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	for want := range 2 {
		a.eventually("counts its clients", func() error {
			if got := a.observe().ClientBackends; got != want {
				return fmt.Errorf("%d clients, want %d", got, want)
			}
			return nil
		})
		conn, err := a.session()
		a.must("connect", err)
		defer pgmgr.HangUp(conn)
	}
}

func TestAPrimarysProcessesAreReadOnlyWhenTheyChange(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.eventually("has a checkpointer", func() error {
		if a.observe().Checkpointer == 0 {
			return errors.New("it has none")
		}
		return nil
	})
	for _, name := range []events.NodeName{"first", "second"} {
		sender := pgmgr.UpstreamSession(a.Config(), a.upstream(), a.Config().Superuser, true)
		sender.App = string(name)
		conn, err := sender.Connect(a.ctx())
		a.must("connect a walsender", err)
		defer pgmgr.HangUp(conn)
		if all := a.observe().Standbys; len(all) == 0 || all[len(all)-1].Name != name || all[len(all)-1].User != "postgres" {
			t.Fatalf("%s is not the last of %+v", name, all)
		}
	}
	if a.Config().DataVersion() < 14 { // earlier versions don't count executions
		return
	}
	reads := func() (n int) {
		a.Monitor.Lend(a.ctx(), func(conn *pgconn.PgConn) {
			r, err := pgmgr.QueryRow(a.ctx(), conn, `SELECT sum(generic_plans + custom_plans) FROM pg_prepared_statements
				WHERE statement ~ 'pg_stat_(get_)?(activity|replication|backend)'`)
			a.must("count the executions", err)
			n = pgmgr.Atoi(r[0])
		})
		return n
	}
	before, began := reads(), time.Now()
	for range 20 {
		a.observe()
	}
	if got, took := reads()-before, time.Since(began); before == 0 || got > 1+int(took/(5*time.Second)) {
		t.Errorf("the processes were read %d times at first, and then %d times in %s", before, got, took)
	}
}

func TestAServerIsFullWhenOnlyTheReservedConnectionsAreLeft(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	conn, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(conn)
	r, err := pgmgr.QueryRow(a.ctx(), conn,
		"SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int")
	a.must("read the limit", err)
	a.observe()
	if a.ProbeSession(a.ctx()).Full {
		t.Error("an idle server is full")
	}
	for range pgmgr.Atoi(r[0]) - 2 { // this session and the agent's are open
		conn, err := a.session()
		a.must("take a connection", err)
		defer pgmgr.HangUp(conn)
	}
	a.eventually("is full", func() error {
		a.observe()
		if !a.ProbeSession(a.ctx()).Full {
			return errors.New("it has room")
		}
		return nil
	})
}

func TestTheLoginProbeCostsAServerWithoutTLSOneConnection(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := nodeOn(t, "a", pgtest.DataDir(t), func(cfg *pgmgr.Config) {
		cfg.LocalHost, cfg.Superuser.SSLMode, cfg.Parameters["log_connections"] = "127.0.0.1", "", "on"
	}).startPrimary()
	a.observe()
	from := disk.Size(a.Config().LogFile())
	a.ProbeSession(a.ctx())
	log, err := os.ReadFile(a.Config().LogFile())
	a.must("read the log", err)
	if said := string(log[from:]); strings.Count(said, "connection received") != 1 || !strings.Contains(said, "connection authorized") {
		t.Errorf("the server logged:\n%s", said)
	}
}

// The monitoring query calls functions that fail once recovery has ended.
func TestAServerAnswersThroughoutItsPromotion(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	b := replicaOf(t, "b", newNode(t, "a").startPrimary())
	b.observe()
	b.sql("SELECT pg_promote(false)")
	for recovering := true; recovering; {
		st := b.observe()
		recovering = st.InRecovery
		if !st.Ready {
			t.Fatalf("no answer: %s", st.Why)
		}
	}
}

// A changed address or socket directory takes effect only after a restart. Until then nothing answers there.
func TestAServerIsReachedWhereItListens(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	folder := pgtest.SocketDir(t)
	for name, c := range map[string]struct{ before, after func(*pgmgr.Config) }{
		"socket": {
			func(cfg *pgmgr.Config) { cfg.LocalHost, cfg.UseUnixSocket = "", true },
			func(cfg *pgmgr.Config) { cfg.Parameters["unix_socket_directories"] = folder },
		},
		"address": {
			func(cfg *pgmgr.Config) { cfg.LocalHost = "127.0.0.1" },
			func(cfg *pgmgr.Config) { cfg.LocalHost, cfg.ListenAddresses = "127.0.0.2", "127.0.0.2" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := nodeOn(t, "a", pgtest.DataDir(t), c.before).startPrimary()
			cfg := a.Config()
			cfg.Parameters = maps.Clone(cfg.Parameters)
			c.after(&cfg)
			a.must("reconfigure", a.Reconfigure(cfg))
			changed, err := a.Configure(a.ctx())
			a.must("apply", err)
			if !changed {
				t.Error("nothing was written")
			}
			a.eventually("a restart is pending", func() error {
				if st := a.observe(); !st.Ready || !st.PendingRestart {
					return fmt.Errorf("%+v", st)
				}
				return nil
			})
			a.stop()
			a.startPrimary()
			if st := a.observe(); !st.Ready || st.PendingRestart {
				t.Errorf("after the restart: %+v", st)
			}
		})
	}
}

// idle_session_timeout ends connections, and so do administrators.
func TestAnIdleConnectionThatTheServerEndedIsOpenedAnew(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	for range 3 {
		if st := a.observe(); !st.Ready {
			t.Fatalf("not ready: %s", st.Why)
		}
		if got := a.sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = '" +
			pgmgr.AppMonitor + "'"); got != "1" {
			t.Fatalf("%s connections ended", got)
		}
		a.eventually("it is gone", func() error {
			got, err := a.trySQL("SELECT count(*) FROM pg_stat_activity WHERE application_name = '" + pgmgr.AppMonitor + "'")
			if err == nil && got != "0" {
				err = errors.New(got)
			}
			return err
		})
	}
}

// A newly configured login replaces the persistent session, unless it is wrong. A typo must not stop the agent from
// monitoring a primary.
func TestAChangedLoginIsUsedAtOnce(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE ROLE boss SUPERUSER LOGIN")
	for _, c := range []struct{ user, want string }{
		{a.Config().Superuser.Username, a.Config().Superuser.Username}, {"boss", "boss"}, {"nobody", "boss"},
	} {
		cfg := a.Config()
		cfg.Superuser.Username = c.user
		a.must("reconfigure", a.Reconfigure(cfg))
		if st := a.observe(); !st.Ready || (st.LoginFails == "") != (c.user == c.want) {
			t.Errorf("as %s: %s%s", c.user, st.Why, st.LoginFails)
		}
		cfg.Superuser.Username = "boss"
		a.must("reconfigure", a.Reconfigure(cfg)) // for this question
		if got := a.sql("SELECT string_agg(usename, ',') FROM pg_stat_activity WHERE application_name = '" +
			pgmgr.AppMonitor + "'"); got != c.want {
			t.Errorf("as %s: the session is that of %q", c.user, got)
		}
	}
	if !strings.Contains(a.logs.String(), "can't log in to PostgreSQL any more") {
		t.Error("the log doesn't say that a login was refused")
	}
}

// The control file names the new timeline only after a restartpoint, or once a changed page was written.
func TestAStandbysTimelineFollowsItsReplayWithoutAWalReceiver(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	streamed, restarted, next := replicaOf(t, "streamed", a), replicaOf(t, "restarted", a), replicaOf(t, "next", a)
	a.stop()
	restarted.stop()
	restarted.must("start detached", restarted.Start(restarted.ctx(), pgmgr.StartOptions{Standby: true}))
	streamed.detach()
	for _, n := range []*node{streamed, restarted} {
		if st := n.observe(); st.Timeline != 1 {
			t.Fatalf("%s begins on timeline %d", n.name, st.Timeline)
		}
	}
	next.promote()
	next.sql("SELECT pg_create_restore_point('later')")
	segment := next.sql("SELECT pg_walfile_name(pg_switch_wal())")
	for _, n := range []*node{streamed, restarted} {
		for _, name := range []string{segment, "00000002.history"} {
			n.must("copy WAL", disk.ReplaceFile(next.Config().DataPath("pg_wal/"+name), n.Config().DataPath("pg_wal/"+name)))
		}
		n.awaitReplayed(next)
		if st := n.observe(); st.Timeline != 2 {
			t.Errorf("%s has replayed timeline 2, and reports %d", n.name, st.Timeline)
		}
	}
}
