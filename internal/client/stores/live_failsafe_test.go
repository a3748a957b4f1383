package stores

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The store is down for several ttl in failsafe mode. The primary accepts every write, because all members confirm it.
// It stays the leader when the store is back, although the leases have expired. If one member is missing, or the mode
// is off, it is stopped before its deadline. There are never two primaries.
func TestFailsafeModeOnEtcd(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute or two: real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	if _, err := etcdtest.Find(etcdtest.V37); err != nil { // else it is in this user's reach
		t.Setenv(etcdtest.V37.Variable(), filepath.Join(filepath.Dir(pgtest.Binary(t, "regent")), "etcd"))
	}
	etcd := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37, Servers: 1})
	w := failsafeCluster(t, ctx, sandbox.Options{Store: fmt.Sprintf("etcd3:\n  hosts: ['%s']\n", strings.Join(etcd.URLs(), "', '"))})
	w.silence = func() error { return etcd.Signal(0, syscall.SIGSTOP) }
	w.speak = func() error { return etcd.Signal(0, syscall.SIGCONT) }
	w.play()
}

// The same on the embedded store, with most voters frozen. They are witnesses, because a member whose agent is gone
// can't answer failsafe requests.
func TestFailsafeModeWithoutTheMajorityOfTheEmbeddedStore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute or two: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	w := failsafeCluster(t, ctx, sandbox.Options{Nodes: 2, Witnesses: 3})
	signal := func(sig syscall.Signal) func() error {
		return func() error {
			for _, p := range w.cluster.Witnesses() {
				if err := p.Signal(sig); err != nil {
					return err
				}
			}
			return nil
		}
	}
	w.silence, w.speak = signal(syscall.SIGSTOP), signal(syscall.SIGCONT)
	w.play()
}

// failsafeTrial is a cluster in failsafe mode, whose store can be made unreachable.
type failsafeTrial struct {
	*trial
	silence, speak func() error
}

// failsafeCluster starts such a cluster, with a ttl that failsafe mode accepts.
func failsafeCluster(t *testing.T, ctx context.Context, o sandbox.Options) *failsafeTrial {
	t.Helper()
	o.TTL, o.LoopWait, o.RetryTimeout = 8*time.Second, time.Second, time.Second
	return &failsafeTrial{trial: powerOn(t, ctx, o)}
}

func (w *failsafeTrial) play() {
	primary := w.settled()
	w.Logf("%.1f s: a primary, and all others stream", time.Since(w.began).Seconds())
	w.mode(primary, true)
	w.underLoad(func() {
		w.keepsWriting(primary)
		w.stopsWithoutAMember(w.settled())
		w.mode(w.settled(), false)
		w.stopsWithoutTheMode(w.settled())
	})
}

// mode switches failsafe mode, and waits until every member shows the key that follows from it.
func (w *failsafeTrial) mode(primary *sandbox.Node, on bool) {
	w.Helper()
	if err := primary.PatchConfig(w.ctx, fmt.Sprintf(`{"failsafe_mode":%v}`, on)); err != nil {
		w.Fatal(err)
	}
	want := 0
	if on {
		want = len(w.cluster.Nodes())
	}
	for _, n := range w.cluster.Nodes() {
		w.until(fmt.Sprintf("%s to show that failsafe mode is %v", n.Name(), on), func() bool { return len(w.failsafeKey(n)) == want })
	}
}

func (w *failsafeTrial) failsafeKey(n *sandbox.Node) map[string]string {
	req, err := http.NewRequestWithContext(w.ctx, http.MethodGet, n.RESTURL()+"/failsafe", nil)
	if err != nil {
		w.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	var key map[string]string
	if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(&key) != nil {
		return nil
	}
	return key
}

func (w *failsafeTrial) until(what string, holds func() bool) {
	w.Helper()
	for !holds() {
		w.wait(50 * time.Millisecond)
		if w.ctx.Err() != nil {
			w.Fatalf("wait for %s: %v", what, w.ctx.Err())
		}
	}
}

func (w *failsafeTrial) active(n *sandbox.Node) bool {
	samples, err := n.Metrics(w.ctx)
	if err != nil {
		return false
	}
	for _, s := range samples {
		if s.Name == "patroni_failsafe_mode_is_active" {
			return s.Value == 1
		}
	}
	return false
}

func (w *failsafeTrial) do(f func() error) {
	w.Helper()
	if err := f(); err != nil {
		w.Fatal(err)
	}
}

// keepsWriting checks that three ttl without the store cost no write, even though a replica's agent is killed and
// restarted meanwhile.
func (w *failsafeTrial) keepsWriting(primary *sandbox.Node) {
	w.Helper()
	if err := w.writer.Await(w.ctx, 1, 0); err != nil {
		w.Fatal(err)
	}
	from := time.Now()
	w.do(w.silence)
	for _, n := range w.cluster.Nodes() {
		w.until("failsafe mode at work in "+n.Name(), func() bool { return w.active(n) })
	}
	w.Logf("%.1f s after the store fell silent, all members say that failsafe mode is at work", time.Since(from).Seconds())
	// An agent that starts without the store still answers failsafe requests, because its journal remembers the mode.
	if err := w.another(primary).KillAgent(); err != nil {
		w.Fatal(err)
	}
	w.wait(time.Until(from.Add(3 * w.cluster.TTL())))
	if !w.active(primary) {
		w.Errorf("after three ttl failsafe mode isn't at work in %s", primary.Name())
	}
	w.do(w.speak)
	w.until("the store to confirm the lease", func() bool { return w.leadsByTheStore(primary) })
	if now := w.settled(); now != primary {
		w.Errorf("the leadership went from %s to %s", primary.Name(), now.Name())
	}
	// A demotion and the recovery from it would take far longer than any write on a busy host.
	if gap := w.gapSince(from); gap > w.cluster.TTL()/2 {
		w.Errorf("for %v no write was acknowledged", gap)
	} else {
		w.Logf("%v without the store: the longest time without an acknowledged row was %v", 3*w.cluster.TTL(), gap)
	}
}

// leadsByTheStore reports whether the status line is that of a leader with a confirmed lease.
func (w *failsafeTrial) leadsByTheStore(n *sandbox.Node) bool {
	req, err := http.NewRequestWithContext(w.ctx, http.MethodGet, n.RESTURL()+"/patroni", nil)
	if err != nil {
		w.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	var says struct {
		Regent struct {
			Status string `json:"status"`
		} `json:"regent"`
	}
	return json.NewDecoder(resp.Body).Decode(&says) == nil && strings.Contains(says.Regent.Status, "the leader with the lock")
}

// another is a member that isn't the primary.
func (w *failsafeTrial) another(primary *sandbox.Node) *sandbox.Node {
	if n := w.cluster.Nodes()[0]; n != primary {
		return n
	}
	return w.cluster.Nodes()[1]
}

// stopsWithoutAMember checks that the primary stops when one member is gone, because its promise expires.
func (w *failsafeTrial) stopsWithoutAMember(primary *sandbox.Node) {
	w.Helper()
	other := w.another(primary)
	w.do(w.silence)
	w.until("failsafe mode at work", func() bool { return w.active(primary) })
	other.PowerOff()
	if err := other.KillAgent(); err != nil {
		w.Fatal(err)
	}
	w.stops(primary, "the agent of "+other.Name()+" was killed", 0)
	w.do(w.speak)
	if err := other.PowerOn(); err != nil {
		w.Fatal(err)
	}
	w.settled()
}

func (w *failsafeTrial) stopsWithoutTheMode(primary *sandbox.Node) {
	w.Helper()
	w.do(w.silence)
	// The last renewal is at most a quarter of the local lease old, and a tenth of the ttl is reserved for the stop.
	w.stops(primary, "the store fell silent, with failsafe mode off", w.cluster.TTL()/2)
	w.do(w.speak)
	w.settled()
}

// stops checks that the primary's server is stopped within a ttl, but not before its lease can have ended.
func (w *failsafeTrial) stops(primary *sandbox.Node, since string, least time.Duration) {
	w.Helper()
	from := time.Now()
	pid, ok := primary.PostmasterPID()
	if !ok {
		w.Fatalf("%s has no server", primary.Name())
	}
	w.until("the primary to be stopped", func() bool { now, runs := primary.PostmasterPID(); return !runs || now != pid })
	if took := time.Since(from); took < least || took > w.cluster.TTL()+time.Second {
		w.Errorf("%s, and %s was stopped %v later", since, primary.Name(), took)
	} else {
		w.Logf("%s: %s was stopped %v later", since, primary.Name(), took)
	}
}
