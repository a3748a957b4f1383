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
func (g *guard) exitedCleanly() bool { return g.exit.Code == 0 && g.exit.Signal == 0 }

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
	spares, mayRestart, exited := g.sparesPrograms(), g.exitedCleanly() && g.armed == nil || g.awaitsRestart(), g.exit.At
	g.mu.Unlock()
	if !spares {
		return left, err
	}
	return slices.DeleteFunc(left, func(p proc.Process) bool {
		ofNextServer := mayRestart && exited.Before(p.Started.Add(startPrecision))
		return ofNextServer || !proc.RunsIn(p.PID, g.dataDir)
	}), err
}
