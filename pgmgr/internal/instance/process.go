package instance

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
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// AuxiliaryPID finds the server's one process of a kind, without a session; 0: there is none.
func AuxiliaryPID(c spec.Config, kind string) int {
	const eldest = 32 // it is usually older than the sessions, which may be thousands
	children, dir := pgproc.Children(spec.PIDFile(c.DataDir)), disk.RealPath(c.DataDir)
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

// FindServer lists PostgreSQL's processes in a data directory. Others that work there, such as an operator's shell, are left out.
// After an error there may be more.
func FindServer(dataDir string) ([]int, error) {
	dirs, err := pgproc.WorkingDirs()
	dir := disk.RealPath(dataDir)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(dirs)), func(pid int) bool { return dirs[pid] != dir || !isServer(pid) }), err
}

// ServerPIDs is FindServer for a caller to whom an empty list proves nothing.
func ServerPIDs(dataDir string) []int {
	pids, _ := FindServer(dataDir)
	return pids
}

// NoServerIn returns nil only if it is certain that no process of PostgreSQL runs in a data directory.
func NoServerIn(dataDir string) error {
	pids, err := FindServer(dataDir)
	if len(pids) > 0 {
		return fmt.Errorf("processes are running in %s: %v", dataDir, pids)
	}
	return err
}

// SignalProcess signals the server's process of that kind, if it runs.
func SignalProcess(c spec.Config, kind string, signal syscall.Signal) {
	if pid := AuxiliaryPID(c, kind); pid != 0 {
		_ = syscall.Kill(pid, signal) // gone: nothing to wake
	}
}

// ForeignPostmaster returns the pid of the postmaster that runs in the data directory, without asking the keeper. It
// returns 0 if there is none, if the pid in postmaster.pid has been reused, or after an error. MayRun tells those apart.
func (in *Instance) ForeignPostmaster() int {
	pid := spec.PIDFile(in.Config().DataDir)
	if pid <= 0 || pgproc.Cwd(pid) != disk.RealPath(in.Config().DataDir) {
		return 0
	}
	return pid
}

// MayRun is false only if postmaster.pid is known to name no live postmaster of this data directory.
func (in *Instance) MayRun() bool {
	dir := in.Config().DataDir
	pid, err := spec.ReadPID(dir)
	return err != nil || mayWorkIn(pid, disk.RealPath(dir))
}

// SignalReload sends SIGHUP to the postmaster. The process is held by a pidfd while
// it is verified, so that a recycled pid is never hit.
func (in *Instance) SignalReload(ctx context.Context) error {
	const op = "reload PostgreSQL"
	ks, err := in.ServerStatus(ctx)
	if err != nil {
		return fail.FromKeeper(op, err)
	}
	if ks.PID == 0 {
		return fail.Refused(op, errors.New("no server is running"))
	}
	fd, err := unix.PidfdOpen(ks.PID, 0)
	if err != nil {
		return fail.Unavailable(op, fmt.Errorf("open process %d: %w", ks.PID, err))
	}
	defer func() { _ = unix.Close(fd) }()
	if in.ForeignPostmaster() != ks.PID {
		return fail.Unavailable(op, fmt.Errorf("process %d isn't the postmaster of %s", ks.PID, in.Config().DataDir))
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGHUP, nil, 0); err != nil {
		return fail.Unavailable(op, fmt.Errorf("signal process %d: %w", ks.PID, err))
	}
	return nil
}

// ServerStatus asks the keeper which server runs. If the keeper is slow and a postmaster runs, the process table answers
// instead, so that a keeper that is swapped out holds up neither observations nor reloads.
func (in *Instance) ServerStatus(ctx context.Context) (keeper.Status, error) {
	within := time.Second
	if in.keeperSlow.Load() {
		within /= 10
	}
	try, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	ks, err := in.Keeper.Status(try)
	slow := err != nil && try.Err() != nil && ctx.Err() == nil
	in.keeperSlow.Store(slow)
	if !slow {
		return ks, err
	}
	if pid := in.ForeignPostmaster(); pid != 0 {
		return keeper.Status{Alive: true, PID: pid}, nil
	}
	return in.Keeper.Status(ctx)
}

// UnmanagedPID returns the postmaster that the keeper is not in charge of. If the keeper reports none or does not
// answer, it uses the process table and the pid file.
func (in *Instance) UnmanagedPID(ks keeper.Status) int {
	if ks.Foreign != 0 {
		return ks.Foreign
	}
	return in.ForeignPostmaster()
}
