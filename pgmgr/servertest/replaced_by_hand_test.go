package servertest

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// An operator gives up on an operation that hangs, and restores a backup by hand. That may be the only copy.
func TestABackupInPlaceOfAnInterruptedOperationIsUsed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	hangs := func(first string, bootstrap bool) func(*testing.T, *node) {
		return func(t *testing.T, n *node) {
			cfg := n.Config()
			sign := filepath.Join(cfg.RunDir, "hanging")
			method := pgmgr.Method{Name: "hangs", Command: shellScript(t,
				"cd "+cfg.DataDir+"; "+first+"; cp "+n.MarkerPath()+" "+sign+".marker; touch "+sign+"; exec sleep 1000")}
			n.with(func(c *pgmgr.Config) { c.Copies, c.Bootstrap = []pgmgr.Method{method}, method })
			n.wantClass("interrupt", n.cancelWhen(sign, func(ctx context.Context) error {
				if bootstrap {
					return n.Bootstrap(ctx)
				}
				return n.Clone(ctx, a.upstream(), pgmgr.CloneOptions{})
			}), pgmgr.ErrUnavailable)
			n.with(func(c *pgmgr.Config) { c.Copies, c.Bootstrap = nil, pgmgr.Method{} })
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
			n.must("put the marker back", os.Rename(filepath.Join(n.Config().RunDir, "hanging.marker"), n.MarkerPath()))
		},
		"pg_basebackup": func(_ *testing.T, n *node) { n.interruptClone(a, "PG_VERSION", pgmgr.CloneOptions{}); n.fastClone() },
		"pg_rewind":     func(_ *testing.T, n *node) { n.must("mark", n.Mark(pgmgr.VerbRewind)) },
		"a recovery":    func(_ *testing.T, n *node) { n.must("mark", n.Mark(pgmgr.VerbRecover)) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a replica method" {
				testset.OnlyAll(t)
			}
			b := emptyNode(t, "b")
			interrupt(t, b)
			b.emptied()
			b.restored(a)
			b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrRefused)
			b.wantClass("bootstrap", b.Bootstrap(b.ctx()), pgmgr.ErrRefused)
			if d := b.observe().Data; d.Content != events.DataCluster {
				t.Fatalf("the backup counts as %+v", d)
			}
			b.wantVerdict(a, events.VerdictFollow)
			b.startReplica(a).awaitStreaming(a)
			if disk.Exists(b.MarkerPath()) {
				t.Error("the marker has outlived the start")
			}
		})
	}
}

// The method restores a backup and hangs. Its files stay its own after a chown, but not after that backup is copied over them.
func TestTheAdviceForFilesOfUnknownOriginWorks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, backup := newNode(t, "a").startPrimary(), emptyNode(t, "backup")
	backup.restored(a)
	for name, follow := range map[string]func(b *node, named string) error{
		"delete the marker": func(_ *node, named string) error { return os.Remove(named) },
		"reinit": func(b *node, _ string) error {
			return b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := emptyNode(t, "b")
			dir, sign := b.Config().DataDir, filepath.Join(b.Config().RunDir, "hanging")
			restore := "cp -a " + backup.Config().DataDir + "/. " + dir
			clone := func(ctx context.Context) error { return b.Clone(ctx, a.upstream(), pgmgr.CloneOptions{}) }
			b.with(func(c *pgmgr.Config) {
				c.Copies = []pgmgr.Method{{Name: "hangs", Command: shellScript(t, restore+"; touch "+sign+"; exec sleep 1000")}}
			})
			b.wantClass("interrupt", b.cancelWhen(sign, clone), pgmgr.ErrUnavailable)
			b.with(func(c *pgmgr.Config) { c.Copies = nil })
			mustRun(t, "chown", "-R", strconv.Itoa(os.Getuid()), dir)
			if d := b.observe().Data; d.Content != events.DataEmpty {
				t.Fatalf("after a chown, the method's own files count as %+v", d)
			}
			mustRun(t, "sh", "-c", restore)
			b.wantClass("clone", clone(b.ctx()), pgmgr.ErrRefused)
			problem := b.observe().Data.Problem
			advice := regexp.MustCompile(`delete (\S+); otherwise run .regent reinit`).FindStringSubmatch(problem)
			if advice == nil {
				t.Fatalf("no advice in %q", problem)
			}
			b.must(name, follow(b, advice[1]))
			b.startReplica(a).awaitStreaming(a)
		})
	}
}
