package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// outputKept is how much of the end of a tool's output is kept.
	outputKept = 64 << 10
	// reapDelay bounds how long a killed tool's pipes are read after its end.
	reapDelay = 3 * time.Second
	// leftoverDelay bounds the wait for killed leftovers to disappear.
	leftoverDelay = 10 * time.Second
	lockRetry     = 5 * time.Millisecond
)

// tool describes one run of one of PostgreSQL's binaries.
type tool struct {
	name  string
	args  []string
	env   []string // added to its environment
	stdin io.Reader
	// writes is true if the tool changes the data directory. Such tools hold the work lock, so one that a killed agent
	// left running is found and killed before the next one starts.
	writes bool
	// commands is true if the tool runs the operator's commands, which may outlive it. They are found through the method
	// lock.
	commands bool
	// reports is the name under which its progress is published. It is empty if the tool reports none.
	reports string
	// log, if not nil, also receives the tool's output.
	log io.Writer
	// cLocale runs the tool in the C locale instead of the user's.
	cLocale bool
}

// run runs a tool to completion and returns its combined stdout and stderr, at most the last outputKept bytes. When ctx
// ends, the tool and everything it started are killed, and the context's error is returned. The tool also dies with
// this process. Any children that survive are killed before the next tool that writes.
//
// A tool that fails because of the user's environment or settings is run once more with a workaround.
func (m *Manager) run(ctx context.Context, t tool) (string, error) {
	out, err := m.runOnce(ctx, t)
	switch {
	case err == nil || ctx.Err() != nil:
		return out, err
	case t.name == "initdb" && unusableLocale.MatchString(out):
		m.log.Warn("initdb cannot use the locale of the agent's environment (LANG, LC_*); trying the C locale", "err", err)
		t.cLocale = true
	case t.name == "pg_basebackup" && strings.Contains(out, "temp_file_limit"):
		// The source keeps the manifest in a temporary file, and only a superuser may lift the limit. pg_basebackup has cleaned up.
		m.log.Warn("the backup manifest exceeds temp_file_limit; copying without a manifest", "err", err)
		t.args = slices.DeleteFunc(slices.Clone(t.args), func(arg string) bool { return strings.HasPrefix(arg, "--manifest-") })
		t.args = append(t.args, "--no-manifest")
	default:
		return out, err
	}
	return m.runOnce(ctx, t)
}

// unusableLocale matches initdb's errors for a locale that is not installed or does not fit the encoding. initdb
// reports them before it writes anything.
var unusableLocale = regexp.MustCompile(
	`invalid locale settings|encoding mismatch|requires unsupported encoding|could not find suitable encoding`)

func (m *Manager) runOnce(ctx context.Context, t tool) (string, error) {
	options, err := m.toolOptions(ctx, t.name)
	if err != nil {
		return "", err
	}
	cfg := m.config()
	out := &tail{max: outputKept}
	cmd := exec.CommandContext(ctx, cfg.tool(t.name), withoutWorkers(t.name, cfg.singleUserArgs(t.args))...)
	cmd.Dir = cfg.RunDir
	cmd.Env = t.environment(options)
	cmd.Stdin, cmd.Stdout = t.stdin, io.Writer(out)
	if t.log != nil {
		cmd.Stdout = io.MultiWriter(out, t.log)
	}
	if t.reports != "" {
		defer m.gauge.begin(t.reports)()
		cmd.Stdout = &reports{gauge: &m.gauge, rest: cmd.Stdout}
	}
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = reapDelay
	if t.writes || t.commands {
		take := m.lockWork
		if t.commands {
			take = m.lockMethod
		}
		lock, err := take(ctx)
		if err != nil {
			return "", err
		}
		cmd.ExtraFiles = []*os.File{lock}
		defer func() { _ = lock.Close() }()
	}
	// The parent-death signal follows the thread that forks, not the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := time.Now()
	err = cmd.Run()
	m.log.Debug("tool ended", "tool", t.name, "args", t.args, "took", time.Since(began), "err", err, "output", out.String())
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay): // the latter: a restore_command has left a prefetch running
		if t.writes && !t.commands {
			_ = unix.Flock(int(cmd.ExtraFiles[0].Fd()), unix.LOCK_UN) // else the next tool waits for that prefetch
		}
		return out.String(), nil
	case ctx.Err() != nil:
		return out.String(), fmt.Errorf("%s: %w", t.name, context.Cause(ctx))
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrPermission):
		return out.String(), asBroken(t.name, err)
	default:
		return out.String(), fmt.Errorf("%s: %w: %s", t.name, err, complaint(out.String()))
	}
}

// lockWork takes the work lock for a tool that is about to start. The lock belongs to the open file, which only the
// tool and its children inherit. So it is free exactly when none of them is left, no matter which agent started them.
func (m *Manager) lockWork(ctx context.Context) (*os.File, error) {
	return m.lock(ctx, "work.lock", m.config().isWriter)
}

// lockMethod is lockWork for a custom method.
func (m *Manager) lockMethod(ctx context.Context) (*os.File, error) {
	return m.lockAgainstAll(ctx, "method.lock")
}

// lockAgainstAll takes a lock that the operator's commands inherit. Any binary that holds it is killed, except the
// agent's own, because an agent holds the file briefly too.
func (m *Manager) lockAgainstAll(ctx context.Context, name string) (*os.File, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, asUnavailable("find the agent's binary", err)
	}
	return m.lock(ctx, name, func(executable string) bool { return executable != filepath.Base(self) })
}

func (m *Manager) lock(ctx context.Context, name string, worker func(executable string) bool) (*os.File, error) {
	path := filepath.Join(m.config().RunDir, name)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, asUnavailable("open work lock", err)
	}
	deadline := time.Now().Add(leftoverDelay)
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(deadline) {
			_ = f.Close()
			return nil, asUnavailable("take work lock "+path, err)
		}
		if n := killLeftovers(realPath(path), worker); n > 0 {
			m.log.Warn("killed tools left over from an earlier run", "count", n, "lock", name)
		}
		select {
		case <-ctx.Done():
			_ = f.Close()
			return nil, asUnavailable("take work lock "+path, context.Cause(ctx))
		case <-time.After(lockRetry):
		}
	}
}

// endLeftovers makes sure that no tool of an earlier run still changes the data
// directory, and that no dead server's lock file keeps the next one from starting.
func (m *Manager) endLeftovers(ctx context.Context) error {
	for _, take := range []func(context.Context) (*os.File, error){m.lockMethod, m.lockWork} {
		lock, err := take(ctx)
		if err == nil {
			err = asUnavailable("release work lock", lock.Close())
		}
		if err != nil {
			return err
		}
	}
	return m.ClearStaleLocks(ctx)
}

// isWriter reports whether a binary writes to a data directory, by its usual or its configured name.
func (c Config) isWriter(executable string) bool {
	names := []string{"initdb", "postgres", "pg_basebackup", "pg_rewind"}
	for _, name := range names {
		if other := c.BinName[name]; other != "" {
			names = append(names, filepath.Base(other))
		}
	}
	return slices.Contains(names, executable)
}

// killLeftovers kills the processes that have the lock file open and whose binary's name worker accepts, and returns
// their number. The name check spares agents, which hold the file briefly too.
func killLeftovers(lock string, worker func(executable string) bool) int {
	killed := 0
	for _, pid := range pgproc.All() {
		exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if err != nil || !worker(strings.TrimSuffix(filepath.Base(exe), " (deleted)")) {
			continue
		}
		fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		if err != nil {
			continue
		}
		for _, fd := range fds {
			if to, err := os.Readlink(fd); err == nil && to == lock {
				if syscall.Kill(pid, syscall.SIGKILL) == nil {
					killed++
				}
				break
			}
		}
	}
	return killed
}

// tail is a writer that keeps the end of what is written to it.
type tail struct {
	max int
	buf []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.buf = append(t.buf, p...)
	if over := len(t.buf) - t.max; over > 0 {
		t.buf = slices.Delete(t.buf, 0, over)
	}
	return len(p), nil
}

func (t *tail) String() string { return string(bytes.ToValidUTF8(t.buf, []byte("?"))) }

// complaint extracts the message of a failed tool: its last lines, preceded by the latest error line if that is not
// among them. The error may be followed by the server's statement and by the tool's cleanup messages.
func complaint(s string) string {
	last := lastLines(s, 4)
	found := ""
	for line := range strings.Lines(s) {
		if anError.MatchString(line) {
			found = strings.TrimSpace(line)
		}
	}
	if found == "" || strings.Contains(last, found) {
		return last
	}
	return found + " | " + last
}

// anError matches the prefixes with which PostgreSQL and its tools mark an error.
var anError = regexp.MustCompile(`(?:ERROR|FATAL|PANIC|ASSERT|error|fatal): `)

// lastLines joins the last n lines of a tool's output for an error message.
func lastLines(s string, n int) string {
	lines := strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) > n {
		lines = lines[len(lines)-n:]
	}
	return strings.Join(lines, " | ")
}
