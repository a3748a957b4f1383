package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestAServerThatCannotBeLookedForIsNotDown(t *testing.T) {
	h := newHost(t, aCluster+tablespace+"ran=data")
	server, lock := h.start(h.cfg.DataDir, "postgres"), h.cfg.DataPath("postmaster.pid")
	h.must(os.WriteFile(lock, fmt.Appendf(nil, "%d\n%s\n1\n", server.Process.Pid, h.cfg.DataDir), 0o600))
	for free := range 6 {
		h.must(procs.WithFiles(free, func() {
			if !h.mayRun() || NoServerIn(h.cfg.DataDir) == nil || h.MustBeDown(t.Context(), "rewind") == nil {
				t.Errorf("with %d free descriptors it counts as down", free)
			}
			_, _ = h.ClearStalePID(), h.ClearStaleLocks(t.Context()) // they may fail
			if !disk.Exists(lock) {
				t.Errorf("with %d free descriptors its lock file is removed", free)
			}
		}))
	}
	_, _ = server.Process.Kill(), server.Wait() // it is killed
	if h.mayRun() || NoServerIn(h.cfg.DataDir) != nil {
		t.Error("a server that is gone may still run")
	}
}

func TestOtherServersThatCannotBeLookedForMayUseTheOutsideDirectories(t *testing.T) {
	h := newHost(t, aCluster)
	h.must(procs.WithFiles(0, func() {
		_, unlisted := FindOthersTablespaces(h.cfg)
		if err := noOtherUserOfWAL(h.cfg, h.root+"/wal"); !errors.Is(err, unix.EMFILE) || !errors.Is(unlisted, unix.EMFILE) {
			t.Errorf("the errors are %v and %v", err, unlisted)
		}
	}))
}

func TestAPIDFileThatNamesNoProcessNamesNoServer(t *testing.T) {
	for _, pid := range []int{0, -os.Getpid(), 1 << 30} {
		if mayWorkIn(pid, t.TempDir()) {
			t.Errorf("pid %d may be a server's", pid)
		}
	}
}
