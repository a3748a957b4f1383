package procs

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// All lists the processes of this host, or of this namespace.
func All() []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// In lists the processes whose working directory is dir or below it. A PostgreSQL backend makes itself a session leader,
// so neither process groups nor parents find it once its postmaster is gone; its working directory always does. Zombies
// have none and are not listed.
func In(dir string) []int {
	dir = filepath.Clean(dir)
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	var found []int
	for _, pid := range All() {
		cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
		if err != nil {
			continue // gone, a zombie, or not ours
		}
		cwd = strings.TrimSuffix(cwd, " (deleted)")
		if cwd == dir || strings.HasPrefix(cwd, dir+"/") {
			found = append(found, pid)
		}
	}
	return found
}

// End kills the processes that list returns, and repeats until none is left, because one may fork before it is killed.
// It stops all of them before it kills the first, so that none can see another one die and report it.
func End(ctx context.Context, list func() []int) error {
	stopped := list()
	for _, pid := range stopped {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have exited already
	}
	// A child that was listed between its fork and its exec may not be listed again, and would stay stopped for ever.
	for left := append(stopped, list()...); len(left) > 0; left = list() {
		for _, pid := range left {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		if err := Pause(ctx, 2*time.Millisecond); err != nil {
			return fmt.Errorf("end processes %v: %w", left, err)
		}
	}
	return nil
}

// Pause waits for d. If ctx ends first, it returns the cause.
func Pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(max(d, 0))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// FreeSharedMemory removes the System V segments that killed servers below dir left in the kernel: postmaster.pid names
// them in its seventh line. A segment still attached is left alone.
func FreeSharedMemory(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "postmaster.pid" {
			return nil // unreadable directories hold no server of ours
		}
		b, err := os.ReadFile(path)
		lines := strings.Split(string(b), "\n")
		if err != nil || len(lines) < 7 {
			return nil
		}
		fields := strings.Fields(lines[6])
		if len(fields) != 2 {
			return nil
		}
		id, err := strconv.Atoi(fields[1])
		if err != nil {
			return nil
		}
		var ds unix.SysvShmDesc
		if _, err := unix.SysvShmCtl(id, unix.IPC_STAT, &ds); err == nil && ds.Nattch == 0 {
			_, _ = unix.SysvShmCtl(id, unix.IPC_RMID, nil)
		}
		return nil
	})
}
