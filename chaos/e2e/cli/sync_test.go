package cli

import (
	"context"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// writes begins to write, and returns a function that ends it.
func (l *live) writes(origin time.Time) (w *workload.Writer, stop func()) {
	w = workload.NewWriter(workload.WriterConfig{DSN: l.DSN(), Nodes: l.PortNames(), Origin: origin})
	ctx, cancel := context.WithCancel(l.Ctx)
	var load sync.WaitGroup
	load.Go(func() { _ = w.Run(ctx) })
	stop = func() { cancel(); load.Wait() }
	l.T.Cleanup(stop)
	return w, stop
}

// health is the answer to a health check of a node; 0 when it doesn't answer.
func (l *live) health(n *sandbox.Node, path string) int {
	req, err := http.NewRequestWithContext(l.Ctx, http.MethodGet, n.RESTURL()+path, nil)
	if err != nil {
		l.T.Fatal(err)
	}
	resp, err := l.Client().Do(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// synchronous waits for the synchronous standby.
func (l *live) synchronous() (found *sandbox.Node) {
	l.T.Helper()
	l.Await("a standby is synchronous", func() bool {
		for _, n := range l.Nodes() {
			if n != l.Leader && l.health(n, "/sync") == http.StatusOK {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (l *live) third(a, b *sandbox.Node) *sandbox.Node {
	for _, n := range l.Nodes() {
		if n != a && n != b {
			return n
		}
	}
	return nil
}

// missing are the acknowledged rows that the primary doesn't have.
func (l *live) missing(w *workload.Writer) int {
	l.T.Helper()
	log := w.Log() // before the rows are read: the writer goes on
	rows, err := workload.Rows(l.Ctx, l.Leader.DSN(), workload.Table)
	if err != nil {
		l.T.Fatal(err)
	}
	lost := log.Missing(rows)
	l.T.Logf("%d rows acknowledged, %d of unknown outcome, %d lost", len(log.Acks), len(log.Unknown), len(lost))
	return len(lost)
}

// stopSynchronous cleanly stops the synchronous standby's agent, and restarts it once another standby is synchronous.
// It returns the longest time without a commit.
func (l *live) stopSynchronous(w *workload.Writer, origin time.Time) time.Duration {
	l.T.Helper()
	standby := l.synchronous()
	if err := w.Await(l.Ctx, 50, time.Since(origin)); err != nil {
		l.T.Fatal(err)
	}
	from := time.Since(origin)
	if err := standby.StopAgent(l.Ctx); err != nil {
		l.T.Fatal(err)
	}
	if err := w.Await(l.Ctx, 100, time.Since(origin)); err != nil {
		l.T.Fatal(err)
	}
	gap := w.Log().LongestGap(from, time.Since(origin)).Length()
	l.T.Logf("the longest time without a commit: %s", gap)
	if next := l.synchronous(); next == standby {
		l.T.Errorf("%s was stopped, and is synchronous", standby.Name())
	}
	if err := standby.PowerOn(); err != nil {
		l.T.Fatal(err)
	}
	l.Whole()
	return gap
}

// In synchronous mode, no acknowledged write is lost when the primary's node dies. The synchronous standby takes over,
// not the other one. Stopping a synchronous standby does not block commits.
func TestSynchronousMode(t *testing.T) {
	l := start(t)
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=true")
	standby := l.synchronous()
	l.Await("the list says so", func() bool { return strings.Contains(l.regent("", "list"), "Sync Standby") })
	async := l.third(l.Leader, standby)
	if sync, other := l.health(standby, "/async"), l.health(async, "/async"); sync != 503 || other != 200 {
		t.Errorf("/async: %s says %d, %s %d", standby.Name(), sync, async.Name(), other)
	}
	if l.member(standby)["sync_standby"] != true {
		t.Errorf("%s: %v", standby.Name(), l.member(standby))
	}
	out, err := l.Command(l.Leader,
		"switchover", "--force", "--candidate", async.Name()).CombinedOutput()
	if !strings.Contains(string(out), "candidate name does not match with sync_standby") {
		t.Errorf("a switchover to %s: %v, %s", async.Name(), err, out)
	}

	origin := time.Now()
	w, stop := l.writes(origin)
	if err := w.Await(l.Ctx, 200, 0); err != nil {
		t.Fatal(err)
	}
	old := l.Leader
	if err := old.KillNode(); err != nil {
		t.Fatal(err)
	}
	l.Await("another primary", func() bool {
		p, err := l.Primary(l.Ctx)
		l.Leader = p
		return err == nil && p != old
	})
	if l.Leader != standby {
		t.Fatalf("%s leads, and the synchronous standby was %s", l.Leader.Name(), standby.Name())
	}
	if err := w.Await(l.Ctx, 200, time.Since(origin)); err != nil {
		t.Fatal(err)
	}
	if l.missing(w) > 0 {
		t.Error("acknowledged rows are lost")
	}
	if err := old.PowerOn(); err != nil {
		t.Fatal(err)
	}
	l.Whole()
	if l.Leader != standby {
		t.Fatalf("%s leads now", l.Leader.Name())
	}

	// Before a clean shutdown, the standby is removed from synchronous_standby_names. Without that, commits would block on
	// every try. A busy host stalls only occasionally, so retry.
	for tries := 1; l.stopSynchronous(w, origin) > 2*time.Second; tries++ {
		if tries == 3 {
			t.Fatal("commits wait for a standby that is stopped")
		}
	}
	stop()
	if l.missing(w) > 0 {
		t.Error("acknowledged rows are lost")
	}

	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=null")
	l.Await("nobody is synchronous", func() bool { return !strings.Contains(l.regent("", "list"), "Sync Standby") })
	if err := l.Leader.AwaitSetting(l.Ctx, "synchronous_standby_names", ""); err != nil {
		t.Error(err)
	}
	l.replays()
}

// tagNoSync puts the tag nosync into a node's file, or takes it out, and reloads that.
func (l *live) tagNoSync(n *sandbox.Node, on bool) {
	l.T.Helper()
	const tag = "\ntags:\n  nosync: true\n"
	b, err := os.ReadFile(n.ConfigFile())
	if err != nil {
		l.T.Fatal(err)
	}
	text := strings.ReplaceAll(string(b), tag, "")
	if on {
		text += tag
	}
	if err := os.WriteFile(n.ConfigFile(), []byte(text), 0o600); err != nil {
		l.T.Fatal(err)
	}
	l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
}

// Without a usable synchronous standby, the primary continues alone. No other member may become leader then, even if it
// streams. In strict mode, commits wait until there is a standby again. No row is lost.
func TestWithoutASynchronousStandby(t *testing.T) {
	l := start(t)
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=true")
	l.synchronous()
	origin := time.Now()
	w, stop := l.writes(origin)
	alone, first := l.Leader, l.replica()
	for _, n := range []*sandbox.Node{first, l.third(alone, first)} {
		l.tagNoSync(n, true)
	}
	l.Await("nobody is synchronous", func() bool { return !strings.Contains(l.regent("", "list"), "Sync Standby") })
	if err := w.Await(l.Ctx, 100, time.Since(origin)); err != nil {
		t.Fatalf("nobody is left to wait for, and commits wait: %v", err)
	}
	if err := alone.KillNode(); err != nil {
		t.Fatal(err)
	}
	gone := time.Now()
	l.Await("the others have had time to take over", func() bool {
		for _, n := range l.Nodes() {
			if n != alone && l.health(n, "/primary") == http.StatusOK {
				t.Fatalf("%s leads, and may lack what was acknowledged", n.Name())
			}
		}
		return time.Since(gone) > 3*l.TTL()
	})
	l.Await(first.Name()+" says why it doesn't", func() bool { // between two decisions it reports that it is comparing
		return own(l.member(first), "status") == "following a different leader because i am not the healthiest node"
	})
	if err := alone.PowerOn(); err != nil {
		t.Fatal(err)
	}
	l.Whole()
	if l.Leader != alone {
		t.Fatalf("%s leads now", l.Leader.Name())
	}
	if err := w.Await(l.Ctx, 50, time.Since(origin)); err != nil {
		t.Fatal(err)
	}

	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode_strict=true")
	if err := l.Leader.AwaitSetting(l.Ctx, "synchronous_standby_names", events.SyncHolder); err != nil {
		t.Fatal(err)
	}
	// New sessions show the setting before commits obey it. That depends on the checkpointer, which may be busy.
	l.Await("in strict mode no commit is acknowledged without a standby", func() bool {
		brief, cancel := context.WithTimeout(l.Ctx, time.Second)
		defer cancel()
		return w.Await(brief, 1, time.Since(origin)) != nil
	})
	l.tagNoSync(first, false)
	if standby := l.synchronous(); standby != first {
		t.Errorf("%s is synchronous, and tagged nosync", standby.Name())
	}
	if err := w.Await(l.Ctx, 50, time.Since(origin)); err != nil {
		t.Fatal(err)
	}
	stop()
	if l.missing(w) > 0 {
		t.Error("acknowledged rows are lost")
	}
	l.replays()
}
