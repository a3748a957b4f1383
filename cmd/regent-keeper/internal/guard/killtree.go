package guard

import (
	"context"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
)

// loggerGrace is how long the logging collector may write its last lines after a
// postmaster that exited cleanly.
const loggerGrace = time.Second

// loggerIdle replaces loggerGrace for a collector that sleeps. It has written everything, and waits only because another
// program keeps its pipe open.
const loggerIdle = 25 * time.Millisecond

// kill starts killing the process tree, which continues until the server is down (S1). The postmaster gets SIGSTOP. Then its
// descendants and the server's other processes get SIGKILL, and then the postmaster does. Called with mu held.
func (g *guard) kill() {
	g.killing = true
	g.setTimer(0)
	// Stop the postmaster at once, so that it cannot fork before the killer gets to it.
	g.signal(syscall.SIGSTOP)
	g.killChildren()
	g.wakeKiller()
}

// killChildren kills the processes that the kernel lists as the postmaster's children. That is much faster than reading
// all of /proc, which on a busy host takes long enough for more commits. The killer finds all other processes
// afterwards. Called with mu held.
func (g *guard) killChildren() {
	if g.phase != running {
		return
	}
	listed := proc.Children(g.pid)
	// The pid of an adopted postmaster can be reused. The list is valid only if the postmaster is still alive after it was
	// read.
	if g.pidfd >= 0 && unix.PidfdSendSignal(g.pidfd, 0, nil, 0) != nil {
		return
	}
	for _, pid := range listed {
		_ = unix.Kill(pid, unix.SIGKILL) // the killer reports what can't be killed
	}
}

// runKiller is the killer's goroutine. It kills the server's remaining processes, and it alone decides that the server
// is down.
func (g *guard) runKiller(ctx context.Context) {
	defer g.reads.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.kick:
			g.clearOut(ctx)
		}
	}
}

// clearOut kills what must be killed. It returns when the server is down, or when there is nothing to kill. It scans
// again whenever a child was reaped. It also polls at growing intervals, because the orphans of an adopted server are
// not the keeper's children, and no signal reports their exit.
func (g *guard) clearOut(ctx context.Context) {
	const first, most = time.Millisecond, 100 * time.Millisecond
	began := time.Now()
	for pause := first; g.clearOrphans(ctx) || g.clearOnce(began); pause = min(2*pause, most) {
		wait := time.NewTimer(pause)
		select {
		case <-ctx.Done():
		case <-g.reaped:
		case <-wait.C:
		}
		wait.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// clearOnce makes one pass and reports whether another is needed.
func (g *guard) clearOnce(began time.Time) bool {
	g.mu.Lock()
	// Only if this keeper started the server is each of its processes a child of the keeper, and each child one of them.
	ph, killing, own := g.phase, g.killing, g.pidfd < 0 && !g.orphaned && !g.stopCallback.runs()
	clean, spares, awaits := g.exitedCleanly(), g.sparesPrograms(), g.awaitsRestart()
	known := g.stopCallback.pid != 0
	if killing {
		g.signal(syscall.SIGSTOP)
	}
	g.mu.Unlock()
	// A wake-up meant for the previous server may arrive while the next one is starting. Do not kill the new server,
	// unless a kill was ordered for it.
	if ph == down || (ph == starting || ph == running) && !killing {
		return false
	}
	left, err := g.remains()
	if err != nil {
		g.log.Error("list the server's processes", "err", err)
		if spares { // the next server's processes can't be told from the last one's
			return true
		}
	}
	g.mu.Lock()
	forking := g.stopCallback.forking(known)
	g.mu.Unlock()
	if forking && !killing {
		return true // the stop callback can't be told from the server's processes yet, and must not be killed with them
	}
	if ph == ending && err == nil && len(left) == 0 && g.provenDown(own, spares) {
		if awaits { // the scan has left out the next server
			g.lookForRestart()
			return true
		}
		g.markFormerPrimary()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.serverDown()
		return false
	}
	for _, p := range left {
		// Remaining backends are killed at once. One may still acknowledge a commit, and any of them blocks the next start.
		// Only the logging collector may finish, unless a kill was ordered.
		if waited := time.Since(began); !killing && clean && waited < loggerGrace && (p.State != 'S' || waited < loggerIdle) {
			if name, _ := g.titleWithin(context.Background(), p.PID, loggerGrace/4); isLogger(name) {
				continue
			}
		}
		if err := unix.Kill(p.PID, unix.SIGKILL); err != nil && err != unix.ESRCH {
			g.log.Error("kill a process of the server", "pid", p.PID, "err", err)
		}
	}
	if killing {
		g.mu.Lock()
		g.signal(syscall.SIGKILL)
		g.mu.Unlock()
	}
	return true
}

// provenDown confirms a scan of /proc that found nothing, because a scan can miss a process that forks meanwhile. For a
// server that this keeper started, it asks the kernel whether any child is left, since the keeper inherits every
// orphan. For an adopted server, or if programs or a child are spared, it scans again.
func (g *guard) provenDown(own, spares bool) bool {
	if own {
		err := unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		if err == unix.ECHILD || !spares && !g.hasSparedChild() {
			return err == unix.ECHILD
		}
	}
	left, err := g.remains()
	return err == nil && len(left) == 0
}

// hasSparedChild reports whether a child of the keeper belongs to another user, is abandoned, or is a job of the stop callback.
func (g *guard) hasSparedChild() bool {
	isJob := g.callbackJobs()
	procs, err := proc.List()
	return err == nil && slices.ContainsFunc(procs, func(p proc.Process) bool {
		return p.Parent == os.Getpid() && (proc.OwnedByOtherUser(p.PID) || p.Abandoned() || isJob(p))
	})
}
