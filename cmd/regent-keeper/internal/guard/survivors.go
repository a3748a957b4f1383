package guard

import (
	"slices"
	"time"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
)

// A program that PostgreSQL has started, by COPY TO PROGRAM for example, may stop the server and go on to upgrade it or
// to start it again. The keeper inherits such a program, but it is no part of the server, and cannot commit (S1).

// startPrecision is by how much /proc rounds a start time down.
const startPrecision = 10 * time.Millisecond

// exitedCleanly reports whether the postmaster has waited for all its backends. Called with mu held.
func (g *guard) exitedCleanly() bool { return g.exit.Code == 0 }

// sparesPrograms reports whether other programs outlive the server that has ended. They do after a clean stop. They also do
// if the keeper did not start the server, because one of them may have. Otherwise they are killed, and always after a fence
// or an immediate stop. Called with mu held.
func (g *guard) sparesPrograms() bool {
	forced := g.killing || g.immediate || g.fence != nil
	return !forced && (g.exitedCleanly() || g.pidfd >= 0 || g.orphaned)
}

// remains lists the processes that must be gone before the server is down.
func (g *guard) remains() ([]proc.Process, error) {
	left, err := g.members()
	g.mu.Lock()
	spares, exited := g.sparesPrograms(), g.exit.At
	// Someone may have started the next server with pg_ctl, and its processes must not be killed as the last one's. That applies
	// after a clean stop without a deadline, and while the restart of a primary is awaited. The exit code of an adopted postmaster
	// is unknown, so without a deadline its stop may have been clean.
	mayRestart := g.exitedCleanly() && g.armed == nil || g.awaitsRestart()
	mayHaveRestarted := mayRestart || g.pidfd >= 0 && g.armed == nil && g.phase == ending
	g.mu.Unlock()
	if !spares {
		return left, err
	}
	left = slices.DeleteFunc(left, func(p proc.Process) bool { return !p.RunsIn(g.dataDir) })
	if mayHaveRestarted {
		left = withoutNextServer(left)
	}
	return slices.DeleteFunc(left, func(p proc.Process) bool { return mayRestart && exited.Before(p.Started.Add(startPrecision)) }), err
}

// withoutNextServer leaves out a postmaster and its children. The last postmaster has exited, so they belong to the next server.
//
// Their start times don't show that. pg_ctl starts the next server once the pid file is gone, which may be well before the keeper
// learns of the exit. So a process counts as a postmaster if it is pg_ctl's child, or if a child of it leads a session. A backend
// is mistaken for one only if it has forked a process that calls setsid.
func withoutNextServer(procs []proc.Process) []proc.Process {
	hasLeaders, postmasters := map[int]bool{}, map[int]bool{}
	for _, p := range procs {
		hasLeaders[p.Parent] = hasLeaders[p.Parent] || p.Session == p.PID
	}
	for _, p := range procs {
		postmasters[p.PID] = hasLeaders[p.PID] || isPgCtl(p.Parent)
	}
	return slices.DeleteFunc(procs, func(p proc.Process) bool { return postmasters[p.PID] || postmasters[p.Parent] })
}
