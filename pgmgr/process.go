package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// auxiliaryPID finds the server's one process of a kind, without a session; 0: there is none.
func auxiliaryPID(c Config, kind string) int {
	const eldest = 32 // it is usually older than the sessions, which may be thousands
	children, dir := pgproc.Children(PIDFile(c.DataDir)), disk.RealPath(c.DataDir)
	for _, pid := range children[:min(len(children), eldest)] {
		if len(pgproc.OfKind([]pgproc.Process{{PID: pid, Title: pgproc.TitleOf(pid)}}, kind)) > 0 && pgproc.Cwd(pid) == dir && isServer(pid) {
			return pid
		}
	}
	for _, p := range pgproc.OfKind(pgproc.OfServer(c.DataDir), kind) {
		return p.PID
	}
	return 0
}

// findServer lists PostgreSQL's processes in a data directory. Others that work there, such as an operator's shell, are left out.
// After an error there may be more.
func findServer(dataDir string) ([]int, error) {
	dirs, err := pgproc.WorkingDirs()
	dir := disk.RealPath(dataDir)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(dirs)), func(pid int) bool { return dirs[pid] != dir || !isServer(pid) }), err
}

// serverPIDs is findServer for a caller to whom an empty list proves nothing.
func serverPIDs(dataDir string) []int {
	pids, _ := findServer(dataDir)
	return pids
}

// NoServerIn returns nil only if it is certain that no process of PostgreSQL runs in a data directory.
func NoServerIn(dataDir string) error {
	pids, err := findServer(dataDir)
	if len(pids) > 0 {
		return fmt.Errorf("processes are running in %s: %v", dataDir, pids)
	}
	return err
}

// SignalProcess signals the server's process of that kind, if it runs.
func SignalProcess(c Config, kind string, signal syscall.Signal) {
	if pid := auxiliaryPID(c, kind); pid != 0 {
		_ = syscall.Kill(pid, signal) // gone: nothing to wake
	}
}

// ForeignPostmaster returns the pid of the postmaster that runs in the data directory, without asking the keeper. It
// returns 0 if there is none, if the pid in postmaster.pid has been reused, or after an error. mayRun tells those apart.
func (m *Manager) ForeignPostmaster() int {
	pid := PIDFile(m.Config().DataDir)
	if pid <= 0 || pgproc.Cwd(pid) != disk.RealPath(m.Config().DataDir) {
		return 0
	}
	return pid
}

// mayRun is false only if postmaster.pid is known to name no live postmaster of this data directory.
func (m *Manager) mayRun() bool {
	dir := m.Config().DataDir
	pid, err := readPID(dir)
	return err != nil || mayWorkIn(pid, disk.RealPath(dir))
}

// SignalReload sends SIGHUP to the postmaster. The process is held by a pidfd while
// it is verified, so that a recycled pid is never hit.
func (m *Manager) SignalReload(ctx context.Context) error {
	const op = "reload PostgreSQL"
	ks, err := m.serverStatus(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if ks.PID == 0 {
		return Refused(op, errors.New("no server is running"))
	}
	fd, err := unix.PidfdOpen(ks.PID, 0)
	if err != nil {
		return Unavailable(op, fmt.Errorf("open process %d: %w", ks.PID, err))
	}
	defer func() { _ = unix.Close(fd) }()
	if m.ForeignPostmaster() != ks.PID {
		return Unavailable(op, fmt.Errorf("process %d isn't the postmaster of %s", ks.PID, m.Config().DataDir))
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGHUP, nil, 0); err != nil {
		return Unavailable(op, fmt.Errorf("signal process %d: %w", ks.PID, err))
	}
	return nil
}

// serverStatus asks the keeper which server runs. If the keeper is slow and a postmaster runs, the process table answers
// instead, so that a keeper that is swapped out holds up neither observations nor reloads.
func (m *Manager) serverStatus(ctx context.Context) (keeper.Status, error) {
	within := time.Second
	if m.keeperSlow.Load() {
		within /= 10
	}
	try, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	ks, err := m.Keeper.Status(try)
	slow := err != nil && try.Err() != nil && ctx.Err() == nil
	m.keeperSlow.Store(slow)
	if !slow {
		return ks, err
	}
	if pid := m.ForeignPostmaster(); pid != 0 {
		return keeper.Status{Alive: true, PID: pid}, nil
	}
	return m.Keeper.Status(ctx)
}

// unmanagedPID returns the postmaster that the keeper is not in charge of. If the keeper reports none or does not
// answer, it uses the process table and the pid file.
func (m *Manager) unmanagedPID(ks keeper.Status) int {
	if ks.Foreign != 0 {
		return ks.Foreign
	}
	return m.ForeignPostmaster()
}
