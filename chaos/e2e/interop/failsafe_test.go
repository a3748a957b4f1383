package interop

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Failsafe mode works across agents. A Patroni primary keeps running without etcd because a Regent member confirms it,
// and vice versa.
func TestFailsafeModeInMixedClusters(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	c, patroni, regent := duo(t, ctx)
	if _, err := c.Patronictl(ctx, patroni, edit("-s", "failsafe_mode=true")...); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitKeys(ctx, has("failsafe", `"n1"`, `"n2"`)); err != nil {
		t.Fatal(err)
	}
	c.goesOnWithoutEtcd(ctx, patroni, regent)
	// All leases expired while etcd was down. Shortly after it is back, their keys disappear until the owners write them
	// again. Meanwhile patronictl finds no leader or no candidate.
	for now := patroni; now != regent; {
		said, refused := c.Patronictl(ctx, patroni, "switchover", "demo", "--leader", "n1", "--candidate", "n2", "--force")
		var err error
		if now, err = c.AwaitStreaming(ctx); err != nil || !wait(ctx) {
			t.Fatalf("%v: %s", errors.Join(err, ctx.Err(), refused), said)
		}
	}
	c.goesOnWithoutEtcd(ctx, regent, patroni)
}

// goesOnWithoutEtcd freezes etcd for longer than a ttl. The primary must stay primary, the other member must report
// that failsafe mode is active, and the cluster must be healthy afterwards.
func (c *Cluster) goesOnWithoutEtcd(ctx context.Context, primary, other *sandbox.Node) {
	c.tb.Helper()
	etcd := c.Store.(etcdStore).server
	pid, _ := primary.PostmasterPID()
	from := time.Now()
	if err := etcd.Signal(0, syscall.SIGSTOP); err != nil {
		c.tb.Fatal(err)
	}
	active := false
	for time.Since(from) < c.TTL()+c.TTL()/2 && wait(ctx) {
		samples, err := other.Metrics(ctx)
		for _, s := range samples {
			active = active || err == nil && s.Name == "patroni_failsafe_mode_is_active" && s.Value == 1
		}
	}
	if now, runs := primary.PostmasterPID(); !runs || now != pid {
		c.tb.Errorf("%s (%s) was stopped while etcd was away", primary.Name(), primary.Program())
	}
	if !active {
		c.tb.Errorf("%s (%s) never said that failsafe mode is at work", other.Name(), other.Program())
	}
	if err := etcd.Signal(0, syscall.SIGCONT); err != nil {
		c.tb.Fatal(err)
	}
	_, err := c.AwaitKeys(ctx, has("leader", primary.Name()))
	now, err2 := c.AwaitStreaming(ctx)
	if err = errors.Join(err, err2); err != nil {
		c.tb.Fatal(err)
	}
	if after, _ := primary.PostmasterPID(); now != primary || after != pid {
		c.tb.Errorf("%s (%s) led before, %s leads when etcd is back", primary.Name(), primary.Program(), now.Name())
	}
	c.tb.Logf("%s (%s) went on for %v without etcd", primary.Name(), primary.Program(), time.Since(from).Round(time.Second))
}

// Patroni ignores regent.takeover_in_failsafe. It exchanges promises with members that have it, and no
// early failover is possible until the last Patroni is replaced.
func TestEarlyFailoverInFailsafeModeWaitsForAllMembers(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	o := Options{Store: "etcd3", Members: []sandbox.Program{sandbox.Patroni, sandbox.Regent}}
	r := &rolling{Cluster: Start(t, o), t: t, ctx: ctx}
	old, current := r.Nodes()[0], r.Nodes()[1]
	synchronous := func(standby *sandbox.Node) {
		_, err := r.AwaitKeys(ctx, all(has("failsafe", `"n1"`, `"n2"`), has("sync", `"sync_standby":"`+standby.Name())))
		r.must(err)
	}
	r.must(old.PowerOn())
	_, err := r.AwaitKeys(ctx, has("leader", "n1"))
	r.must(errors.Join(err, current.PowerOn()))
	r.streaming()
	r.must(current.PatchConfig(ctx, `{"regent":{"takeover_in_failsafe":true}}`))
	r.must(old.PatchConfig(ctx, `{"failsafe_mode":true,"synchronous_mode":true}`))
	synchronous(current)
	r.load = r.Load(ctx)
	r.written()
	if r.takesOverEarly(current) {
		t.Error("the standby would take over from a primary that ignores the setting")
	}
	_, err = r.Regent(ctx, current, "switchover", "demo", "--candidate", "n2", "--force")
	r.must(err)
	synchronous(old)
	r.goesOnWithoutEtcd(ctx, current, old)
	for r.replace(old, sandbox.Regent); !r.takesOverEarly(old); {
		wait(ctx)
	}
	if figures, err := r.load.End(ctx); err != nil || figures.Lost != 0 {
		t.Errorf("%s, %v", figures, err)
	}
}

// takesOverEarly reports whether the standby says that it would not wait for a dead leader's lease.
func (r *rolling) takesOverEarly(n *sandbox.Node) bool {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.ctx, http.MethodGet, n.RESTURL()+"/report", nil)
	r.must(err)
	resp, err := http.DefaultClient.Do(req)
	r.must(err)
	var report map[string]any
	r.must(errors.Join(json.NewDecoder(resp.Body).Decode(&report), resp.Body.Close()))
	return report["takes_over"] != nil
}
