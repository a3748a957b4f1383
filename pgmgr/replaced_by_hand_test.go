package pgmgr

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// An operator gives up on an operation that hangs, and restores a backup by hand. That may be the only copy.
func TestABackupInPlaceOfAnInterruptedOperationIsUsed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	hangs := func(first string, bootstrap bool) func(*testing.T, *node) {
		return func(t *testing.T, n *node) {
			cfg := n.config()
			sign := filepath.Join(cfg.RunDir, "hanging")
			method := Method{Name: "hangs", Command: shellScript(t,
				"cd "+cfg.DataDir+"; "+first+"; cp "+n.instance.MarkerPath()+" "+sign+".marker; touch "+sign+"; exec sleep 1000")}
			n.with(func(c *spec.Config) { c.Copies, c.Bootstrap = []Method{method}, method })
			n.wantClass("interrupt", n.cancelWhen(sign, func(ctx context.Context) error {
				if bootstrap {
					return n.Bootstrap(ctx)
				}
				return n.Clone(ctx, a.upstream(), CloneOptions{})
			}), ErrUnavailable)
			n.with(func(c *spec.Config) { c.Copies, c.Bootstrap = nil, Method{} })
			if d := n.observe().Data; d.Content != events.DataEmpty {
				t.Fatalf("the method's own files count as %+v", d)
			}
		}
	}
	const half = "mkdir global; echo 15 >PG_VERSION; echo x >global/pg_control"
	for name, interrupt := range map[string]func(*testing.T, *node){
		"a replica method":         hangs("true", false),
		"a replica method halfway": hangs(half, false),
		"a bootstrap method":       hangs(half, true),
		"a method whose agent was killed": func(t *testing.T, n *node) {
			hangs("true", false)(t, n)
			n.must("put the marker back", os.Rename(filepath.Join(n.config().RunDir, "hanging.marker"), n.instance.MarkerPath()))
		},
		"pg_basebackup": func(_ *testing.T, n *node) { n.interruptClone(a, "PG_VERSION", CloneOptions{}); n.fastClone() },
		"pg_rewind":     func(_ *testing.T, n *node) { n.must("mark", n.instance.Mark(instance.VerbRewind)) },
		"a recovery":    func(_ *testing.T, n *node) { n.must("mark", n.instance.Mark(instance.VerbRecover)) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a replica method" {
				testset.OnlyAll(t)
			}
			b := emptyNode(t, "b")
			interrupt(t, b)
			b.emptied()
			b.restored(a)
			b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrRefused)
			b.wantClass("bootstrap", b.Bootstrap(b.ctx()), ErrRefused)
			if d := b.observe().Data; d.Content != events.DataCluster {
				t.Fatalf("the backup counts as %+v", d)
			}
			b.wantVerdict(a, events.VerdictFollow)
			b.startReplica(a).awaitStreaming(a)
			if disk.Exists(b.instance.MarkerPath()) {
				t.Error("the marker has outlived the start")
			}
		})
	}
}
