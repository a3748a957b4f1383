package lostrows

import (
	"context"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The primary and its synchronous standby fail together. The witnesses keep the DCS alive.
func TestAForcedFailoverInSynchronousModeSavesTheRows(t *testing.T) {
	testset.OnlyAll(t)
	for _, strict := range []string{"false", "true"} {
		t.Run("strict="+strict, func(t *testing.T) { forceAFailover(t, strict) })
	}
}

func forceAFailover(t *testing.T, strict string) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	members := testcluster.New(t, sandbox.Options{
		Sync: true, Witnesses: 2, TLS: true, Logins: sandbox.CertificateLogins,
		TTL: 30 * time.Second, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second,
	})
	c := &cluster{Cluster: members, T: t, Ctx: ctx}
	c.Must(members.PowerOn())
	old, err := members.AwaitStreaming(ctx)
	c.Must(err)
	c.sh(old, "regent edit-config --force -s synchronous_mode_strict="+strict)
	synchronous, err := members.AwaitSyncStandby(ctx)
	c.Must(err)
	heir := members.Nodes()[slices.IndexFunc(members.Nodes(), func(n *sandbox.Node) bool { return n != old && n != synchronous })]
	kill := func(nodes ...*sandbox.Node) {
		for _, n := range nodes {
			n.PowerOff()
			c.Must(n.KillNode())
		}
	}
	kill(heir)
	_, err = old.Ask(ctx, "CREATE TABLE "+table+" AS SELECT generate_series(1, 7) AS id")
	c.Must(err)
	kill(old, synchronous)

	c.Must(heir.PowerOn())
	c.Await("the forced failover succeeds", func() bool {
		_ = heir.Failover(ctx, heir.Name()) // it is refused until the member is up
		answer, _ := heir.Ask(ctx, "SELECT pg_is_in_recovery()::text")
		return answer == "false"
	})
	c.Must(old.PowerOn())
	c.Must(synchronous.PowerOn())
	for _, n := range []*sandbox.Node{old, synchronous} {
		var note string
		c.Await("the list has the loss of "+n.Name(), func() bool {
			note = regexp.MustCompile(`Lost by ` + n.Name() + `.*`).FindString(c.sh(heir, "regent list"))
			return note != ""
		})
		if !regexp.MustCompile(`; 7 rows saved in `).MatchString(note) {
			t.Error(note)
		}
	}
	_, err = members.AwaitStreaming(ctx)
	c.Must(err)
}
