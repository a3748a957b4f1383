package stores

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Agents form a cluster on Consul, with Patroni's keys and one session each of half the ttl. Commands and switchovers
// work as on any store. The agents reach Consul through an agent in client mode, whose restart causes no outage.
// Destroying the primary's session causes a failover.
func TestAgentsOnConsul(t *testing.T) {
	if testing.Short() {
		t.Skip("takes half a minute: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	server := consultest.Start(t, "c0", nil)
	agent := consultest.StartClient(t, "c1", server, nil)
	cluster := testcluster.New(t, sandbox.Options{
		Store: fmt.Sprintf("consul:\n  host: %s\n  register_service: true\n", agent.HTTP),
		TTL:   20 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	})
	began := time.Now()
	if err := cluster.PowerOn(); err != nil {
		t.Fatal(err)
	}
	primary, err := cluster.AwaitStreaming(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%.1f s: a primary and two replicas", time.Since(began).Seconds())
	client, err := api.NewClient(&api.Config{Address: server.HTTP, Scheme: "http"})
	if err != nil {
		t.Fatal(err)
	}
	oneSessionEach(t, client, primary)
	for _, args := range [][]string{
		{"-c", primary.ConfigFile(), "list"}, {"-d", "consul://" + server.HTTP, "list", "demo"},
	} {
		out, err := exec.CommandContext(ctx, pgtest.Binary(t, "regent"), args...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), primary.Name()) || !strings.Contains(string(out), "Leader") {
			t.Errorf("regent %v: %v\n%s", args, err, out)
		}
	}

	to := cluster.Nodes()[0]
	if to == primary {
		to = cluster.Nodes()[1]
	}
	began = time.Now()
	if answer, err := primary.Switchover(ctx, primary.Name(), to.Name()); err != nil {
		t.Fatalf("%v: %s", err, answer)
	}
	now, err := cluster.AwaitStreaming(ctx)
	if err != nil || now != to {
		t.Fatalf("switched over to %s: %v, %v", to.Name(), now, err)
	}
	t.Logf("switchover: all stream again after %.1f s", time.Since(began).Seconds())
	oneSessionEach(t, client, to)
	w := &trial{T: t, ctx: ctx, cluster: cluster, began: time.Now()}
	w.underLoad(func() {
		w.restartConsul(client, agent, to)
		w.endSession(client, to)
	})
	w.kept()
}

// restartConsul restarts the agent in client mode that everybody talks to, as its service would:
// the primary stays, and goes on writing.
func (w *trial) restartConsul(client *api.Client, agent *consultest.Server, primary *sandbox.Node) {
	w.Helper()
	w.writes()
	pid, _ := primary.PostmasterPID()
	from := time.Now()
	if err := errors.Join(agent.Signal(syscall.SIGTERM, true), agent.Start()); err != nil {
		w.Fatal(err)
	}
	before := w.key(client, "status").ModifyIndex
	w.until("the primary writes to Consul again", func() bool { return w.key(client, "status").ModifyIndex > before })
	if now := w.settled(); now != primary {
		w.Errorf("Consul's agent was restarted, and the leadership went from %s to %s", primary.Name(), now.Name())
	}
	if now, _ := primary.PostmasterPID(); now != pid {
		w.Errorf("postmaster %d was replaced by %d", pid, now)
	}
	w.Logf("Consul's agent was restarted: the longest time without an acknowledged row was %v", w.gapSince(from))
}

// endSession destroys the session that holds the leader key. The others see that the leader wrote a moment ago, and
// leave the key to a member that has all acknowledged commits.
func (w *trial) endSession(client *api.Client, primary *sandbox.Node) {
	w.Helper()
	w.writes()
	from, old := time.Now(), w.key(client, "leader").Session
	if _, err := client.Session().Destroy(old, nil); err != nil {
		w.Fatal(err)
	}
	w.until("a member holds the leader key again", func() bool {
		now := w.key(client, "leader").Session
		return now != "" && now != old
	})
	w.writes()
	now := w.settled()
	w.Logf("the session of %s was ended: %s leads, the longest time without an acknowledged row was %v", primary.Name(), now.Name(),
		w.gapSince(from))
}

// key is one of the cluster's as Consul has it, empty if it isn't there.
func (w *trial) key(client *api.Client, name string) api.KVPair {
	w.Helper()
	pair, _, err := client.KV().Get("service/demo/"+name, (&api.QueryOptions{RequireConsistent: true}).WithContext(w.ctx))
	if err != nil {
		w.Fatal(err)
	}
	if pair == nil {
		return api.KVPair{}
	}
	return *pair
}

func (w *trial) until(what string, is func() bool) {
	w.Helper()
	for !is() {
		w.wait(20 * time.Millisecond)
		if w.ctx.Err() != nil {
			w.Fatalf("it never came about: %s", what)
		}
	}
}

// writes waits for rows that are acknowledged from now on.
func (w *trial) writes() {
	w.Helper()
	if err := w.writer.Await(w.ctx, 100, time.Since(w.began)); err != nil {
		w.Fatal(err)
	}
}

// oneSessionEach checks that one session holds both the leader key and the leader's member key.
func oneSessionEach(t *testing.T, client *api.Client, primary *sandbox.Node) {
	t.Helper()
	pairs, _, err := client.KV().List("service/demo/", &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.Fatal(err)
	}
	held := map[string]string{}
	var keys []string
	for _, p := range pairs {
		key := strings.TrimPrefix(p.Key, "service/demo/")
		keys, held[key] = append(keys, key), p.Session
		if key == "leader" && string(p.Value) != primary.Name() {
			t.Errorf("the leader key says %s, not %s", p.Value, primary.Name())
		}
	}
	if held["leader"] == "" || held["leader"] != held["members/"+primary.Name()] {
		t.Errorf("the leader key is held by session %q, its holder's member key by %q", held["leader"], held["members/"+primary.Name()])
	}
	for _, want := range []string{"config", "initialize", "leader", "members/n1", "members/n2", "members/n3", "status"} {
		if !slices.Contains(keys, want) {
			t.Errorf("there is no key %s among %v", want, keys)
		}
	}
	sessions, _, err := client.Session().List(nil)
	if err != nil || len(sessions) != 3 {
		t.Errorf("%d sessions, want one for each of three agents: %v", len(sessions), err)
	}
	for _, s := range sessions {
		if s.TTL != "10s" || s.Behavior != "delete" || !strings.HasPrefix(s.Name, "demo-n") {
			t.Errorf("session %+v", s)
		}
	}
}
