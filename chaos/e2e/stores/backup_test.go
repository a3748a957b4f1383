package stores

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// backedUp is a cluster whose primary has made a backup, with a command that does nothing.
type backedUp struct {
	testcluster.Kit
	maker *sandbox.Node
}

func newBackedUp(t *testing.T, o sandbox.Options) *backedUp {
	o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	t.Cleanup(cancel)
	b := &backedUp{Cluster: testcluster.New(t, o), T: t, Ctx: ctx}
	for _, n := range b.Nodes() {
		b.configure(n)
	}
	b.Must(b.PowerOn())
	var err error
	b.maker, err = b.AwaitStreaming(ctx)
	b.Must(err)
	b.allSay(`"backup-missing"`)
	b.regent("backup")
	b.allSay(" s ago on " + b.maker.Name())
	return b
}

func (b *backedUp) configure(n *sandbox.Node) {
	b.Must(n.AmendConfig("\nregent:\n", "\nregent:\n  backup: {command: 'true'}\n"))
}

// regent repeats a command until it succeeds.
func (b *backedUp) regent(args ...string) {
	b.T.Helper()
	for {
		cmd := b.Command(b.maker, args...)
		cmd.Env = []string{"KUBECONFIG=" + b.Kubeconfig()}
		out, err := b.maker.Run(cmd)
		if err == nil {
			return
		}
		if sandbox.Pause(b.Ctx, time.Second) != nil {
			b.T.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
}

// allSay waits until the assessment of each running agent has the text.
func (b *backedUp) allSay(text string) {
	b.T.Helper()
	for _, n := range b.Nodes() {
		for _, runs := n.AgentPID(); runs; {
			_, body, err := n.Get(b.Ctx, "/assessment")
			if strings.Contains(string(body), text) {
				break
			}
			if sandbox.Pause(b.Ctx, 200*time.Millisecond) != nil {
				b.T.Fatalf("%s does not say %s: %v\n%s", n.Name(), text, err, body)
			}
		}
	}
}

// outlives loses the member that made the backup, and restarts the other agents.
func (b *backedUp) outlives() {
	b.T.Helper()
	b.Must(b.maker.KillNode())
	for _, n := range b.Nodes() {
		if n != b.maker {
			b.Must(n.StopAgent(b.Ctx))
			b.Must(n.PowerOn())
			b.Must(n.AwaitHealthy(b.Ctx))
		}
	}
	b.allSay(" ago on " + b.maker.Name())
}

func TestTheLastBackupIsKnownAfterAMigration(t *testing.T) {
	testset.OnlyAll(t)
	etcd := storeServer(t, sandbox.Etcd3Store, etcdtest.Binary(t, etcdtest.V34))
	b := newBackedUp(t, sandbox.Options{})
	for _, n := range b.Nodes() {
		b.Must(n.NameStores("", etcd.Section()))
		b.configure(n)
	}
	b.regent("reload", "demo", "--force")
	b.regent("dcs", "move", "--force")
	b.outlives()
}

func TestTheLastBackupIsKnownOnKubernetes(t *testing.T) {
	testset.OnlyAll(t)
	if _, err := kube.Find(); err != nil {
		pgtest.Need(t, err.Error())
	}
	s, err := sandbox.StartStores(t.Context(), sandbox.StoreOptions{
		Kind: sandbox.EndpointsStore, Program: etcdtest.Binary(t, etcdtest.V34), Dir: filepath.Join(t.TempDir(), "store"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	newBackedUp(t, sandbox.Options{Kubernetes: s.Kubernetes}).outlives()
}
