package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// pauseArchiving keeps the queue from being archived until resume is called.
func (m *Manager) pauseArchiving() (resume func()) {
	m.archive.replacing.Store(true)
	return func() { m.archive.replacing.Store(false) }
}

// walCommand is one call of archive_command or restore_command. name is %f, and path is %p.
type walCommand struct {
	line, name, path string
	dir              string
	// lock is inherited by the command. It is nil outside the data directory.
	lock *os.File
	env  []string
	// alone is set while a stopping agent archives what its stopped server has left. If a stop timeout ends that, an
	// asynchronous push may outlive the agent.
	alone bool
}

func (w walCommand) run(ctx context.Context) error {
	// An asynchronous pgBackRest disturbs the server's. A fetch discards what was prefetched. A push can take the lock from under the
	// server's fetch, which then waits for archive-timeout. The option --spool-path is refused in synchronous mode.
	if !w.alone && !strings.Contains(w.line, "--spool-path") {
		w.env = append(w.env, "PGBACKREST_ARCHIVE_ASYNC=n")
	}
	mask := os.FileMode(0o077)
	if dir, err := os.Stat(w.dir); err == nil && dir.Mode()&0o050 != 0 {
		mask = 0o027
	}
	out := &pgproc.Tail{Max: outputKept}
	pipe, err := child.DrainTo(out)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", fmt.Sprintf("umask %03o; %s", mask, expandWAL(w.line, w.name, w.path)))
	cmd.Dir, cmd.Env = w.dir, append(append(cleanEnv(), commandMark), w.env...)
	cmd.Stdout, cmd.Stderr = pipe.In, pipe.In
	if w.lock != nil {
		cmd.ExtraFiles = []*os.File{w.lock}
	}
	err = runAsGroup(cmd)
	if cmd.ProcessState != nil && !cmd.ProcessState.Exited() {
		_ = cmd.Cancel() // children that closed the lock; there may be none
	}
	pipe.Close(200 * time.Millisecond) // background processes that it starts may keep its output open
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(out.Buf) == 0:
		return err
	default:
		return commandError{err, out.String()}
	}
}

// commandError is the failure of a command that has printed something. Its message has only an excerpt of that.
type commandError struct {
	cause  error
	output string
}

func (e commandError) Error() string { return fmt.Sprintf("%v: %.300s", e.cause, toolsError(e.output)) }
func (e commandError) Unwrap() error { return e.cause }

// toolsError returns a backup tool's output from its first error on, or else its last lines. Details or a stack trace
// follow the error.
func toolsError(out string) string {
	at := pgproc.AnError.FindStringIndex(out)
	if at == nil {
		return pgproc.LastLines(out, 4)
	}
	return strings.Join(strings.Fields(out[strings.LastIndexByte(out[:at[0]], '\n')+1:]), " ")
}

func expandWAL(command, name, path string) string {
	return strings.NewReplacer("%%", "%", "%f", name, "%p", path, "%r", strings.Repeat("0", 24)).Replace(command)
}

// plainPath matches what can stand in a command without quotes, as PostgreSQL's own %p can.
var plainPath = regexp.MustCompile(`^[\w./+@:,=-]+$`)

// OwnRestoreCommand returns the command that reads the archive to which this cluster writes. The one under
// standby_cluster may read another.
func OwnRestoreCommand(c Config) string {
	if c.Standby != nil {
		return c.Standby.OwnRestoreCommand
	}
	return c.StandbyRestoreCommand()
}

// FetchArchived fetches a file from this cluster's archive. The caller removes it.
func (m *Manager) FetchArchived(ctx context.Context, cfg Config, name string) (path string, ok bool) {
	return m.FetchWith(ctx, cfg, OwnRestoreCommand(cfg), name)
}

// FetchWith is FetchArchived with a given restore_command. A member without data runs it in the spool.
func (m *Manager) FetchWith(ctx context.Context, cfg Config, command, name string) (path string, ok bool) {
	if command == "" {
		return "", false
	}
	path, err := m.fetchFromArchive(ctx, cfg, walCommand{line: command, name: name})
	return path, err == nil && disk.Exists(path)
}

// fetchFromArchive runs a restore_command, and returns where it was to put the file.
func (m *Manager) fetchFromArchive(ctx context.Context, cfg Config, w walCommand) (path string, err error) {
	file := tempWALName()
	if w.lock, err = m.enterDataDir(cfg); err == nil {
		defer func() { _ = w.lock.Close() }()
		w.dir, w.path, path = cfg.DataDir, "pg_wal/"+file, cfg.WALPath(file)
		return path, w.run(ctx)
	}
	w.dir, w.path, path = SpoolPath(cfg), SpoolPath(cfg, file), SpoolPath(cfg, file)
	if !plainPath.MatchString(path) {
		w.path = "/proc/self/cwd/" + file
	}
	if err := MakeSpool(cfg); err != nil {
		return path, err
	}
	return path, w.run(ctx)
}

// archiveSetting returns the value that a parameter has when this member is a primary. No server needs to run.
func (m *Manager) archiveSetting(ctx context.Context, cfg Config, name string) (string, error) {
	auto, _ := os.ReadFile(cfg.DataPath(AutoConf)) // there is none during a reinitialization
	if value, ok := pgconf.LastSetting(string(auto), name); ok {
		return value, nil
	}
	if value, ok := ParameterIn(cfg.OfRole(RolePrimary).Parameters, name); ok {
		return value, nil
	}
	value, err := m.SettingInFiles(ctx, cfg, name)
	return strings.TrimPrefix(value, "(disabled)"), err
}

// PrimaryArchiveCommand returns the archive_command that this member has as a primary, or "" if it has an archive_library. on is false
// if it archives nothing.
func (m *Manager) PrimaryArchiveCommand(ctx context.Context) (command string, on bool, err error) {
	cfg := m.Config()
	mode, err := m.archiveSetting(ctx, cfg, "archive_mode")
	if on, known := pgconf.ParseBool(mode); err != nil || known && !on {
		return "", false, err
	}
	if command, err = m.archiveCommand(ctx, cfg); errors.Is(err, errNoCommand) {
		return "", false, nil
	}
	return command, err == nil, err
}

// WakeArchiver ends the minute for which PostgreSQL's archiver sleeps after three failures.
func (m *Manager) WakeArchiver() {
	SignalProcess(m.Config(), pgproc.KindArchiver, syscall.SIGUSR1)
}
