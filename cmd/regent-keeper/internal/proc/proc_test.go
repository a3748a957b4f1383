package proc

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
)

func TestReadProcess(t *testing.T) {
	// Use a process name that looks like the end of its field.
	dir := t.TempDir()
	path := dir + "/a) Z 1 (b"
	if err := exec.Command("cp", "/bin/sleep", path).Run(); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "1000")
	cmd.Dir = dir
	before := mono.Now()
	background(t, cmd)
	p, err := Read(cmd.Process.Pid)
	if err != nil || p.Parent != os.Getpid() || p.State == 'Z' {
		t.Errorf("read %+v (%v), want a living child of %d", p, err, os.Getpid())
	}
	if off := p.Started.Sub(before); off < -20*time.Millisecond || off > time.Second {
		t.Errorf("started %s after it was asked to", off)
	}
	if p.Dir != dir {
		t.Errorf("it works in %q, want %q", p.Dir, dir)
	}
	if p.RunsIn(dir) {
		t.Error("a process that isn't PostgreSQL's counts as one")
	}
	procs, err := List()
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(Descendants(procs, os.Getpid()), func(d Process) bool { return d.PID == p.PID }) {
		t.Error("a child isn't among the descendants")
	}
}

// The kernel lists children per thread, so use a single-threaded process, like a postmaster.
func TestChildrenAreThoseOfAProcess(t *testing.T) {
	cmd := exec.Command("sh", "-c", "sleep 1000 & sleep 1000 & wait")
	background(t, cmd)
	t.Cleanup(func() {
		for _, pid := range Children(cmd.Process.Pid) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for len(Children(cmd.Process.Pid)) < 2 {
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("the children of %d are %v, want two", cmd.Process.Pid, Children(cmd.Process.Pid))
		}
	}
	for _, pid := range Children(cmd.Process.Pid) {
		if p, err := Read(pid); err != nil || p.Parent != cmd.Process.Pid {
			t.Errorf("%d is no child of %d: %+v", pid, cmd.Process.Pid, p)
		}
	}
}

func TestDescendantsAreAllGenerations(t *testing.T) {
	procs := []Process{{PID: 2, Parent: 1}, {PID: 3, Parent: 2}, {PID: 4, Parent: 3}, {PID: 5, Parent: 1}, {PID: 6, Parent: 5}}
	var pids []int
	for _, p := range Descendants(procs, 2, 6) {
		pids = append(pids, p.PID)
	}
	slices.Sort(pids)
	if !slices.Equal(pids, []int{3, 4}) {
		t.Errorf("descendants %v, want 3 and 4", pids)
	}
}

// background runs cmd until the test ends.
func background(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}
