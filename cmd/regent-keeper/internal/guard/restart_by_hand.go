package guard

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// An operator may restart the primary with pg_ctl. The standby.signal of S65 would send it into recovery, which empties
// unlogged tables. So an armed server that was stopped from outside is not down at once. If the next postmaster appears in time,
// it is adopted under the same deadline, and the agent sees only a new pid. Fencing is not suspended meanwhile.

const (
	// restartWithin is how long the next postmaster is awaited. pg_ctl looks for the end of the last one every 100 ms.
	restartWithin = 300 * time.Millisecond
	// slowRestartWithin replaces it while a pg_ctl runs, as on a busy host.
	slowRestartWithin = 5 * time.Second
	// verifyWithin is how long a hanging volume can delay the killer.
	verifyWithin = 50 * time.Millisecond
)

// expectRestart begins the wait for the next postmaster, unless the last one has crashed. The exit code of an adopted postmaster
// is unknown, so lookForRestart checks its pid file instead. Called with mu held.
func (g *guard) expectRestart() {
	g.restartable = g.armed != nil && (g.exitedCleanly() || g.pidfd >= 0)
	g.exit.Awaited = g.awaitsRestart()
}

// awaitsRestart reports whether the next postmaster is still awaited. Once false, it stays false for this server. Called with mu held.
func (g *guard) awaitsRestart() bool {
	ordered := g.asked || g.killing || g.fence != nil
	return g.restartable && g.armed != nil && !ordered
}

// lookForRestart adopts the next postmaster, or ends the wait if its time is over. The killer calls it when no process of the last
// server is left. A postmaster that was killed has left its pid file, and nobody is about to start another.
func (g *guard) lookForRestart() {
	g.mu.Lock()
	last, waited := g.exit.PID, mono.Now().Sub(g.exit.At)
	g.mu.Unlock()
	next, _ := within(context.Background(), g, verifyWithin, g.nextPostmaster)
	if next.Started != 0 && g.continueWith(next) {
		return
	}
	if killed := next.PID == last; killed || waited >= slowRestartWithin || waited >= restartWithin && !pgCtlRuns() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.restartable = false
	}
}

// nextPostmaster returns the process that the pid file in the last server's directory names, or the zero value. It has a start time
// only if it is a running postmaster. This may hang.
func (g *guard) nextPostmaster() (next proc.Process) {
	file, err := readPIDFile(g.dataDir)
	if err != nil || !g.signalFile.isFor(g.dataDir) {
		return next
	}
	started, _ := verify(file.pid, file, g.dataDir) // 0 after an error
	return proc.Process{PID: file.pid, Started: started}
}

// continueWith puts a verified postmaster in the last one's place, and reports whether it did.
func (g *guard) continueWith(next proc.Process) bool {
	fd, err := unix.PidfdOpen(next.PID, 0)
	if err != nil {
		return false
	}
	now, _ := proc.Read(next.PID) // another process may have reused the pid since it was verified
	g.mu.Lock()
	defer g.mu.Unlock()
	g.beginFenceIfDue(mono.Now())
	if now.Started != next.Started || !g.awaitsRestart() {
		_ = unix.Close(fd) // closing a pidfd loses no data
		return false
	}
	if g.pidfd >= 0 {
		_ = unix.Close(g.pidfd)
	}
	g.restartable = false
	g.guardAdopted(next.PID, fd, next.Started)
	g.emit(keeper.Event{Kind: keeper.PostmasterReplaced, At: mono.Now()})
	return true
}

// pgCtlRuns reports whether this user runs a pg_ctl. One of another data directory only prolongs the wait.
func pgCtlRuns() bool {
	procs, _ := proc.List()
	return slices.ContainsFunc(procs, func(p proc.Process) bool { return isPgCtl(p.PID) })
}

func isPgCtl(pid int) bool { return filepath.Base(proc.Exe(pid)) == "pg_ctl" }

// isFor reports whether the last server ran in that directory, and not in one that it has replaced.
func (s *signalFile) isFor(dataDir string) bool {
	dir, err := os.Stat(dataDir)
	s.mu.Lock()
	defer s.mu.Unlock()
	return err == nil && os.SameFile(dir, s.dir)
}
