package cli

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var switchovers = flag.Int("switchovers", 0, "measure so many behind PgBouncer, in place of one planned change of each kind")

// patient sets timeouts that no test reaches.
const patient = "drain_timeout: 100, pause_timeout: 200"

func (l *live) switchOver() {
	l.T.Helper()
	to := l.replica().Name()
	l.regent(`Successfully switched over to "`+to+`"`, "switchover", "--force", "--candidate", to)
}

func TestPlannedChangesFailNoTransaction(t *testing.T) {
	l := startWith(t, longLease)
	b := l.newBouncer()
	b.attend(patient)
	b.known("ok")
	b.tell("postgres", "CREATE TABLE orders (id bigserial)")
	clients := &crowd{leave: make(chan struct{})}
	clients.join(l.Ctx, b.dsn("postgres"), 32)
	clients.goesOn(l)
	var waits []time.Duration
	after := func(what string) {
		l.Whole()
		waits = append(waits, clients.goesOn(l).Round(time.Millisecond))
		t.Logf("%s: longest wait %s", what, waits[len(waits)-1])
	}
	for range max(*switchovers, 1) {
		l.switchOver()
		after("switchover")
	}
	l.logsNoError(l.Nodes()...)
	if *switchovers == 0 {
		clients.join(l.Ctx, b.dsn("other-one"), 2)
		l.otherPlannedChanges(clients, after)
	}
	close(clients.leave)
	clients.running.Wait()
	slices.Sort(waits)
	t.Logf("%d changes, %d transactions: %d errors; longest wait %s, in the median change %s",
		len(waits), clients.committed, len(clients.errors), waits[len(waits)-1], waits[len(waits)/2])
	if len(clients.errors) > 0 {
		t.Errorf("the first error: %v", clients.errors[0])
	}
	if rows := string(b.tell("postgres", "SELECT count(*) FROM orders").Rows[0][0]); rows != strconv.Itoa(clients.committed) {
		t.Errorf("there are %s rows", rows)
	}
}

// otherPlannedChanges adds a second PgBouncer for all databases. It is managed by the agent that is stopped at the end.
func (l *live) otherPlannedChanges(clients *crowd, after func(what string)) {
	host, b := l.Leader, l.newBouncer()
	l.Must(host.AmendConfig("\nregent:\n", "\n"+b.section(fmt.Sprintf(
		`admin: "127.0.0.1:%d", username: postgres, password: "%s", databases: ["*"], %s`, b.port, b.password, patient))))
	l.regent("Reload request received", "reload", "demo", host.Name(), "--force")
	b.known("ok")
	clients.join(l.Ctx, b.dsn("postgres"), 4)
	clients.goesOn(l)

	l.regent("Success: rolling restart", "restart", "demo", "--rolling", "--force")
	after("rolling restart")

	l.Must(l.Leader.RestartPostgres(l.Ctx))
	said, err := l.Leader.Switchover(l.Ctx, l.Leader.Name(), host.Name())
	if err != nil || !strings.Contains(said, "Successfully") {
		l.T.Fatalf("a switchover right after the restart: %s: %v", said, err)
	}
	after("restart of the primary and a switchover at once, by REST")

	l.Must(host.StopAgent(l.Ctx))
	b.writable()
	l.Must(host.PowerOn())
	after("stop of the primary's agent")

	if testset.Extra(l.T.(*testing.T), "a scheduled switchover") {
		b.known("ok")
		l.regent("Switchover scheduled", "switchover", "--force", "--candidate", host.Name(), "--scheduled", soon())
		l.Await("its time", func() bool { return own(l.member(host), "phase") == "leading" })
		after("scheduled switchover")
	}
}

// Whatever is wrong with a pooler, the planned change goes ahead, and no pool stays paused.
func TestPausesEnd(t *testing.T) {
	l := startWith(t, longLease)
	b := l.newBouncer()
	b.attend("drain_timeout: 0.3, pause_timeout: 200")
	b.known("ok")
	recovers := func() {
		t.Helper()
		l.Whole()
		b.writable()
		b.known("ok")
	}

	t.Log("a transaction that doesn't end, and a database that an operator has paused")
	b.tell("pgbouncer", `PAUSE "other-one"`)
	long := b.linger()
	l.switchOver()
	recovers()
	if long.Exec(l.Ctx, "COMMIT").Close() == nil || !b.paused("other-one") {
		t.Error("the transaction was to fail, and the operator's pause to stay")
	}

	t.Log("PgBouncer hangs, its steward hangs, PgBouncer is dead")
	for _, p := range []*os.Process{b.process.Process, b.sidecar.Process} {
		l.Must(p.Signal(syscall.SIGSTOP))
		l.switchOver()
		l.Must(p.Signal(syscall.SIGCONT))
		recovers()
	}
	slay(b.process)
	b.known("reach PgBouncer's admin console")
	l.switchOver()
	b.start()
	recovers()

	t.Log("the steward dies in a pause, for good")
	b.pauseUnder("drain_timeout: 3, pause_timeout: 3.5")
	slay(b.sidecar)
	l.Await("the guard resumes", func() bool { return !b.paused("postgres") })
	l.Await("the guard ends", func() bool { return len(pgtest.ProcessesIn(b.dir)) == 1 })

	toBoth := func(sig syscall.Signal) {
		for _, pid := range pgtest.ProcessesIn(b.dir) {
			if pid != b.process.Process.Pid {
				l.Must(syscall.Kill(pid, sig))
			}
		}
	}
	t.Log("steward and guard are told to end in a pause, and nobody comes after them")
	b.pauseUnder(patient)
	toBoth(syscall.SIGTERM)
	slay(b.sidecar)
	l.Await("the guard resumes", func() bool { return !b.paused("postgres") })
	l.Await("the guard ends", func() bool { return len(pgtest.ProcessesIn(b.dir)) == 1 })

	t.Log("steward and guard die in a pause, and another steward comes")
	b.pauseUnder(patient)
	toBoth(syscall.SIGKILL)
	b.attend(patient)
	recovers()

	t.Log("the agent that asked hangs, under a lease that outlasts the pause")
	b.pauseUnder("drain_timeout: 3, pause_timeout: 3.5")
	frozen, err := l.Leader.Freeze(sandbox.Agent)
	l.Must(err)
	defer frozen.Thaw()
	l.Await("the steward resumes", func() bool { return !b.paused("postgres") })
	l.Await("no note is left", func() bool { notes, _ := filepath.Glob(b.dir + "/*.paused-*"); return len(notes) == 0 })
}

// pauseUnder restarts the primary, and returns while a new sidecar is waiting for a transaction to end.
func (b *bouncer) pauseUnder(timeouts string) {
	b.T.Helper()
	slay(b.sidecar)
	b.Await("the primary is at rest, without poolers", func() bool {
		m := b.member(b.Leader)
		return own(m, "phase") == "leading" && own(m, "poolers") == nil
	})
	b.attend(timeouts)
	b.known("ok")
	b.writable()
	b.linger()
	b.spawn(pgtest.Binary(b.T, "regent"), "-c", b.Leader.ConfigFile(), "restart", "demo", b.Leader.Name(), "--force")
	b.Await("the pools are paused", func() bool { return b.paused("postgres") })
}

// The poolers' timeouts are far longer here than the test waits.
func TestFailOversWaitForNoPooler(t *testing.T) {
	l := startWith(t,
		sandbox.Options{TTL: 5 * time.Second, LoopWait: time.Second, RetryTimeout: 2 * time.Second, Shared: "regent: {stop_wait: 100}"})
	b := l.newBouncer()
	b.attend(patient)

	t.Log("the primary's host stands still in a pause, and answers nothing on the pool's connections")
	b.pauseUnder(patient)
	frozen, err := l.Leader.Freeze(sandbox.Whole)
	l.Must(err)
	defer frozen.Thaw()
	b.writable()
	l.Await("no connection hangs on it", func() bool {
		return !strings.Contains(fmt.Sprintf("%s", b.tell("pgbouncer", "SHOW SERVERS").Rows), " active ")
	})
	frozen.Thaw()
	old := l.Leader
	l.Await("it follows", func() bool { return own(l.member(old), "phase") == "following" })
	l.Whole()

	t.Log("PostgreSQL crashes in a switchover, while PgBouncer hangs in its pause")
	b.known("ok")
	b.writable()
	b.linger()
	b.spawn(pgtest.Binary(t, "regent"), "-c", old.ConfigFile(), "switchover", "--force")
	l.Await("the pools are paused", func() bool { return b.paused("postgres") })
	l.Must(b.process.Process.Signal(syscall.SIGSTOP))
	l.Must(l.Leader.KillPostmaster())
	l.Await("somebody leads", func() bool {
		return slices.ContainsFunc(l.Nodes(), func(n *sandbox.Node) bool { return own(l.member(n), "phase") == "leading" })
	})
	l.Must(b.process.Process.Signal(syscall.SIGCONT))
	b.writable()
}

// A frozen host answers nothing, like one that has lost its power.
func TestASilentDeathCostsNoMoreBehindThePool(t *testing.T) {
	testset.OnlyAll(t)
	o := longLease
	o.TTL, o.Sync, o.Shared = time.Minute, true, "regent: {stop_wait: 100}"
	for _, inSwitchover := range []bool{false, true} {
		t.Run(fmt.Sprint("in a switchover: ", inSwitchover), func(t *testing.T) {
			l := startWith(t, o)
			_, err := l.AwaitSyncStandby(l.Ctx)
			l.Must(err)
			l.SQL(l.Leader, "CREATE TABLE orders (at timestamptz DEFAULT clock_timestamp())")
			b, clients := l.newBouncer(), &crowd{leave: make(chan struct{})}
			b.attend(patient)
			b.known("ok")
			clients.join(l.Ctx, b.dsn("postgres"), 2)
			defer clients.running.Wait()
			defer close(clients.leave)
			clients.goesOn(l)
			b.linger()
			if inSwitchover {
				b.spawn(pgtest.Binary(t, "regent"), "-c", l.replica().ConfigFile(), "switchover", "--force")
				l.Await("the pools are paused", func() bool { return b.paused("postgres") })
			}
			standbys, began := l.Standbys(), time.Now()
			frozen, err := l.Leader.Freeze(sandbox.Whole)
			l.Must(err)
			defer frozen.Thaw()
			clients.goesOn(l)
			next := standbys[slices.IndexFunc(standbys, func(n *sandbox.Node) bool { return l.Holds(n, "SELECT NOT pg_is_in_recovery()") })]
			history, err := os.Stat(filepath.Join(next.DataDir(), "pg_wal/00000002.history"))
			l.Must(err)
			promoted := history.ModTime()
			var first time.Time
			l.Must(next.Look(l.Ctx, &first, "SELECT min(at) FROM orders WHERE at > $1", promoted))
			t.Logf("promoted after %v, and the pool's clients write %v later", promoted.Sub(began), first.Sub(promoted))
			if promoted.Sub(began) > o.TTL/3 || first.Sub(promoted) > 500*time.Millisecond && testset.Timed() {
				t.Error("that is too late")
			}
			l.logsNoError(standbys...)
		})
	}
}

// logsNoError checks the servers' logs for the word that people alert on.
func (l *live) logsNoError(nodes ...*sandbox.Node) {
	l.T.Helper()
	for _, n := range nodes {
		for line := range strings.Lines(l.ServerLog(n)) {
			if strings.Contains(line, "ERROR") {
				l.T.Errorf("%s logs: %s", n.Name(), line)
			}
		}
	}
}
