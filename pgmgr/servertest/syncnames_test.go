package servertest

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func named(names ...events.NodeName) events.SyncNames { return events.SyncNames{Names: names} }

// synced makes a node's configuration that of synchronous mode.
func (n *node) synced(strict bool) *node {
	n.t.Helper()
	cfg := n.Config()
	cfg.Sync, cfg.SyncStrict = true, strict
	n.must("reconfigure", n.Reconfigure(cfg))
	return n
}

func TestCommitsWaitForTheStandbyThatIsNamed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary().synced(false)
	b := replicaOf(t, "b-1", a)
	b.awaitStreaming(a)
	a.sql("CREATE TABLE t (n int)")
	at, err := a.SetSyncNames(a.ctx(), named("B-1")) // names compare without case
	a.must("set the names", err)
	st := a.observe()
	if st.SyncNames != `"B-1"` || !st.SyncHeld {
		t.Fatalf("in effect: %q, held: %v", st.SyncNames, st.SyncHeld)
	}
	if at == 0 || at > st.Position {
		t.Errorf("waited for from %s on; the WAL is at %s", at, st.Position)
	}
	a.eventually("the standby is synchronous and has everything", func() error {
		for _, s := range a.observe().Standbys {
			if s.Name == "b-1" && s.SyncState == "sync" && s.Flushed >= at {
				return nil
			}
		}
		return fmt.Errorf("standbys: %+v", a.observe().Standbys)
	})

	// Again: nothing changes.
	conf := a.readConf()
	_, err = a.SetSyncNames(a.ctx(), named("B-1"))
	a.must("set the names again", err)
	if a.readConf() != conf {
		t.Error("the same names have changed the configuration")
	}

	// The standby stops. Commits wait until no standby is named.
	b.stop()
	acknowledged := make(chan error, 1)
	go func() {
		_, err := a.trySQL("INSERT INTO t VALUES (1)")
		acknowledged <- err
	}()
	a.eventually("the commit waits", func() error {
		if a.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") != "1" {
			return errors.New("nothing waits")
		}
		return nil
	})
	if _, err = a.SetSyncNames(a.ctx(), named("B-1")); err != nil {
		t.Errorf("names of a standby that is away: %v", err)
	}
	_, err = a.SetSyncNames(a.ctx(), events.SyncNames{})
	a.must("name nobody", err)
	a.must("the commit that waited", <-acknowledged)
}

// The names survive other reloads, a crash and a restart of the agent. The user's own setting returns when synchronous
// mode is turned off.
func TestHeldNamesAreKept(t *testing.T) {
	t.Parallel()
	a := emptyNode(t, "a")
	a.param(pgmgr.GUCSyncNames, "")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary().synced(false)
	a.sql("ALTER SYSTEM SET synchronous_standby_names = 'by_hand'")
	replicaOf(t, "b", a).awaitStreaming(a)
	_, err := a.SetSyncNames(a.ctx(), named("b"))
	a.must("set the names", err)
	inForce := func(what, want string, held bool) {
		t.Helper()
		a.eventually(what, func() error {
			if st := a.observe(); st.SyncNames != want || st.SyncHeld != held {
				return fmt.Errorf("in effect %q, held %v", st.SyncNames, st.SyncHeld)
			}
			return nil
		})
	}
	inForce("the names are in effect", "b", true)

	a.param("work_mem", "5MB")
	if _, err := a.Configure(a.ctx()); err != nil {
		t.Fatal(err)
	}
	inForce("after a reload", "b", true)

	a.kill()
	a.must("start again", a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}))
	inForce("after a crash", "b", true)

	// The mode is off, but the names stay until the state machine removes them.
	cfg := a.Config()
	cfg.Sync = false
	params := map[string]string{}
	maps.Copy(params, cfg.Parameters)
	params[pgmgr.GUCSyncNames] = "own"
	cfg.Parameters = params
	a.must("reconfigure", a.Reconfigure(cfg))
	if _, err := a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil); err != nil {
		t.Fatal(err)
	}
	inForce("switched off, and not let go", "b", true)
	_, err = a.SetSyncNames(a.ctx(), events.SyncNames{Own: true})
	a.must("let go", err)
	inForce("let go", "own", false)
}

func TestStandbyIsPromotedWithTheNamesItWasTold(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary().synced(true)
	b := replicaOf(t, "b", a)
	b.awaitStreaming(a)
	if _, err := b.SetSyncNames(b.ctx(), named("a")); !errors.Is(err, pgmgr.ErrRefused) {
		t.Errorf("names on a standby: %v", err)
	}
	a.stop()
	b.synced(true)
	_, err := b.Promote(b.ctx(), *longGrant(), &events.SyncNames{Hold: true})
	b.must("promote", err)
	if st := b.observe(); st.SyncNames != events.SyncHolder {
		t.Errorf("in effect on the new primary: %q", st.SyncNames)
	}
	b.firstCommitWaits()
}

func (n *node) firstCommitWaits() {
	acknowledged := make(chan error, 1)
	go func() {
		_, err := n.trySQL("CREATE TABLE t (n int)")
		acknowledged <- err
	}()
	n.eventually("the commit waits", func() error {
		if n.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") != "1" {
			return errors.New("nothing waits")
		}
		return nil
	})
	_, err := n.SetSyncNames(n.ctx(), events.SyncNames{})
	n.must("name nobody", err)
	n.must("the commit that waited", <-acknowledged)
}

func TestOnEachVersionTheFirstCommitWaitsForTheQuorum(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a).synced(false)
	b.awaitStreaming(a)
	a.stop()
	checkpointer, err := strconv.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
	b.must("find the checkpointer", err)
	b.must("stop it", syscall.Kill(checkpointer, syscall.SIGSTOP))
	names := events.SyncNames{Names: []events.NodeName{"a", "c"}, Any: 1}
	b.must("name the standbys", b.HoldBefore(b.ctx(), names))
	if err := b.VerifyNames(b.ctx()); !errors.Is(err, pgmgr.ErrRefused) {
		t.Errorf("with a checkpointer that has not run: %v", err)
	}
	b.must("let it run", syscall.Kill(checkpointer, syscall.SIGCONT))
	b.must("verify", b.VerifyNames(b.ctx()))
	_, err = b.Configure(b.ctx())
	b.must("reload", err)
	_, err = b.Promote(b.ctx(), *longGrant(), nil)
	b.must("promote", err)
	if st := b.observe(); st.SyncNames != names.Text() || st.Checkpointer != checkpointer {
		t.Errorf("the new primary waits for %q, and has the checkpointer %d", st.SyncNames, st.Checkpointer)
	}
	b.firstCommitWaits()
}

// An agent that restarts during a promotion may name other standbys than its former run.
func TestNamingStandbysAsRecoveryEndsLeavesNoSignalFile(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	b := replicaOf(t, "b", newNode(t, "a").startPrimary()).synced(false)
	b.must("remove it, as PostgreSQL does before recovery_end_command", os.Remove(b.Config().DataPath(pgmgr.StandbySignal)))
	b.must("name the standbys", b.HoldBefore(b.ctx(), events.SyncNames{Names: []events.NodeName{"c"}, Any: 1}))
	if _, err := os.Stat(b.Config().DataPath(pgmgr.StandbySignal)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("standby.signal is back: %v", err)
	}
}

// Commits that wait for a standby that is gone can take up every connection, the superusers' too. They
// are released all the same.
func TestNobodyIsNamedWithoutAConnectionLeft(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("max_connections", "6")
	a.startPrimary().synced(false)
	a.sql("CREATE TABLE t (n int)")
	_, err := a.SetSyncNames(a.ctx(), named("gone"))
	a.must("set the names", err)
	a.Close(a.ctx()) // as if the agent had restarted
	var clients sync.WaitGroup
	for {
		conn, err := a.session()
		if pgmgr.SQLCode(err) == pgmgr.CodeTooManyConnections {
			break
		}
		a.must("connect", err)
		clients.Go(func() {
			defer pgmgr.HangUp(conn)
			if _, err := conn.Exec(a.ctx(), "INSERT INTO t VALUES (1)").ReadAll(); err != nil {
				t.Errorf("a commit that waited: %v", err)
			}
		})
	}
	_, err = a.SetSyncNames(a.ctx(), events.SyncNames{})
	a.wantClass("name nobody", err, pgmgr.ErrUnavailable)
	clients.Wait()
	_, err = a.SetSyncNames(a.ctx(), events.SyncNames{})
	a.must("name nobody", err)
}

// The names are kept in the file. An unreadable file must not be taken to mean "no standby".
func TestAConfigurationThatCannotBeReadEndsNobodysWaiting(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := pgmgr.Config{DataDir: dir, Sync: true}
	m := withoutKeeper(cfg)
	if held, err := m.HeldFor(cfg, pgmgr.RolePrimary); err != nil ||
		held != (pgmgr.HeldNames{On: true, Text: events.SyncNames{Hold: true}.Text()}) {
		t.Errorf("without a file: %+v, %v", held, err)
	}
	if err := os.Mkdir(cfg.ConfPath("postgresql.conf"), 0o700); err != nil {
		t.Fatal(err)
	}
	if held, err := m.HeldFor(cfg, pgmgr.RolePrimary); !errors.Is(err, pgmgr.ErrUnavailable) {
		t.Errorf("with a file that can't be read: %+v, %v", held, err)
	}
}

// PostgreSQL itself accepts only ASCII names.
func TestAnyNameCanBeWaitedFor(t *testing.T) {
	t.Parallel()
	const name = "Knöten 节"
	a := newNode(t, "a").startPrimary().synced(false)
	b := replicaOf(t, name, a)
	b.awaitStreaming(a)
	_, err := a.SetSyncNames(a.ctx(), named(name))
	a.must("set the names", err)
	a.eventually("the standby is synchronous", func() error {
		for _, s := range a.observe().Standbys {
			if s.Name == name && s.SyncState == "sync" {
				return nil
			}
		}
		return fmt.Errorf("standbys: %+v", a.observe().Standbys)
	})
}

// Nothing in pg_stat_replication tells ANY 1 from ANY 2, so it takes a commit to see which is in effect.
func TestCommitsWaitForAsManyAsAreNamed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary().synced(false)
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	b.awaitStreaming(a)
	c.awaitStreaming(a)
	set := func(count int) {
		t.Helper()
		a.eventually("the names are in effect", func() error {
			_, err := a.SetSyncNames(a.ctx(), events.SyncNames{Names: []events.NodeName{"b", "c"}, Any: count})
			return err
		})
	}
	set(1)
	c.must("detach", c.repoint(c.ctx(), nil, true))
	a.sql("CREATE TABLE t (n int)")
	set(2)
	acknowledged := make(chan error, 1)
	go func() {
		_, err := a.trySQL("INSERT INTO t VALUES (1)")
		acknowledged <- err
	}()
	a.eventually("the commit is on b, and waits", func() error {
		if n, _ := b.trySQL("SELECT count(*) FROM t"); n != "1" ||
			a.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") != "1" {
			return errors.New("not both")
		}
		return nil
	})
	set(1)
	a.must("the commit that waited", <-acknowledged)
}
