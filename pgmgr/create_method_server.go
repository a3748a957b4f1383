package pgmgr

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A custom method may return with PostgreSQL running, as Spilo's clone does. That server has no keeper, and it need not
// have inherited the method's lock. So it is found by its data directory.

const (
	// methodStopStall is how long its shutdown may make no progress before it is killed.
	methodStopStall = 30 * time.Second
	// methodKillTimeout is how long its killed processes get to exit.
	methodKillTimeout = 10 * time.Second
)

// stopMethodServer shuts such a server down, and reports whether there was one. It kills the server if ctx ends.
func (m *Manager) stopMethodServer(ctx context.Context) (ran bool, err error) {
	dir := m.Config().DataDir
	running, err := findServer(dir)
	if len(running) == 0 {
		return false, err
	}
	if pid := m.ForeignPostmaster(); slices.Contains(running, pid) {
		m.Log.Info("the method has left PostgreSQL running; shutting it down", "pid", pid)
		ran = true
		_ = syscall.Kill(pid, syscall.SIGINT) // fine if it is gone
		work := newActivity(dir)
		for m.ForeignPostmaster() == pid && work.stalledFor() < methodStopStall && routines.Pause(ctx, activityPoll) {
			work.Note(pgproc.OfServer(dir))
		}
	}
	killing, cancel := context.WithTimeout(context.WithoutCancel(ctx), methodKillTimeout)
	defer cancel()
	for NoServerIn(dir) != nil {
		left := serverPIDs(dir)
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL) // fine if it is gone
		}
		if !routines.Pause(killing, readyPoll) {
			return ran, fmt.Errorf("the PostgreSQL processes %v that the method has left running can't be stopped", left)
		}
	}
	// The file would say that the member's own server has run on this data.
	return ran, disk.Remove(m.Config().DataPath(PostmasterOpts))
}

// endedAsPrimary reports whether the server that was stopped had left recovery, or was never in it.
func (m *Manager) endedAsPrimary(ctx context.Context) (bool, error) {
	m.ForgetControl()
	control, err := m.Control(ctx)
	return err == nil && !control.WasStandby() && !m.IsStandbyDir() && !disk.Exists(m.Config().DataPath(RecoverySignal)), err
}
