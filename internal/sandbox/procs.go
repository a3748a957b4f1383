package sandbox

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// process is one row of /proc.
type process struct {
	pid      int
	exe, cwd string
	args     []string
}

// String is for messages.
func (p process) String() string { return fmt.Sprintf("%d %s", p.pid, strings.Join(p.args, " ")) }

// readProcess returns false for a process that is gone, a zombie, or another user's.
func readProcess(pid int) (process, bool) {
	exe, _ := pgproc.Get(pid, procfs.Proc.Executable)
	cwd := pgproc.Cwd(pid)
	if exe == "" || cwd == "" {
		return process{}, false
	}
	args, err := pgproc.Get(pid, procfs.Proc.CmdLine)
	return process{pid, strings.TrimSuffix(exe, " (deleted)"), strings.TrimSuffix(cwd, " (deleted)"), args}, err == nil
}

// belongs reports whether the process belongs to the directory. It does if it works there, runs a binary from there, or
// is one of the known binaries with an argument that points there.
func (p process) belongs(folder string, programs []string) bool {
	if under(p.cwd, folder) || under(p.exe, folder) {
		return true
	}
	known := slices.ContainsFunc(programs, func(dir string) bool { return filepath.Dir(p.exe) == dir })
	return known && slices.ContainsFunc(p.args, func(arg string) bool { return strings.Contains(arg, folder+"/") })
}

func under(path, folder string) bool { return path == folder || strings.HasPrefix(path, folder+"/") }

// processesOf lists the processes that belong to the directory, except this process.
func processesOf(folder string, programs []string) []process {
	var found []process
	for _, pid := range procs.All() {
		if p, ok := readProcess(pid); ok && pid != os.Getpid() && p.belongs(folder, programs) {
			found = append(found, p)
		}
	}
	return found
}

// killAll ends the processes that list names, and returns when none is left.
func killAll(ctx context.Context, list func() []process) error {
	return procs.End(ctx, func() []int {
		var pids []int
		for _, p := range list() {
			pids = append(pids, p.pid)
		}
		return pids
	})
}

// Pause waits for d. If ctx ends first, it returns the cause.
func Pause(ctx context.Context, d time.Duration) error { return procs.Pause(ctx, d) }

func pause(ctx context.Context, d time.Duration) bool { return Pause(ctx, d) == nil }
