package pgmgr

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// archiveTimeout is how long archive_command or restore_command may take for one file. After that it is killed, and
// retried later.
const archiveTimeout = 10 * time.Minute

// ArchiveQueued archives the files in the spool, oldest first, and returns how many it archived. A file that fails does
// not hold up the others. After three failures the archive is assumed to be down.
func (m *Manager) ArchiveQueued(ctx context.Context, cluster events.SystemID) (archived int, err error) {
	cfg := m.config()
	names, err := archivableIn(cfg.spool(spoolQueue))
	if err != nil || len(names) == 0 {
		return 0, err
	}
	if err := cfg.spooledFor(cluster); err != nil {
		m.archive.failure.Store(new(err.Error()))
		return 0, err
	}
	var failures []error
	for _, name := range m.archive.failedLast(names) {
		if err := m.pushQueued(ctx, cfg, name, archiveTimeout); err == nil {
			archived++
		} else if failures = append(failures, err); len(failures) == 3 || ctx.Err() != nil {
			m.archive.resume.Store(&name)
			break
		}
	}
	if len(failures) == 0 {
		m.archive.failure.Store(nil)
		m.archive.resume.Store(nil)
		return archived, nil
	}
	m.archive.failure.Store(new(failures[0].Error()))
	return archived, failures[0]
}

// failedLast rotates names to start after the file at which the last round stopped, so that every file gets its turn.
func (a *archiving) failedLast(names []string) []string {
	last := deref(a.resume.Swap(nil))
	for i, name := range names {
		if name == last {
			return append(names[i+1:len(names):len(names)], names[:i+1]...)
		}
	}
	return names
}

// pushQueued archives a file of the spool, and removes it there.
func (m *Manager) pushQueued(ctx context.Context, cfg Config, name string, waitLimit time.Duration) error {
	path := cfg.spool(spoolQueue, name)
	if !exists(path) {
		return nil // another member has archived it
	}
	// Some tools archive all files that are marked as ready in the same directory, and some archive only marked files.
	status := cfg.spool(spoolQueue, "archive_status", name)
	if err := errors.Join(cfg.makeSpool(), os.WriteFile(status+statusReady, nil, 0o600)); err != nil {
		return err
	}
	err := m.push(ctx, cfg, path, waitLimit)
	if err == nil {
		err = os.RemoveAll(path)
	}
	return errors.Join(err, os.RemoveAll(status+statusReady), os.RemoveAll(status+statusDone))
}

// push archives one file. It succeeds if archive_command does, or if the archive already has the same file (S42).
func (m *Manager) push(ctx context.Context, cfg Config, path string, waitLimit time.Duration) error {
	name := filepath.Base(path)
	ctx, cancel := context.WithTimeoutCause(ctx, waitLimit, fmt.Errorf("no answer within %s", waitLimit))
	defer cancel()
	m.archive.pushing.Lock()
	defer m.archive.pushing.Unlock()
	if library, _ := m.archiveSetting(ctx, cfg, "archive_library"); library != "" { // unknown before PostgreSQL 15
		return m.pushByServer(ctx, cfg, path)
	}
	command, err := m.archiveSetting(ctx, cfg, "archive_command")
	switch {
	case err != nil:
		return fmt.Errorf("archive %s: %w", name, err)
	case command == "":
		return fmt.Errorf("archive %s: archive_command is empty", name)
	case pgdata.IsHistory(name) && m.archivedAlready(ctx, cfg, path):
		return nil // a copy rebuilt from the DCS differs from the original in its comments
	}
	if err := cfg.runOnWAL(ctx, command, name, path); err != nil && !m.archivedAlready(ctx, cfg, path) {
		return fmt.Errorf("archive %s: %w", name, err)
	}
	return nil
}

// pushByServer hands a file to PostgreSQL's archiver, because only the archiver can call archive_library.
func (m *Manager) pushByServer(ctx context.Context, cfg Config, path string) error {
	name := filepath.Base(path)
	serves := func() bool { return m.foreignPostmaster() != 0 && !m.isStandbyDir() }
	switch {
	case m.archivedAlready(ctx, cfg, path):
		return nil
	case !serves():
		return fmt.Errorf("archive %s: with archive_library only a running primary can archive", name)
	}
	// The order matters. A checkpoint removes an old segment that is marked as done, and the archiver removes a .ready
	// mark that has no file.
	err := errors.Join(os.RemoveAll(cfg.statusPath(name, statusDone)), cfg.copyWALFile(ctx, path, cfg.walPath(name)))
	if err == nil {
		err = os.WriteFile(cfg.statusPath(name, statusReady), nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("archive %s: %w", name, err)
	}
	cfg.signalProcess(pgproc.KindArchiver, syscall.SIGUSR1)
	for serves() && pause(ctx, 20*time.Millisecond) == nil {
		if exists(cfg.statusPath(name, statusDone)) {
			return nil
		}
		if !exists(cfg.statusPath(name, statusReady)) && !exists(cfg.statusPath(name, statusDone)) {
			break // a checkpoint removed the mark, so it is unknown whether the file was archived
		}
	}
	return fmt.Errorf("archive %s: PostgreSQL's archiver has not archived it", name)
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

// plainPath matches what can stand in a command without quotes, as PostgreSQL's own %p can.
var plainPath = regexp.MustCompile(`^[\w./+@:,=-]+$`)

// runOnWAL runs archive_command or restore_command as PostgreSQL does, but with the spool as its working directory, so
// %p is an absolute path. It avoids the data directory for two reasons: a process that runs there counts as part of the
// server (S1), and the directory may be replaced meanwhile.
func (c Config) runOnWAL(ctx context.Context, command, name, path string) error {
	if err := c.makeSpool(); err != nil {
		return err
	}
	if !plainPath.MatchString(path) {
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return err
		}
		defer func() { _ = dir.Close() }()
		path = fmt.Sprintf("/proc/%d/fd/%d/%s", os.Getpid(), dir.Fd(), filepath.Base(path))
	}
	out := &tail{max: logKept}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", expandWAL(command, name, path))
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.spool(), cleanEnv(), out, out
	if !strings.Contains(command, "--spool-path") {
		// pgBackRest runs one asynchronous process per stanza, and that one serves the running server's pg_wal.
		cmd.Env = append(cmd.Env, "PGBACKREST_ARCHIVE_ASYNC=n")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 200 * time.Millisecond // background processes that it starts may keep its output open
	runtime.LockOSThread()                 // the parent-death signal follows the thread
	defer runtime.UnlockOSThread()
	switch err := cmd.Run(); {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(out.buf) == 0:
		return err
	default:
		return fmt.Errorf("%w: %.300s", err, complaint(out.String()))
	}
}

func expandWAL(command, name, path string) string {
	return strings.NewReplacer("%%", "%", "%f", name, "%p", path, "%r", strings.Repeat("0", 24)).Replace(command)
}

// noOverwriteTest matches the "test ! -f" with which a command avoids overwriting a file. The match shows where the
// archive keeps the file.
var noOverwriteTest = regexp.MustCompile(`(?:^|[;&|]\s*)(?:test|\[) +! +-[fe] +["']?([\w./+@:,=-]*%f[\w.]*)["']? `)

// archivedAlready reports whether the archive has an identical file. It checks the path that archive_command tests, and
// then asks restore_command.
func (m *Manager) archivedAlready(ctx context.Context, cfg Config, path string) bool {
	name := filepath.Base(path)
	command, _ := m.archiveSetting(ctx, cfg, "archive_command") // if it is unknown, restore_command is still tried
	if found := noOverwriteTest.FindStringSubmatch(command); found != nil {
		there := expandWAL(found[1], name, "")
		if !filepath.IsAbs(there) {
			there = cfg.dataPath(there)
		}
		copies := regexp.MustCompile(`&& +cp +["']?%p["']? +["']?` + regexp.QuoteMeta(found[1]) + `["']?\s*(&&|$)`).MatchString(command)
		if copies && completeCopy(path, there) {
			m.log.Warn("completed a file in the archive whose copy had been interrupted", "file", there)
		}
		if sameWALFile(path, there) {
			return atomicfile.SyncDir(there) == nil
		}
	}
	fetched, ok := m.fetchArchived(ctx, cfg, name)
	defer func() { _ = os.Remove(fetched) }()
	return ok && sameWALFile(path, fetched)
}

// fetchArchived fetches a file with restore_command. The caller removes it. It fetches nothing in a standby cluster,
// where the command reads another cluster's archive.
func (m *Manager) fetchArchived(ctx context.Context, cfg Config, name string) (path string, ok bool) {
	path = cfg.spool("RECOVERYXLOG")
	command := cfg.standbyRestoreCommand()
	if command == "" || cfg.Standby != nil || os.RemoveAll(path) != nil {
		return path, false
	}
	return path, cfg.runOnWAL(ctx, command, name, path) == nil && exists(path)
}

// standbyRestoreCommand returns the configured restore_command, or else the one in the file that postgresql.conf
// includes.
func (c Config) standbyRestoreCommand() string {
	if command, set := c.of(RoleReplica).recovery(0, RoleReplica, nil)["restore_command"]; set {
		return command
	}
	base, _ := os.ReadFile(orDefault(c.CustomConf, c.baseConf())) // no file means no command
	command, _ := pgconf.LastSetting(string(base), "restore_command")
	return command
}

// sameWALFile compares a file with its copy in the archive. For a partial segment any copy will do. Recovery never
// reads one, and two members that were promoted within the same segment have different ones.
func sameWALFile(path, archived string) bool {
	switch {
	case strings.HasSuffix(path, ".partial"):
		return fileSize(archived) > 0
	case pgdata.IsHistory(path) && !strings.HasSuffix(archived, ".gz"):
		ours, _ := os.ReadFile(path) // unreadable: no lines
		theirs, _ := os.ReadFile(archived)
		a, _ := pgdata.ParseHistory(string(ours))
		b, _ := pgdata.ParseHistory(string(theirs))
		return len(a) > 0 && pgdata.SameSwitches(a, b)
	}
	ours, err := digestOf(path, -1)
	theirs, unread := digestOf(archived, -1)
	return err == nil && unread == nil && bytes.Equal(ours, theirs)
}

// digestOf hashes a file's content, or its first bytes if limit isn't negative.
func digestOf(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var content io.Reader = f
	if strings.HasSuffix(path, ".gz") {
		if content, err = gzip.NewReader(f); err != nil {
			return nil, err
		}
	}
	if limit >= 0 {
		content = io.LimitReader(content, limit)
	}
	sum := sha256.New()
	_, err = io.Copy(sum, content)
	return sum.Sum(nil), err
}

// completeCopy finishes a copy that a killed cp left incomplete. The command would refuse forever to replace that file.
// completeCopy writes the same bytes as cp would, so it does no harm if cp is still running.
func completeCopy(path, archived string) bool {
	have := fileSize(archived)
	if have >= fileSize(path) {
		return false
	}
	ours, err := digestOf(path, have)
	theirs, unread := digestOf(archived, have)
	if err != nil || unread != nil || !bytes.Equal(ours, theirs) {
		return false
	}
	in, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(archived, os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	_, err = io.Copy(io.NewOffsetWriter(out, have), io.NewSectionReader(in, have, fileSize(path)-have))
	return errors.Join(err, out.Sync(), out.Close()) == nil
}

// segmentHeader reads the system identifier and the WAL sizes from the first page of a segment.
func segmentHeader(path string) (pgdata.Control, error) {
	head := make([]byte, pgdata.WALLongHeader)
	err := pgdata.ReadAt(path, head, 0)
	return pgdata.Control{
		SystemID:       events.SystemID(strconv.FormatUint(binary.NativeEndian.Uint64(head[24:]), 10)),
		WALSegmentSize: int(binary.NativeEndian.Uint32(head[32:])), WALBlockSize: int(binary.NativeEndian.Uint32(head[36:])),
	}, err
}
