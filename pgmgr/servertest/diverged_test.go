package servertest

import (
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestARewindKeepsWhatOnlyThisMemberHad(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	d := a.wantVerdict(b, events.VerdictRewind)
	if d.ForkLSN == 0 || strings.Count(d.Why, d.ForkLSN.String()) != 1 {
		t.Errorf("the fork at %s and the end are told alike: %s", d.ForkLSN, d.Why)
	}
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.wantDiverged(d.ForkLSN)
	a.rejoin(b)

	next, err := pgmgr.New(a.Config(), a.k, slog.New(slog.DiscardHandler))
	a.must("make another manager", err)
	if was, is := a.LastDiverged(), next.LastDiverged(); is == nil || *is != *was {
		t.Errorf("the next manager knows of %v, not of %v", is, was)
	}
	folder := a.LastDiverged().Folder
	a.must("acknowledge", a.AcknowledgeGivenUp())
	third, err := pgmgr.New(a.Config(), a.k, slog.New(slog.DiscardHandler))
	a.must("make a third manager", err)
	if a.observe().Data.GivenUp != nil || third.LastDiverged() != nil || !disk.Exists(folder) {
		t.Error("what was acknowledged is still told, or its copy is gone")
	}
	a.must("remove what was kept", os.RemoveAll(folder))
	if g := next.LastDiverged(); g != nil {
		t.Errorf("what is gone is still told: %v", g)
	}
}

// The copy is made from a replica, and compared with the primary.
func TestANewCopyKeepsWhatOnlyThisMemberHad(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	c, up := replicaOf(t, "c", b), b.upstream()
	d := a.wantVerdict(b, events.VerdictRewind)
	a.must("clone", a.Clone(a.ctx(), c.upstream(), pgmgr.CloneOptions{Replace: true, Primary: &up}))
	a.wantDiverged(d.ForkLSN)
	before := a.observe().Data.GivenUp
	a.must("clone again", a.Clone(a.ctx(), c.upstream(), pgmgr.CloneOptions{Replace: true, Primary: &up}))
	if now := a.observe().Data.GivenUp; now != before {
		t.Errorf("a copy of a member that had nothing of its own gave up %v", now)
	}
}

// A rewind would wait for the primary's first checkpoint. A clone does not, and discards just as much. A repeated
// attempt saves nothing twice.
func TestANewCopyKeepsWhatARewindWouldWaitFor(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	diverge(t, a, b)
	a.kill()
	checkpointer := pgmgr.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
	b.must("hold checkpoints up", syscall.Kill(checkpointer, syscall.SIGSTOP))
	defer func() { b.must("let it go on", syscall.Kill(checkpointer, syscall.SIGCONT)) }()
	b.promote()
	d, up := a.wantVerdict(b, events.VerdictWait), b.upstream()
	a.KeepBeforeClone(a.ctx(), up)
	a.wantDiverged(d.ForkLSN)
	first := *a.LastDiverged()
	a.KeepBeforeClone(a.ctx(), up)
	if kept, broken, err := pgmgr.KeptWAL(a.Config()); err != nil || len(kept) != 1 || len(broken) != 0 || kept[0] != first {
		t.Errorf("kept %v and %v (%v), not %v alone", kept, broken, err, first)
	}
}

// A standby was recovered in single-user mode for a rewind that then proved impossible, and is reinitialized.
func TestANewCopyAfterARecoveryKeepsWhatOnlyThisMemberHad(t *testing.T) {
	t.Parallel()
	b, c := crashedBeside(t)
	d := c.wantVerdict(b, events.VerdictRewind)
	c.must("recover", c.RecoverAlone(c.ctx()))
	c.must("clone", c.Clone(c.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}))
	c.wantDiverged(d.ForkLSN)
}

// wantDiverged checks that the lost rows can still be read from the saved WAL.
func (n *node) wantDiverged(fork events.LSN) {
	n.t.Helper()
	g := n.observe().Data.GivenUp
	if g == nil || g.Fork != fork || g.End <= fork || g.Folder == "" || g.Commits.Count != 1 {
		n.t.Fatalf("given up: %+v, want WAL from %s on", g, fork)
	}
	n.t.Log(g)
	c, err := n.Control(n.ctx())
	n.must("read the control file", err)
	out, _ := n.RunTool(n.ctx(),
		pgmgr.Tool{Name: "pg_waldump", Args: []string{"--path=" + g.Folder, "--start=" + fork.String(), c.WALFile(g.Timeline, fork)}})
	if rows := strings.Count(out, "desc: INSERT"); rows < 100 {
		n.t.Errorf("%d of the 100 lost rows are in what was kept:\n%s", rows, out)
	}
}
