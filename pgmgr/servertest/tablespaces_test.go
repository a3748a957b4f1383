package servertest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// short returns a path that base backup can carry: the target of a tablespace's link ends at
// 99 bytes, which a test's temporary directory may exceed.
func (n *node) short(name string) string { return filepath.Join(n.Config().RunDir, name) }

// withTablespace gives a primary a tablespace with a table in it, and returns its location.
func (n *node) withTablespace() string {
	n.t.Helper()
	dir := n.short("space of " + n.name)
	n.must("make a directory", os.Mkdir(dir, 0o700))
	n.sql("CREATE TABLESPACE space LOCATION " + pgconf.QuoteLiteral(dir))
	n.sql("CREATE TABLE spaced TABLESPACE space AS SELECT generate_series(1, 10000) AS i")
	return dir
}

// mapped makes the node keep copies of a tablespace in a directory of its own.
func (n *node) mapped(from string) (to string) {
	n.t.Helper()
	to = n.short("copy for " + n.name)
	cfg := n.Config()
	cfg.Basebackup = []pgmgr.Option{{Name: "no-sync"}, {Name: "tablespace-mapping", Value: from + "=" + to}}
	n.must("reconfigure", n.Reconfigure(cfg))
	return to
}

func (n *node) wantSpaced(rows string) {
	n.t.Helper()
	if got := n.sql("SELECT count(*) FROM spaced"); got != rows {
		n.t.Errorf("%s has %s rows in the tablespace, want %s", n.name, got, rows)
	}
}

func TestACopyWithATablespaceIsMadeAnew(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	from := a.withTablespace()
	b := emptyNode(t, "b")
	to := b.mapped(from)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.must("replace a copy that never ran", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.startReplica(a).awaitStreaming(a)
	b.stop()
	b.must("replace a copy that ran", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))

	// Interrupt the copy during the tablespace, which comes first, and during the rest.
	fast := b.Config()
	slow := fast
	slow.Basebackup = append([]pgmgr.Option{{Name: "max-rate", Value: "32"}}, fast.Basebackup...)
	for _, until := range []string{filepath.Join(to, "PG_*"), filepath.Join(b.Config().DataDir, "PG_VERSION")} {
		b.must("reconfigure", b.Reconfigure(slow))
		if strings.HasSuffix(until, "PG_VERSION") {
			a.sql("TRUNCATE spaced")
		}
		b.must("remove", b.RemoveDataDir(b.ctx()))
		err := b.cancelWhen(until, func(ctx context.Context) error {
			return b.Clone(ctx, a.upstream(), pgmgr.CloneOptions{})
		})
		b.wantClass("interrupted clone", err, pgmgr.ErrUnavailable)
		b.wantRecreatable()
		b.must("reconfigure", b.Reconfigure(fast))
		b.must("clone again", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	}
	b.startReplica(a).awaitStreaming(a)
	b.wantSpaced("0")
	a.wantSpaced("0")
}

func TestTablespacesOfOthersAreNeverEmptied(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	from := a.withTablespace()
	a.stop()
	b := emptyNode(t, "b")
	out, err := exec.Command("cp", "-a", a.Config().DataDir+"/.", b.Config().DataDir).CombinedOutput()
	if err != nil {
		t.Fatalf("copy by hand: %v: %s", err, out)
	}
	if own := b.OwnTablespaces(); len(own) > 0 {
		t.Errorf("a copy made by hand takes %q for its own", own)
	}
	if own := a.OwnTablespaces(); !slices.Equal(own, []string{from}) {
		t.Errorf("the original owns %q", own)
	}
	a.startPrimary()
	b.refusesToReplace(a, from)
	b.mapped(from)
	b.must("clone elsewhere", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	a.wantSpaced("10000")

	// Both servers are on this host, so that a new tablespace has one place for both.
	b.startReplica(a).awaitStreaming(a)
	shared := a.short("shared")
	a.must("make a directory", os.Mkdir(shared, 0o700))
	a.sql("CREATE TABLESPACE shared LOCATION " + pgconf.QuoteLiteral(shared))
	a.sql("CREATE TABLE common TABLESPACE shared AS SELECT 1 AS i")
	b.awaitReplayed(a)
	b.stop()
	b.refusesToReplace(a, shared)
	if got := a.sql("CHECKPOINT; SELECT count(*) FROM common"); got != "1" {
		t.Errorf("the primary has %s rows in the shared tablespace", got)
	}
}

func TestAStandbyIsKeptIfItsCopyWouldHaveNoPlaceForATablespace(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	from := a.withTablespace()
	b := emptyNode(t, "b")
	b.mapped(from)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	closed, working := b.short("closed"), b.Config().Basebackup
	b.must("make a directory", os.Mkdir(closed, 0o500))
	for _, to := range []string{b.Config().DataPath("inside"), closed, closed + "/missing"} {
		b.with(func(c *pgmgr.Config) {
			c.Basebackup = []pgmgr.Option{{Name: "tablespace-mapping", Value: from + "=" + to}}
		})
		b.keepsDataFor(a, to)
	}
	b.with(func(c *pgmgr.Config) {
		c.Basebackup = append(working, pgmgr.Option{Name: "waldir", Value: closed + "/wal"})
	})
	b.keepsDataFor(a, closed+"/wal")
}

// keepsDataFor fails unless both the check and the reinitialization are refused, name the culprit, and delete nothing.
func (n *node) keepsDataFor(of *node, culprit string) {
	n.t.Helper()
	for _, act := range []func(context.Context, events.Upstream, pgmgr.CloneOptions) error{n.CheckClone, n.Clone} {
		if err := act(n.ctx(), of.upstream(), pgmgr.CloneOptions{Replace: true}); err == nil || !strings.Contains(err.Error(), culprit) {
			n.t.Fatalf("want a refusal that names %s: %v", culprit, err)
		}
	}
	if !disk.Exists(n.Config().DataPath(pgmgr.LiveControl)) {
		n.t.Fatal("the data directory was wiped")
	}
}

// refusesToReplace fails unless a clone is refused for what a tablespace's location holds,
// before anything is wiped.
func (n *node) refusesToReplace(of *node, location string) {
	n.t.Helper()
	err := n.Clone(n.ctx(), of.upstream(), pgmgr.CloneOptions{Replace: true})
	n.wantClass("clone", err, pgmgr.ErrBroken)
	if !strings.Contains(err.Error(), location) {
		n.t.Errorf("the error doesn't name %s: %v", location, err)
	}
	if !disk.Exists(filepath.Join(n.Config().DataDir, "global", "pg_control")) {
		n.t.Error("the data directory was wiped")
	}
	if found, err := filepath.Glob(filepath.Join(location, "PG_*", "*", "*")); err != nil || len(found) == 0 {
		n.t.Errorf("%s was emptied: %v", location, err)
	}
}
