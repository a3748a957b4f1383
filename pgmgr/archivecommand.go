package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The agent runs archive_command and restore_command as PostgreSQL does: in the data directory, on a file in pg_wal, with
// the server's environment and umask. Tools rely on each of these. The commands share a lock, by which an operation
// ends them before it replaces the directory.

const (
	commandLock = "archive.lock"
	// commandMark is in the environment, for processes that a command leaves behind without the lock.
	commandMark = "REGENT_WAL_COMMAND=1"
	// commandGrace is how long an operation lets a command finish. A killed one may leave half a file in the archive.
	commandGrace = 5 * time.Second
)

// pauseArchiving keeps the queue from being archived until resume is called.
func (m *Manager) pauseArchiving() (resume func()) {
	m.archive.replacing.Store(true)
	return func() { m.archive.replacing.Store(false) }
}

var errNoDataDir = errors.New("it waits for an operation on the data directory")

func (m *Manager) isPushing() bool {
	free := m.pushing.TryLock()
	if free {
		m.pushing.Unlock()
	}
	return !free
}

// enterDataDir returns the lock under which commands may run in the data directory. The caller closes it.
func (m *Manager) enterDataDir(cfg Config) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(cfg.RunDir, commandLock), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	busy := unix.Flock(int(lock.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if k, marked := m.marked(); busy != nil || marked && k.Verb != verbRecover && !k.foreign || !exists(cfg.walPath("archive_status")) {
		return nil, errors.Join(errNoDataDir, lock.Close())
	}
	return lock, nil
}

// withoutCommands ends the commands that run in the data directory, and lets none start until do returns.
func (m *Manager) withoutCommands(ctx context.Context, do func() error) error {
	m.interruptions.Add(1)
	for began := time.Now(); m.isPushing() && time.Since(began) < commandGrace && routines.Wait(ctx, lockRetry) == nil; {
	}
	lock, err := m.lockAgainstAll(ctx, commandLock)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	return do()
}

// killLeftByCommand kills a process if one of the agent's commands has left it behind, such as a shared ssh connection.
func killLeftByCommand(pid int) {
	if strings.Contains("\x00"+pgproc.Process{PID: pid}.Read("environ"), "\x00"+commandMark+"\x00") {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fine if it is gone
	}
}

// walCommand is one call of archive_command or restore_command. name is %f, and path is %p.
type walCommand struct {
	line, name, path string
	dir              string
	// lock is inherited by the command. It is nil outside the data directory.
	lock *os.File
	env  []string
}

func (w walCommand) run(ctx context.Context) error {
	mask := os.FileMode(0o077)
	if dir, err := os.Stat(w.dir); err == nil && dir.Mode()&0o050 != 0 {
		mask = 0o027
	}
	out := &tail{max: outputKept}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", fmt.Sprintf("umask %03o; %s", mask, expandWAL(w.line, w.name, w.path)))
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = w.dir, append(append(cleanEnv(), commandMark), w.env...), out, out
	if w.lock != nil {
		cmd.ExtraFiles = []*os.File{w.lock}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 200 * time.Millisecond // background processes that it starts may keep its output open
	runtime.LockOSThread()                 // the parent-death signal follows the thread
	defer runtime.UnlockOSThread()
	err := cmd.Run()
	if cmd.ProcessState != nil && !cmd.ProcessState.Exited() {
		_ = cmd.Cancel() // children that closed the lock; there may be none
	}
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(out.buf) == 0:
		return err
	default:
		return fmt.Errorf("%w: %.300s", err, toolsError(out.String()))
	}
}

// toolsError returns a backup tool's output from its first error on, or else its last lines. Details or a stack trace
// follow the error.
func toolsError(out string) string {
	at := anError.FindStringIndex(out)
	if at == nil {
		return lastLines(out, 4)
	}
	return strings.Join(strings.Fields(out[strings.LastIndexByte(out[:at[0]], '\n')+1:]), " ")
}

func expandWAL(command, name, path string) string {
	return strings.NewReplacer("%%", "%", "%f", name, "%p", path, "%r", strings.Repeat("0", 24)).Replace(command)
}

// plainPath matches what can stand in a command without quotes, as PostgreSQL's own %p can.
var plainPath = regexp.MustCompile(`^[\w./+@:,=-]+$`)

// fetchArchived fetches a file with restore_command. The caller removes it. It fetches nothing in a standby cluster,
// where the command reads another cluster's archive. A member without data runs the command in the spool.
func (m *Manager) fetchArchived(ctx context.Context, cfg Config, name string) (path string, ok bool) {
	w := walCommand{line: cfg.standbyRestoreCommand(), name: name}
	if w.line == "" || cfg.Standby != nil {
		return "", false
	}
	if !strings.Contains(w.line, "--spool-path") {
		w.env = []string{"PGBACKREST_ARCHIVE_ASYNC=n"} // it would discard what it has prefetched for the server
	}
	file := tempWALName()
	var err error
	if w.lock, err = m.enterDataDir(cfg); err == nil {
		defer func() { _ = w.lock.Close() }()
		w.dir, w.path, path = cfg.DataDir, "pg_wal/"+file, cfg.walPath(file)
		return path, w.run(ctx) == nil && exists(path)
	}
	w.dir, w.path, path = cfg.spool(), cfg.spool(file), cfg.spool(file)
	if !plainPath.MatchString(path) {
		w.path = "/proc/self/cwd/" + file
	}
	return path, cfg.makeSpool() == nil && w.run(ctx) == nil && exists(path)
}

// standbyRestoreCommand returns the configured restore_command, or else the one in the file that postgresql.conf
// includes.
func (c Config) standbyRestoreCommand() string {
	if command, set := c.of(RoleReplica).recovery(0, RoleReplica, nil)["restore_command"]; set {
		return command
	}
	base, _ := os.ReadFile(cmp.Or(c.CustomConf, c.baseConf())) // no file means no command
	command, _ := pgconf.LastSetting(string(base), "restore_command")
	return command
}

// archiveSetting returns the value that a parameter has when this member is a primary. No server needs to run.
func (m *Manager) archiveSetting(ctx context.Context, cfg Config, name string) (string, error) {
	auto, _ := os.ReadFile(cfg.dataPath(autoConf)) // there is none during a reinitialization
	if value, ok := pgconf.LastSetting(string(auto), name); ok {
		return value, nil
	}
	for given, value := range cfg.of(RolePrimary).Parameters {
		if strings.EqualFold(given, name) {
			return value, nil
		}
	}
	value, err := m.settingInFiles(ctx, cfg, name)
	return strings.TrimPrefix(value, "(disabled)"), err
}
