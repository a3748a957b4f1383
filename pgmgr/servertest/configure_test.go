package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// rules replaces pg_hba.conf in the configuration.
func (n *node) rules(lines ...string) {
	n.t.Helper()
	cfg := n.Config()
	cfg.PgHBA = lines
	n.must("reconfigure", n.Reconfigure(cfg))
}

// The next configuration fixes a broken one, although the server accepts no login meanwhile.
func TestAConfigurationIsCorrectedOnAServerThatRefusesTheAgent(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	for _, n := range []*node{b, a} {
		n.rules("local all nobody trust", "host replication all 127.0.0.1/32 trust")
		n.must("lock the agent out", first(n.Configure(n.ctx())))
		n.eventually("the agent is refused", func() error {
			if _, err := n.trySQL("SELECT 1"); !pgmgr.RefusesAgent(err) {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
		n.rules("local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust")
		n.must("correct it", first(n.Configure(n.ctx())))
		n.eventually("the agent is let in", func() error { return first(n.trySQL("SELECT 1")) })
	}
	a.insert(1)
	b.awaitStreaming(a)
	if disk.Exists(a.Config().ConfPath(pgmgr.StandbySignal)) {
		t.Error("the primary's directory has become a standby's")
	}
}

// The agent works whatever defaults are set for other sessions.
func TestSettingsOfSessionsDoNotReachTheAgent(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	for name, value := range map[string]string{
		"session_preload_libraries": "nope", "local_preload_libraries": "nope", "statement_timeout": "1ms", "lock_timeout": "1ms",
		"idle_session_timeout": "1ms", "idle_in_transaction_session_timeout": "1ms", "default_transaction_read_only": "on",
	} {
		a.param(name, value)
		b.param(name, value)
	}
	for _, n := range []*node{a, b} {
		n.must("apply them", first(n.Configure(n.ctx())))
		n.eventually("they are in effect", func() error {
			if got := n.sql("SELECT reset_val FROM pg_settings WHERE name = 'session_preload_libraries'"); got != "" {
				return errors.New("the agent's session has " + got)
			}
			got, err := n.trySQL("SELECT setting FROM pg_file_settings WHERE name = 'statement_timeout' AND applied")
			if err == nil && got != "1ms" {
				err = errors.New("statement_timeout is " + got)
			}
			return err
		})
		n.Close(n.ctx()) // the monitoring session has to be opened again
		pid := ""
		for range 3 {
			n.must("wait longer than a session may be idle", routines.Wait(n.ctx(), 5*time.Millisecond))
			if st := n.observe(); !st.Ready {
				t.Fatalf("%s: %s", n.name, st.Why)
			}
			got := n.sql("SELECT pid FROM pg_stat_activity WHERE application_name = '" + pgmgr.AppMonitor + "'")
			if pid != "" && got != pid {
				t.Errorf("%s: the monitoring session %s was ended, and is %s now", n.name, pid, got)
			}
			pid = got
		}
	}
	a.must("name a standby", first(a.SetSyncNames(a.ctx(), named("b"))))
	_, _, err := a.SyncSlots(a.ctx(), []string{"x"}, nil)
	a.must("make slots", err)
	up := a.upstream()
	b.detach()
	b.must("follow", b.repoint(b.ctx(), &up, false))
	b.wantVerdict(a, events.VerdictFollow)
}

// A monitoring session that the server has ended is opened again, at once.
func TestAnEndedMonitoringSessionIsReplaced(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.observe()
	a.sql("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = '" + pgmgr.AppMonitor + "'")
	if st := a.observe(); !st.Ready {
		t.Errorf("after the session's end: %s", st.Why)
	}
}

// A start does not wait longer for a server that rejects all logins. A server that cannot come up with its
// configuration gets the next one.
func TestAStartTakesTheConfigurationThatChangesMeanwhile(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.rules("local all nobody trust")
	a.startPrimary()
	if st := a.observe(); !st.Running || !st.Refused {
		t.Errorf("the agent is not refused: %+v", st)
	}
	a.rules("local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust")
	a.must("correct it", first(a.Configure(a.ctx())))
	a.eventually("the agent is let in", func() error { return first(a.trySQL("SELECT 1")) })

	b := replicaOf(t, "b", a)
	b.stop()
	a.insert(1000)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	kept := filepath.Join(b.Config().RunDir, "archive")
	b.must("hide its WAL", os.Mkdir(kept, 0o700))
	wal, err := filepath.Glob(filepath.Join(b.Config().DataDir, "pg_wal", "0000*"))
	b.must("find WAL", err)
	for _, f := range wal {
		b.must("hide WAL", os.Rename(f, filepath.Join(kept, filepath.Base(f))))
	}
	started := make(chan error, 1)
	go func() { started <- b.Start(b.ctx(), pgmgr.StartOptions{Standby: true}) }()
	b.eventually("it waits for WAL", func() error {
		if st := b.observe(); !st.Running || st.Ready || st.Why == "" || b.ForeignPostmaster() == 0 {
			return fmt.Errorf("observed %+v", st)
		}
		return nil
	})
	cfg := b.Config()
	cfg.RecoveryConf = map[string]string{"restore_command": "cp '" + kept + "'/%f %p"}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("start", <-started)
}

// A restored backup's recovery.signal is next to standby.signal, so PostgreSQL never removes it.
func TestARestoresSignalFileIsGoneFromAPrimary(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	b.write(pgmgr.RecoverySignal, "")
	b.startReplica(a).awaitStreaming(a)
	b.write(pgmgr.RecoverySignal, "") // as an older release left it
	a.stop()
	b.promote()
	b.must("configure", first(b.Configure(b.ctx())))
	if role, err := b.Recovers(b.ctx()); role || err != nil {
		t.Errorf("the primary counts as a standby: %v, %v", role, err)
	}
	if disk.Exists(b.Config().ConfPath(pgmgr.StandbySignal)) || disk.Exists(b.Config().ConfPath(pgmgr.RecoverySignal)) {
		t.Error("the primary would start into recovery")
	}
}

// As with PostgreSQL 12, which reads primary_conninfo at its start only.
func TestAReplicaIsRestartedToFollowWhereAReloadDoesNotDo(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	up := b.upstream()
	c.must("follow b", c.RestartStandby(c.ctx(), &up))
	c.awaitStreaming(b)
}
