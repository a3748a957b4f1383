package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// cacheStory is a cluster for checking its members' patroni.dynamic.json.
type cacheStory struct {
	*Cluster
	t   *testing.T
	ctx context.Context
}

func startCacheStory(t *testing.T, members ...sandbox.Program) cacheStory {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	w := cacheStory{Start(t, Options{Store: "etcd3", Members: members}), t, ctx}
	w.must(nil, w.PowerOn())
	return w
}

func (w cacheStory) must(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func cacheOf(n *sandbox.Node) string { return filepath.Join(n.DataDir(), "patroni.dynamic.json") }

// cached waits until the member's file has that text, and returns all of it.
func (w cacheStory) cached(n *sandbox.Node, text string) string {
	w.t.Helper()
	for {
		all, err := os.ReadFile(cacheOf(n))
		if strings.Contains(string(all), text) {
			return string(all)
		}
		if !wait(w.ctx) {
			w.t.Fatalf("the file of %s lacks %s: %q, %v", n.Name(), text, all, err)
		}
	}
}

// The runbook for Patroni: stop the member, delete the file, give it a new scope and bootstrap.dcs.standby_cluster, start it.
func TestAMemberBecomesTheStandbyLeaderOfANewCluster(t *testing.T) {
	testcluster.Parallel(t)
	w := startCacheStory(t, sandbox.Regent, sandbox.Regent)
	primary, err := w.AwaitStreaming(w.ctx)
	w.must(nil, err)
	n := w.Nodes()[0]
	if n == primary {
		n = w.Nodes()[1]
	}
	w.must(nil, primary.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"work_mem":"7MB"}}}`))
	w.cached(primary, `"work_mem": "7MB"`)
	w.cached(n, `"work_mem": "7MB"`)
	w.must(primary.Ask(w.ctx, "CREATE TABLE t AS SELECT 1 AS n"))
	identity := filepath.Join(n.DataDir(), "pg_wal", "archive_status", "regent.id")
	before, err := os.ReadFile(identity)
	w.must(nil, err)

	w.must(nil, n.StopAgent(w.ctx))
	w.must(nil, os.Remove(cacheOf(n)))
	port, _, _ := primary.Ports()
	w.must(nil, n.AmendConfig("scope: demo\n", "scope: second\n"))
	w.must(nil, n.AmendConfig("  dcs:\n", fmt.Sprintf("  dcs:\n    standby_cluster: {host: 127.0.0.1, port: %d}\n", port)))
	w.must(nil, n.PowerOn())

	w.must(sandbox.AwaitStandbyLeader(w.ctx, n))
	w.must(primary.Ask(w.ctx, "UPDATE t SET n = 2"))
	w.must(nil, n.AwaitAnswer(w.ctx, "SELECT n FROM t WHERE pg_is_in_recovery()", "2"))
	w.must(nil, n.AwaitSetting(w.ctx, "work_mem", "4MB"))
	if text := w.cached(n, `"standby_cluster": {"host": "127.0.0.1"`); strings.Contains(text, "work_mem") {
		t.Errorf("the old scope's settings are back: %s", text)
	}
	if after, err := os.ReadFile(identity); string(after) != string(before) {
		t.Errorf("the data was replaced: %v", err)
	}
}

// Each new scope is an empty store.
func TestPatronisFileCarriesTheSettingsBothWays(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := startCacheStory(t, sandbox.Patroni)
	n, err := w.AwaitPrimary(w.ctx)
	w.must(nil, err)
	w.must(w.AwaitKeys(w.ctx, has("leader", n.Name())))
	w.must(nil, n.PatchConfig(w.ctx, `{"note":"é, \"a\": b","postgresql":{"parameters":{"work_mem":"7MB"}}}`))
	patronis := w.cached(n, `"work_mem": "7MB"`)
	move := func(to sandbox.Program, from, scope, want string) {
		t.Helper()
		w.must(nil, n.StopAgent(w.ctx))
		n.RunAs(to)
		w.must(nil, n.AmendConfig("scope: "+from+"\n", "scope: "+scope+"\n"))
		w.must(nil, n.PowerOn())
		w.must(w.AwaitPrimary(w.ctx))
		w.must(nil, n.AwaitSetting(w.ctx, "work_mem", want))
		for {
			if shown, _ := w.Regent(w.ctx, n, "show-config"); strings.Contains(shown, want) {
				return
			}
			if !wait(w.ctx) {
				t.Fatalf("%s does not write the settings to the store", to)
			}
		}
	}
	move(sandbox.Regent, "demo", "second", "7MB")
	w.must(nil, n.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"work_mem":"8MB"}}}`))
	if got, want := w.cached(n, "8MB"), strings.Replace(patronis, "7MB", "8MB", 1); got != want {
		t.Errorf("Regent writes\n%s\nand Patroni\n%s", got, want)
	}
	move(sandbox.Patroni, "second", "third", "8MB")
}

func TestTheFileComesBackAfterAReinitAndAfterDamage(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := startCacheStory(t, sandbox.Regent, sandbox.Regent)
	primary, err := w.AwaitStreaming(w.ctx)
	w.must(nil, err)
	n := w.Nodes()[0]
	if n == primary {
		n = w.Nodes()[1]
	}
	for _, each := range w.Nodes() {
		w.cached(each, `"ttl": 20`)
		w.must(nil, os.Remove(cacheOf(each))) // so that no copy brings it
	}
	w.must(nil, n.Reinitialize(w.ctx))
	w.cached(n, `"ttl": 20`)

	w.must(w.AwaitStreaming(w.ctx))
	w.must(nil, n.StopAgent(w.ctx))
	w.must(nil, os.WriteFile(cacheOf(n), []byte(`{"ttl": `), 0o600))
	w.must(nil, n.PowerOn())
	w.cached(n, `"ttl": 20`)
	if log, err := os.ReadFile(n.LogFile()); !strings.Contains(string(log), "patroni.dynamic.json is ignored") {
		t.Errorf("the log has no warning: %v", err)
	}
	w.must(nil, n.StopAgent(w.ctx))
	w.must(w.Regent(w.ctx, n, "journal", "replay"))
}

// The store loses its keys while the agent is stopped. The journal has the settings too, and must not bring them back.
func TestDeletingTheFileForgetsTheSettings(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := startCacheStory(t, sandbox.Regent)
	n, err := w.AwaitStreaming(w.ctx)
	w.must(nil, err)
	w.must(w.AwaitKeys(w.ctx, has("status", "optime")))
	w.must(nil, n.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"work_mem":"7MB"}}}`))
	for _, deleted := range []bool{false, true} {
		w.cached(n, "7MB")
		w.must(nil, n.StopAgent(w.ctx))
		if deleted {
			w.must(nil, os.Remove(cacheOf(n)))
		}
		w.must(nil, w.Store.(etcdStore).server.Use(w.ctx, 0, func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(base), RangeEnd: []byte(base + "~")})
			return err
		}))
		w.must(nil, n.PowerOn())
		keys, err := w.AwaitKeys(w.ctx, has("config", `"ttl"`))
		w.must(nil, err)
		if strings.Contains(keys["config"], "7MB") == deleted {
			t.Fatalf("the file was deleted: %v; the store has %s", deleted, keys["config"])
		}
	}
}
