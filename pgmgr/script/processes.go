package script

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// exitPoll is the pause between two checks of processes that are expected to exit.
	exitPoll = 10 * time.Millisecond
	// killTimeout is how long killed processes get to exit. After that they count as survivors.
	killTimeout = 200 * time.Millisecond
	// mostStops limits the rounds of kill, because a process that can't be stopped may fork for ever.
	mostStops = 10
)

// process identifies a process although pids are reused. began is 0 if it could not be read.
type process struct {
	pid   int
	began uint64
}

func identify(pid int) process { return process{pid, pgproc.StatOf(pid).Starttime} }

// gone is false for a process that exists but can't be read.
func (p process) gone() bool {
	stat := pgproc.StatOf(p.pid)
	reused := stat.Starttime != p.began && min(stat.Starttime, p.began) > 0
	return reused || stat.State == "Z" || syscall.Kill(p.pid, 0) == syscall.ESRCH
}

func (p process) killable() bool { return !p.gone() && syscall.Kill(p.pid, 0) == nil }

// processes are those of one script. Its process group would not do: timeout and setsid leave the group, and a daemon that
// nobody must wait for may stay in it.
type processes []process

func (ps processes) running() processes { return slices.DeleteFunc(slices.Clone(ps), process.gone) }

// withDescendants returns those that still run, and all below them. Parents come first.
func (ps processes) withDescendants() processes {
	all := ps.running()
	for i := 0; i < len(all); i++ {
		for _, pid := range pgproc.Children(all[i].pid) {
			if child := identify(pid); !slices.Contains(all, child) {
				all = append(all, child)
			}
		}
	}
	return all
}

func (ps processes) pids() (pids []int) {
	for _, p := range ps {
		pids = append(pids, p.pid)
	}
	return pids
}

func (ps processes) signal(s syscall.Signal) {
	for _, p := range ps.running() {
		_ = syscall.Kill(p.pid, s) // it may be gone, or another user's
	}
}

// end ends the processes and their descendants, and returns the survivors. With a grace period they get SIGTERM first.
func (ps processes) end(grace time.Duration) processes {
	if grace > 0 {
		ps = ps.freeze()
		ps.signal(syscall.SIGTERM)
		ps.signal(syscall.SIGCONT)
		ps.awaitKillable(grace)
	}
	ps = ps.freeze()
	ps.signal(syscall.SIGKILL)
	ps.signal(syscall.SIGCONT) // for one that has become root since it was stopped
	ps.awaitKillable(killTimeout)
	return ps.running()
}

// freeze stops the processes and their descendants, so that none forks unseen, and returns them all.
func (ps processes) freeze() processes {
	for range mostStops {
		stopped := ps
		stopped.signal(syscall.SIGSTOP)
		if ps = stopped.withDescendants(); slices.Equal(ps, stopped) {
			break
		}
	}
	return ps
}

func (ps processes) awaitKillable(within time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	for slices.ContainsFunc(ps, process.killable) && routines.Pause(ctx, exitPoll) {
	}
}
