package guard

import (
	"context"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// callbackTimeout limits how long the stop callback may run.
const callbackTimeout = 10 * time.Second

// stopCallback is the script that the agent would run after its primary has stopped. It is usually on_stop, which
// removes a virtual IP. The keeper runs it when an armed server stops while the agent is absent or hangs. During
// fencing it runs after half of the budget at the latest, because another member may soon become the leader.
type stopCallback struct {
	begin chan *keeper.Command // to runCallbacks
	ended chan struct{}        // signals that a child exited while the script runs

	// What follows is guarded by the guard's mu.
	command *keeper.Command
	started bool                    // the script was already started for the server that is stopping
	begun   time.Time               // when the running script was started; zero if none runs
	pid     int                     // the script's pid and session id; 0 while it is being forked
	session int                     // of the last script, also after it has ended
	ends    map[int]unix.WaitStatus // statuses of the children that exited while the script ran
}

// forkGrace is how long the killer spares a dead server's processes while the script is being forked.
const forkGrace = 50 * time.Millisecond

// runs reports whether the script is running or being forked. Called with mu held.
func (f *stopCallback) runs() bool { return !f.begun.IsZero() }

// forking reports whether the script may be in the latest process list without being recognized. Called with mu held.
func (f *stopCallback) forking(knownBefore bool) bool {
	return f.runs() && !knownBefore && time.Since(f.begun) < forkGrace
}

func newStopCallback() stopCallback {
	return stopCallback{begin: make(chan *keeper.Command, 1), ended: make(chan struct{}, 1)}
}

// setCallback sets the command for all future fences. nil means none.
func (g *guard) setCallback(c *keeper.Command) error {
	if c != nil && len(c.Args) == 0 {
		return refuse("the command is empty")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopCallback.command = c
	return nil
}

// triggerCallback runs the script once, unless an attached agent will do so. An agent counts as hanging if it lets the
// deadline pass without requesting a stop. Called with mu held.
func (g *guard) triggerCallback() {
	c, hangs := g.stopCallback.command, g.fence != nil && !g.asked
	if c == nil || g.stopCallback.started || g.armed == nil || g.attended() && !hangs {
		return
	}
	g.stopCallback.started = true
	select {
	case g.stopCallback.begin <- c:
	default: // one is waiting already
	}
}

// runCallbacks runs the scripts until ctx ends. It has its own goroutine, because starting a script can block on a
// disk.
func (g *guard) runCallbacks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-g.stopCallback.begin:
			g.runCallback(ctx, c)
		}
	}
}

// runCallback runs one script and waits for it. The keeper reaps all children in one place, so the script's exit status
// arrives through childEnded.
func (g *guard) runCallback(ctx context.Context, c *keeper.Command) {
	line := strings.Join(c.Args, " ")
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		g.log.Error("cannot run the callback on behalf of the agent", "command", line, "err", err)
		return
	}
	defer func() { _ = null.Close() }() // nothing was written
	g.mu.Lock()
	g.stopCallback.begun, g.stopCallback.ends = time.Now(), map[int]unix.WaitStatus{}
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.stopCallback.begun, g.stopCallback.pid, g.stopCallback.ends = time.Time{}, 0, nil
	}()
	fd, dir := null.Fd(), c.Dir
	if unix.Access(dir, unix.X_OK) != nil { // the agent's directory was deleted, or is another user's
		dir = "/"
	}
	pid, err := syscall.ForkExec(c.Args[0], c.Args, &syscall.ProcAttr{
		Dir: dir, Env: c.Env, Files: []uintptr{fd, fd, fd}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		g.log.Error("cannot start the callback on behalf of the agent", "command", line, "err", err)
		return
	}
	g.mu.Lock()
	g.stopCallback.pid, g.stopCallback.session = pid, pid
	g.mu.Unlock()
	g.log.Warn("the agent is absent or hangs; the keeper runs its callback", "command", line, "pid", pid)
	late := time.NewTimer(callbackTimeout)
	defer late.Stop()
	for {
		select {
		case <-g.stopCallback.ended:
		case <-late.C:
			g.log.Error("the callback run on behalf of the agent timed out and was killed", "command", line)
			_ = unix.Kill(-pid, unix.SIGKILL) // it may just have ended
			return
		case <-ctx.Done():
			return
		}
		g.mu.Lock()
		ws, ended := g.stopCallback.ends[pid]
		g.mu.Unlock()
		if ended {
			code, sig := exitOf(ws)
			g.log.Info("the callback run on behalf of the agent has finished", "command", line, "code", code, "signal", sig)
			return
		}
	}
}

// callbackJobs returns a test for the jobs that the last script has left in the background. Its pid may have been reused, so
// no process of PostgreSQL passes.
func (g *guard) callbackJobs() func(proc.Process) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	session := g.stopCallback.session
	return func(p proc.Process) bool {
		return session != 0 && p.Session == session && p.PID != session && !p.RunsIn(g.dataDir)
	}
}

// childEnded records the exit of a child, which may be the script. Called with mu held.
func (g *guard) childEnded(pid int, ws unix.WaitStatus) {
	if !g.stopCallback.runs() {
		return
	}
	g.stopCallback.ends[pid] = ws
	notify(g.stopCallback.ended)
}
