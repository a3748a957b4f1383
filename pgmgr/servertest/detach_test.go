package servertest

import (
	"errors"
	"syscall"
	"testing"
)

// A reload alone misses a walreceiver that is still connecting, and does not stop one while replay is paused.
func TestNoWalreceiverOutlivesADetachment(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	const receivers = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'walreceiver'"
	until := func(what, query string) {
		t.Helper()
		b.eventually(what, func() error {
			if b.sql(query) != "1" {
				return errors.New("not yet")
			}
			return nil
		})
	}
	detach := func(when string) {
		t.Helper()
		until("a walreceiver "+when, receivers)
		b.must("detach "+when, b.repoint(b.ctx(), nil, true))
		if n := b.sql(receivers); n != "0" {
			t.Errorf("%s walreceivers are left %s", n, when)
		}
	}
	b.awaitStreaming(a)
	b.sql("SELECT pg_wal_replay_pause()")
	a.sql("CREATE TABLE t (n int)")
	until("replay is paused",
		"SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'startup' AND pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()")
	detach("beside a paused replay")
	b.sql("SELECT pg_wal_replay_resume()")

	a.signal(syscall.SIGSTOP)
	defer a.signal(syscall.SIGCONT)
	b.must("follow", b.repoint(b.ctx(), new(a.upstream()), false))
	detach("that connects")
}
