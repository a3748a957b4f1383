package interop

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// An exception in docs/guarantees.md: when Patroni alone is killed, its PostgreSQL goes on taking writes beside its successor.
func TestNothingFencesAPatroniThatLeads(t *testing.T) {
	testset.OnlyAll(t)
	c, ctx := newStory(t, "etcd3", []sandbox.Program{p, r})
	w := &story{Cluster: c, t: t, ctx: ctx, layout: "etcd3 PR, Patroni killed"}
	w.bootstrap()
	old, successor := w.leader(), w.replica(r)
	old.PowerOff()
	if err := old.KillAgent(); err != nil {
		t.Fatal(err)
	}
	if err := successor.AwaitAnswer(ctx, "SELECT pg_is_in_recovery()", "f"); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*sandbox.Node{old, successor} {
		if _, err := n.Ask(ctx, "CREATE TABLE written_at_"+n.Name()+" ()"); err != nil {
			t.Errorf("%s takes no write: %v", n.Name(), err)
		}
	}
}
