package stores

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.Prefer()
	testcluster.Main(m)
}

// TestAMoveBetweenStoresUnderAWriter migrates a real cluster under load from the embedded store to etcd, to Consul and
// back. There must be no second primary, no lost row, and no outage beyond what a busy host explains.
//
// During the migration to Consul the primary's agent is killed, and from then on the cluster is in synchronous mode.
// During the migration back, one member is down, and returns with its old configuration file. `make test-all` also
// migrates in the opposite direction.
func TestAMoveBetweenStoresUnderAWriter(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute or two: real clusters are left out of -short")
	}
	etcd := storeServer(t, sandbox.Etcd3Store, etcdtest.Binary(t, etcdtest.V34))
	consul := storeServer(t, sandbox.ConsulStore, consultest.Binary(t))
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	c := testcluster.New(t, sandbox.Options{
		TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second, RestartAfter: 100 * time.Millisecond,
		Logins: sandbox.PeerLogins, Rejoin: sandbox.RewindAsOwnRole, Watchdog: true, ClientCertificates: true,
	})
	if err := c.PowerOn(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitStreaming(ctx); err != nil {
		t.Fatal(err)
	}
	load := testbed.NewLoad(c, workload.WriterConfig{})
	regent := pgtest.Binary(t, "regent")
	raft := func(n *sandbox.Node) string { return n.RaftSection() }
	at := func(s *sandbox.StoreServer) func(*sandbox.Node) string {
		return func(*sandbox.Node) string { return s.Section() }
	}
	legs := []leg{
		{name: "raft to etcd3", from: raft, to: at(etcd), late: testset.Extra(t, "a member returns when the old store has closed")},
		{name: "etcd3 to consul in synchronous mode, the agent of the primary killed", from: at(etcd), to: at(consul), kill: true, sync: true},
		{name: "consul to raft", from: at(consul), to: raft, late: true},
	}
	if testset.Extra(t, "the other three directions") {
		legs = append(legs,
			leg{name: "raft to consul, named by a file", from: raft, to: at(consul), file: filepath.Join(t.TempDir(), "consul.yml")},
			leg{name: "consul to etcd3", from: at(consul), to: at(etcd)},
			leg{name: "etcd3 to raft, the agent of the primary killed", from: at(etcd), to: raft, kill: true})
	}
	err := load.Run(ctx, func(ctx context.Context) error {
		for _, l := range legs {
			if l.sync {
				if err := c.Nodes()[0].PatchConfig(ctx, `{"synchronous_mode":true}`); err != nil {
					return err
				}
				if _, err := c.AwaitSyncStandby(ctx); err != nil {
					return err
				}
			}
			if err := l.check(ctx, t, c, load, regent); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func storeServer(t *testing.T, kind sandbox.StoreKind, program string) *sandbox.StoreServer {
	t.Helper()
	s, err := sandbox.StartStore(t.Context(), kind, program, filepath.Join(t.TempDir(), string(kind)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// leg is one migration between two stores.
type leg struct {
	name     string
	from, to func(*sandbox.Node) string
	kill     bool // kill the primary's agent during it
	late     bool // a replica is down during it
	sync     bool // synchronous mode is switched on before
	// file names the target for the command; empty: the members' files do.
	file string
}

// arguments of the command.
func (l leg) arguments(primary *sandbox.Node) ([]string, error) {
	args := []string{"dcs", "move", "-c", primary.ConfigFile(), "--force"}
	if l.file == "" {
		return args, nil
	}
	return append(args, "--to", l.file), os.WriteFile(l.file, []byte(l.to(primary)), 0o600)
}

// check runs the migration on a healthy cluster, waits until it is healthy again, and checks what the clients saw.
func (l leg) check(ctx context.Context, t *testing.T, c *sandbox.Cluster, load *testbed.Load, regent string) error {
	before, err := settle(ctx, c, load)
	if err != nil {
		return err
	}
	from := load.Now()
	if err := l.move(ctx, t, c, before, regent); err != nil {
		return err
	}
	after, err := settle(ctx, c, load)
	if err != nil {
		return err
	}
	e := load.Evidence(ctx, from)
	e.Fault = l.name
	if testset.Timed() {
		e.MaxOutage = 2 * time.Second
	}
	v := judge.Judge(e)
	t.Logf("%s: %.1f s, longest time without an insert %s, lost %d", l.name, (e.To - from).Seconds(), v.Outage.Length(), len(v.Lost))
	if !v.OK() && !v.Inconclusive() {
		t.Errorf("%s: %v", l.name, v.Violations)
	}
	if after != before {
		t.Errorf("%s: the leadership went from %s to %s", l.name, before.Name(), after.Name())
	}
	return nil
}

// settle returns the primary when all agents are healthy, all replicas stream and inserts are acknowledged.
func settle(ctx context.Context, c *sandbox.Cluster, load *testbed.Load) (*sandbox.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 28*time.Second+c.TTL())
	defer cancel()
	for _, n := range c.Nodes() {
		if err := n.AwaitHealthy(ctx); err != nil {
			return nil, err
		}
	}
	if err := load.AwaitSteady(ctx); err != nil {
		return nil, err
	}
	return c.AwaitStreaming(ctx)
}

func (l leg) move(ctx context.Context, t *testing.T, c *sandbox.Cluster, primary *sandbox.Node, regent string) (failed error) {
	for _, n := range c.Nodes() {
		if err := n.NameStores(l.from(n), l.to(n)); err != nil {
			return err
		}
	}
	file := primary.ConfigFile()
	if out, err := exec.CommandContext(ctx, regent, "reload", "-c", file, "demo", "--force").CombinedOutput(); err != nil {
		return fmt.Errorf("reload: %w: %s", err, out)
	}
	if l.late {
		late, back := awayFrom(c, primary)
		if err := late(ctx); err != nil {
			return err
		}
		defer func() { failed = errors.Join(failed, back(ctx)) }()
	}
	args, err := l.arguments(primary)
	if err != nil {
		return err
	}
	move := func(wait string) (string, error) {
		out, err := exec.CommandContext(ctx, regent, append(slices.Clip(args), "--wait", wait, "demo")...).CombinedOutput()
		return string(out), err
	}
	// A reload takes effect after its response. Until then the members report what they lack.
	out, err := move("0s")
	for ; err != nil && strings.Contains(out, "nothing was changed"); out, err = move("0s") {
		if sandbox.Pause(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("%w: %s", context.Cause(ctx), out)
		}
	}
	if l.kill {
		if err := primary.KillAgent(); err != nil {
			return err
		}
	}
	began := time.Now()
	out, err = move("60s")
	t.Logf("%s: the command took %.1f s:\n%s", l.name, time.Since(began).Seconds(), out)
	if err != nil {
		return fmt.Errorf("move: %w: %s", err, out)
	}
	for _, n := range c.Nodes() { // as an operator is told to
		if l.late && n == replica(c, primary) {
			continue
		}
		if err := n.NameStores(l.to(n), ""); err != nil {
			return err
		}
	}
	return nil
}

func replica(c *sandbox.Cluster, primary *sandbox.Node) *sandbox.Node {
	nodes := c.Nodes()
	if last := nodes[len(nodes)-1]; last != primary {
		return last
	}
	return nodes[0]
}

// awayFrom returns functions that cleanly stop a replica and start it again. Its file still names the old store,
// and the new one as the target.
func awayFrom(c *sandbox.Cluster, primary *sandbox.Node) (away, back func(context.Context) error) {
	n := replica(c, primary)
	away = func(ctx context.Context) error { return n.StopAgent(ctx) }
	back = func(ctx context.Context) error {
		before, err := os.ReadFile(n.LogFile())
		if err := errors.Join(err, n.PowerOn()); err != nil {
			return err
		}
		for {
			log, err := os.ReadFile(n.LogFile())
			if err != nil {
				return err
			}
			// Its PostgreSQL is down then, and the ports are looked at.
			if _, since, _ := strings.Cut(string(log[len(before):]), "the agent switches to it"); strings.Contains(since, "agent started") {
				if strings.Contains(since, "configuration refused") {
					return fmt.Errorf("%s ended on its way", n.Name())
				}
				return nil
			}
			if sandbox.Pause(ctx, 50*time.Millisecond) != nil {
				return fmt.Errorf("%s was not led on: %w", n.Name(), context.Cause(ctx))
			}
		}
	}
	return away, back
}
