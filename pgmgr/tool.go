package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// outputKept is how much of the end of a tool's output is kept.
	outputKept = 64 << 10
	// ReapDelay bounds how long a killed tool's pipes are read after its end.
	ReapDelay = 3 * time.Second
	// leftoverDelay bounds the wait for killed leftovers to disappear.
	leftoverDelay = 10 * time.Second
	lockRetry     = 5 * time.Millisecond
)

// Tool describes one run of one of PostgreSQL's binaries.
type Tool struct {
	Name  string
	Args  []string
	Env   []string // added to its environment
	Stdin io.Reader
	Dir   string // its working directory, if that is not the run directory
	// Writes is true if the tool changes the data directory. Such tools hold the work lock, so one that a killed agent
	// left running is found and killed before the next one starts.
	Writes bool
	// Commands is true if the tool runs the operator's commands, which may outlive it. They are found through the method
	// lock.
	Commands bool
	// Reports is the name under which its progress is published. It is empty if the tool reports none.
	Reports string
	// Log, if not nil, also receives the tool's output.
	Log io.Writer
	// Stdout and Stderr, if set, take all output, which is then neither returned, logged nor quoted in an error. They are
	// for a tool that may print user data.
	Stdout, Stderr io.Writer
	// cLocale runs the tool in the C locale instead of the user's.
	cLocale bool
}

// RunTool runs a tool to completion and returns its combined stdout and stderr, at most the last outputKept bytes. When ctx
// ends, the tool and everything it started are killed, and the context's error is returned. The tool also dies with
// this process. Any children that survive are killed before the next tool that writes.
//
// A tool that fails because of the user's environment or settings is run once more with a workaround.
func (m *Manager) RunTool(ctx context.Context, t Tool) (string, error) {
	out, err := m.RunToolOnce(ctx, t)
	switch {
	case err == nil || ctx.Err() != nil:
		return out, err
	case t.Name == "initdb" && unusableLocale.MatchString(out):
		m.Log.Warn("initdb cannot use the locale of the agent's environment (LANG, LC_*); trying the C locale", "err", err)
		t.cLocale = true
	case t.Name == "pg_basebackup" && strings.Contains(out, "temp_file_limit"):
		// The source keeps the manifest in a temporary file, and only a superuser may lift the limit. pg_basebackup has cleaned up.
		m.Log.Warn("the backup manifest exceeds temp_file_limit; copying without a manifest", "err", err)
		t.Args = slices.DeleteFunc(slices.Clone(t.Args), func(arg string) bool { return strings.HasPrefix(arg, "--manifest-") })
		t.Args = append(t.Args, "--no-manifest")
	default:
		return out, err
	}
	return m.RunToolOnce(ctx, t)
}

// unusableLocale matches initdb's errors for a locale that is not installed or does not fit the encoding. initdb
// reports them before it writes anything.
var unusableLocale = regexp.MustCompile(
	`invalid locale settings|encoding mismatch|requires unsupported encoding|could not find suitable encoding`)

// RunToolOnce is Run without the second attempt.
func (m *Manager) RunToolOnce(ctx context.Context, t Tool) (string, error) {
	options, err := m.toolOptions(ctx, t.Name)
	if err != nil {
		return "", err
	}
	if t.Name == "postgres" && slices.Contains(t.Args, "-C") {
		t.Args = append(slices.Clone(t.Args), "--lc_messages=C") // the files that it reads would win over the environment
	}
	cfg := m.Config()
	m.reviveRunDir()
	out := &pgproc.Tail{Max: outputKept}
	cmd := exec.CommandContext(ctx, cfg.Tool(t.Name), withoutWorkers(t.Name, singleUserArgs(cfg, t.Args))...)
	cmd.Dir = cmp.Or(t.Dir, cfg.RunDir)
	cmd.Env = t.environment(options)
	cmd.Stdin, cmd.Stdout = t.Stdin, io.Writer(out)
	if t.Log != nil {
		cmd.Stdout = io.MultiWriter(cmd.Stdout, t.Log)
	}
	if t.Reports != "" {
		defer m.Gauge.Begin(t.Reports)()
		cmd.Stdout = &ProgressFilter{Gauge: &m.Gauge, Rest: cmd.Stdout}
	}
	cmd.Stderr = cmd.Stdout
	if t.Stdout != nil {
		cmd.Stdout, cmd.Stderr = t.Stdout, t.Stderr
	}
	cmd.WaitDelay = ReapDelay
	if t.Writes || t.Commands {
		take := m.LockWork
		if t.Commands {
			take = m.LockMethod
		}
		lock, err := take(ctx)
		if err != nil {
			return "", err
		}
		cmd.ExtraFiles = []*os.File{lock}
		defer func() { _ = lock.Close() }()
	}
	began := time.Now()
	err = runAsGroup(cmd)
	m.Log.Debug("tool ended", "tool", t.Name, "args", t.Args, "took", time.Since(began), "err", err, "output", out.String())
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay): // the latter: a restore_command has left a prefetch running
		if t.Writes && !t.Commands {
			_ = unix.Flock(int(cmd.ExtraFiles[0].Fd()), unix.LOCK_UN) // else the next tool waits for that prefetch
		}
		return out.String(), nil
	case ctx.Err() != nil:
		return out.String(), fmt.Errorf("%s: %w", t.Name, context.Cause(ctx))
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrPermission):
		return out.String(), Broken(t.Name, err)
	default:
		return out.String(), fmt.Errorf("%s: %w: %s", t.Name, err, pgproc.Complaint(out.String()))
	}
}

// runAsGroup runs a command in a process group of its own, which is killed when the command's context ends. The command
// also dies with this process.
func runAsGroup(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// The parent-death signal follows the thread that forks, not the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	return cmd.Run()
}

// markMethodRunning makes observers ignore any server that a method runs in the data directory, until done is called.
func (m *Manager) markMethodRunning() (done func()) {
	m.methodRunning.Store(true)
	return func() { m.methodRunning.Store(false) }
}

// isMethodRunning reports whether a custom method owns the data directory.
func (m *Manager) isMethodRunning() bool { return m.methodRunning.Load() }

// toolOptions is PGOPTIONS for a tool that logs in at a server, and empty for the others.
func (m *Manager) toolOptions(ctx context.Context, name string) (string, error) {
	cfg := m.Config()
	switch name {
	case "pg_basebackup": // there is no data yet, and the source has the version of the binaries
		version, err := m.ServerVersion(ctx)
		return Target{Version: version / 10000}.pgOptions(), err
	case "pg_rewind":
		return UpstreamSession(cfg, events.Upstream{}, cfg.RewindCredentials(), false).pgOptions(), nil
	case "pg_upgrade", "pg_dumpall", "psql", "vacuumdb":
		// In a major upgrade these tools log in to both versions, so use the old version's parameters. The new data is in a
		// retained directory next to the old.
		if end := strings.LastIndex(cfg.DataDir, RetainedInfix); end > strings.LastIndexByte(cfg.DataDir, '/') {
			cfg.DataDir = cfg.DataDir[:end]
		}
		return Target{Version: cfg.DataVersion(), Superuser: true}.pgOptions(), nil
	}
	return "", nil
}
