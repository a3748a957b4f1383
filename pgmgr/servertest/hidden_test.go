package servertest

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// swapIn puts another directory in the place of the data directory, as a mount does. Each call of again swaps them once more.
func (n *node) swapIn(volume string) (again func()) {
	swap := func() {
		n.must("swap", unix.Renameat2(unix.AT_FDCWD, volume, unix.AT_FDCWD, n.Config().DataDir, unix.RENAME_EXCHANGE))
	}
	swap()
	return swap
}

// listing describes all files of the data directory.
func (n *node) listing() string {
	out, err := exec.Command("find", n.Config().DataDir, "-printf", "%P %s %T@\n").Output()
	n.must("list", err)
	return string(out)
}

func TestAServerOnHiddenDataIsNotPromoted(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	id := b.observe().Data.ID
	swap := b.swapIn(pgtest.DataDir(t))
	before := b.listing()
	b.wantClass("promote", first(b.Promote(b.ctx(), *longGrant(), nil)), pgmgr.ErrRefused)
	b.wantClass("configure", first(b.Configure(b.ctx())), pgmgr.ErrRefused)
	b.wantClass("judge", first(b.Judge(b.ctx(), a.upstream())), pgmgr.ErrUnavailable)
	b.wantIdentity("while it is hidden", id)
	if b.observe().Hidden == "" {
		t.Error("it is not reported")
	}
	if b.listing() != before {
		t.Error("the other directory was changed")
	}
	swap()
	b.promote()
}

func TestAVolumeThatIsMountedDuringACopyIsLeftAlone(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, volume := emptyNode(t, "b"), pgtest.DataDir(t)
	b.slowClone()
	done := make(chan error, 1)
	go func() { done <- b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}) }()
	b.eventually("the copy has begun", func() error { return first(os.Stat(b.Config().DataPath(pgmgr.BackupLabel))) })
	b.swapIn(volume)
	b.must("hide the run directory too", os.Remove(b.MarkerPath()))
	before := b.listing()
	a.kill()
	b.wantClass("clone", <-done, pgmgr.ErrUnavailable)
	if b.listing() != before {
		t.Error("the volume was changed")
	}
}

func TestDataWhoseControlFileAHiddenServerHasWrittenIsNotStarted(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	swap := b.swapIn(pgtest.DataDir(t))
	before := b.listing()
	b.stop()
	if b.listing() != before {
		t.Fatal("the agent's stop has changed the other directory")
	}
	swap()
	b.rejoin(a)
	swap()
	b.must("shut down by hand", errors.Join(b.k.Stop(b.ctx(), keeper.StopFast), b.k.WaitDown(b.ctx())))
	up := a.upstream()
	b.wantClass("start", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true, Upstream: &up}), pgmgr.ErrRefused)
}
