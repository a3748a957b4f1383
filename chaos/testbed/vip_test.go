package testbed

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// tooLate is less than regent.stop_wait. A new primary's callback waits that long if it doesn't learn that the old
// primary's callback has finished.
const tooLate = 5 * time.Second

// address tracks a virtual IP: which host has it, and which PostgreSQL answers there.
type address struct {
	w      *world
	addr   string
	frozen *sandbox.Frozen // processes to thaw after the address has moved

	mu       sync.Mutex // guards what follows
	left     map[string]time.Time
	answered map[string]time.Time // first, since the latest change began
	twice    map[string]bool      // pairs of hosts that had it at once
}

// The virtual IP of docs/examples/vip.sh follows the primary at once, whatever happens to the old primary. It is never
// on two hosts.
func TestAnAddressMovesWithThePrimary(t *testing.T) {
	t.Run("all callbacks", func(t *testing.T) { moves(t, "on_start", "on_stop", "on_restart", "on_role_change") })
	t.Run("no on_stop", func(t *testing.T) {
		testset.OnlyAll(t)
		moves(t, "on_start", "on_restart", "on_role_change")
	})
}

func moves(t *testing.T, callbacks ...string) {
	need(t)
	pgtest.Tool(t, "ip", "/usr/sbin/ip")
	pgtest.Tool(t, "arping", "/usr/bin/arping")
	a := &address{addr: FreeAddr, left: map[string]time.Time{}, answered: map[string]time.Time{}, twice: map[string]bool{}}
	section := "callbacks:\n"
	for _, on := range callbacks {
		section += fmt.Sprintf("  %s: %s %s %s\n", on, pgtest.Binary(t, "vip.sh"), a.addr, SegmentDevice)
	}
	w, old := raise(t, Options{Segment: true, Cluster: sandbox.Options{
		TTL: 4 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second, Postgres: section,
	}})
	a.w = w
	var work sync.WaitGroup
	ctx, stop := context.WithCancel(w.ctx)
	work.Go(func() { a.watch(ctx) })
	work.Go(func() { a.knock(ctx) })
	defer work.Wait()
	defer stop()
	a.await(old)

	testcluster.Must(t, old.PatchConfig(w.ctx, `{"primary_start_timeout": 0}`))
	old = a.move("switchover", old, func() error {
		_, err := old.Switchover(w.ctx, old.Name(), "")
		return err
	})
	old = a.move("PostgreSQL killed", old, old.KillPostmaster)
	old = a.move("agent stopped", old, func() error { return old.StopAgent(w.ctx) })
	old = a.move("agent killed for good", old, func() error { old.PowerOff(); return old.KillAgent() })
	if !slices.Contains(callbacks, "on_stop") {
		return
	}
	old = a.move("host cut off", old, func() error {
		_, err := w.Cut(Partition{Hosts: []string{old.Name()}})
		return err
	})
	a.move("agent hangs", old, func() error {
		var err error
		a.frozen, err = old.Freeze(sandbox.Agent)
		return err
	})
}

// move does something to the primary and waits until the address leads to the next one.
func (a *address) move(what string, old *sandbox.Node, do func() error) *sandbox.Node {
	a.w.Helper()
	a.mu.Lock()
	clear(a.answered)
	a.mu.Unlock()
	began := time.Now()
	if err := do(); err != nil {
		a.w.Fatalf("%s: %v", what, err)
	}
	now := a.w.other(old)
	answered := a.await(now)
	promoted := a.w.promoted(now, began)
	a.mu.Lock()
	left := a.left[old.Name()]
	a.mu.Unlock()
	late := answered.Sub(promoted)
	a.w.Logf("%-22s %s had it until %4d ms, %s was promoted at %4d ms, and the address answered there after %3d ms (goal: 500)", what+":",
		old.Name(), left.Sub(began).Milliseconds(), now.Name(), promoted.Sub(began).Milliseconds(), late.Milliseconds())
	if late > tooLate {
		a.w.Errorf("%s: the address answered %v after the promotion", what, late)
	}
	testcluster.Must(a.w.T, a.w.Net.HealAll(), old.PowerOn())
	if a.frozen != nil {
		a.frozen.Thaw()
	}
	now = a.w.whole()
	a.mu.Lock()
	defer a.mu.Unlock()
	for pair := range a.twice {
		a.w.Errorf("%s: %s had the address at once", what, pair)
	}
	clear(a.twice)
	return now
}

// promoted is when a member was first seen out of recovery.
func (w *world) promoted(n *sandbox.Node, since time.Time) time.Time {
	w.Helper()
	for _, s := range w.watcher.Spans() {
		if at := w.origin.Add(s.FirstAnswered); s.Node == n.Name() && s.Role == workload.Primary && at.After(since) {
			return at
		}
	}
	w.Fatalf("%s was never promoted", n.Name())
	return time.Time{}
}

// await waits until a member answers at the address, and takes writes there.
func (a *address) await(n *sandbox.Node) time.Time {
	a.w.Helper()
	port, _, _ := n.Ports()
	for {
		a.mu.Lock()
		at := a.answered[n.Name()]
		a.mu.Unlock()
		if !at.IsZero() {
			conn, err := pgx.Connect(a.w.ctx, a.w.Cluster.DSNAt(net.JoinHostPort(a.addr, strconv.Itoa(port)))+"&target_session_attrs=read-write")
			if err != nil {
				a.w.Fatalf("%s at the address: %v", n.Name(), err)
			}
			testcluster.Must(a.w.T, conn.Close(a.w.ctx))
			return at
		}
		if !wait(a.w.ctx) {
			a.w.Fatalf("%s doesn't answer at the address", n.Name())
		}
	}
}

// watch continuously polls which hosts have the address.
func (a *address) watch(ctx context.Context) {
	var before []string
	for ctx.Err() == nil {
		var now []string
		for _, n := range a.w.Cluster.Nodes() {
			has, err := a.w.Host(n.Name()).Has(a.addr)
			if err != nil {
				a.w.Error(err)
				return
			}
			if has {
				now = append(now, n.Name())
				a.mu.Lock()
				a.left[n.Name()] = time.Now()
				a.mu.Unlock()
			}
		}
		// The address may move while the hosts are polled one by one. Two equal polls in a row rule that out.
		if pair := strings.Join(now, " and "); len(now) > 1 && pair == strings.Join(before, " and ") {
			a.mu.Lock()
			a.twice[pair] = true
			a.mu.Unlock()
		}
		before = now
		pause(ctx, 2*time.Millisecond)
	}
}

// knock continuously connects to the address. The port identifies the member, because no two share one.
func (a *address) knock(ctx context.Context) {
	d := net.Dialer{Timeout: 50 * time.Millisecond}
	for ctx.Err() == nil {
		for port, name := range a.w.Cluster.PortNames() {
			c, err := d.DialContext(ctx, "tcp", net.JoinHostPort(a.addr, strconv.Itoa(port)))
			if err != nil {
				continue
			}
			_ = c.Close() // nothing was said
			a.mu.Lock()
			if a.answered[name].IsZero() {
				a.answered[name] = time.Now()
			}
			a.mu.Unlock()
		}
		pause(ctx, 5*time.Millisecond)
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
