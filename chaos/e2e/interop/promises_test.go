package interop

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

// Patroni 3 treats quorum mode as off. In a cluster with such a member, Regent refuses to turn quorum mode on. If
// something else has turned it on, Regent reports that, also after a restart.
func TestQuorumModeIsRefusedBesideAnOldPatroni(t *testing.T) {
	testcluster.Parallel(t)
	onlyPatroni302(t, "the old Patroni of this test is 3.0.2")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c, patroni, regent := duo(t, ctx)
	const reason = "n1 is Patroni 3.0.2, which treats that as off"
	if err := regent.PatchConfig(ctx, `{"synchronous_mode":"quorum"}`); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("PATCH /config: %v", err)
	}
	if _, err := c.Patronictl(ctx, patroni, edit("-s", "synchronous_mode=quorum")...); err != nil {
		t.Fatal(err)
	}
	const text = "acknowledged writes may be lost"
	logs := func(times int) {
		t.Helper()
		for strings.Count(regent.Tail(1000), text) < times {
			if !wait(ctx) {
				t.Fatalf("the agent doesn't say %q", text)
			}
		}
	}
	logs(1)
	if err := errors.Join(regent.StopAgent(ctx), regent.PowerOn()); err != nil {
		t.Fatal(err)
	}
	logs(2)
	if _, err := c.AwaitStreaming(ctx); err != nil {
		t.Error(err)
	}
}

// duo is a cluster on etcd of a Patroni, which leads, and a Regent, which streams from it.
func duo(t *testing.T, ctx context.Context) (c *Cluster, patroni, regent *sandbox.Node) {
	t.Helper()
	c = Start(t, Options{Store: "etcd3", Members: []sandbox.Program{p, r}})
	patroni, regent = c.Nodes()[0], c.Nodes()[1]
	if err := patroni.PowerOn(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitPrimary(ctx); err != nil {
		t.Fatal(err)
	}
	if err := regent.PowerOn(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitStreaming(ctx); err != nil {
		t.Fatal(err)
	}
	return c, patroni, regent
}
