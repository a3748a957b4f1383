package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// baseEnv passes the base directory to the second run. Its presence marks that run.
const baseEnv = "REGENT_SANDBOX_BASE"

// BaseOptions say how a program wants to be supervised.
type BaseOptions struct {
	// Dir is the directory to make; empty: a new one in the temporary directory.
	Dir string
	// Programs is the directory of regent and regent-keeper.
	Programs string
	// Also lists further binaries that the second run needs. They are copied next to regent, because the second run's user
	// may be unable to reach the originals.
	Also []string
	// Keep leaves the directory in place at the end.
	Keep bool
	// Inside, if set, may execute the binary a third time, inside the sandbox. See testbed.Enter.
	Inside func() (inside bool, code int, err error)
	// Beside, if set, is called in the first run, with that run's privileges, before the second run starts. It gets the
	// base and the second run's user. Its stop function is called before the cleanup.
	Beside func(base string, user procs.Account) (stop func(), err error)
	// Outputs maps the names of files that the second run writes in its base to handlers. The first run calls each handler
	// at the end, because the second run's user may be unable to write to the destination. Missing files are skipped.
	Outputs map[string]func(content []byte) error
	// In, Out and Err are passed on to the second run. Err also receives messages about the sandbox itself.
	In, Out, Err *os.File
}

// Base is a program's directory for its sandboxes. It is world-readable, owned by the user that
// runs PostgreSQL, and gone when the program has ended.
type Base struct {
	Dir string
	// Bin holds copies of regent and regent-keeper. PGBin is the directory of PostgreSQL's binaries.
	Bin, PGBin string

	supervisor int // its pid
}

// Leave must be called when the second run ends. Normally it does nothing, because the supervisor cleans up. If the
// supervisor is gone, Leave removes the directory unless that is to be kept.
func (b *Base) Leave() error {
	if os.Getppid() == b.supervisor {
		return nil
	}
	if _, err := os.Stat(filepath.Join(b.Dir, keepMark)); err == nil {
		return nil
	}
	if err := os.RemoveAll(b.Dir); err != nil {
		return fmt.Errorf("remove the sandbox's directory: %w", err)
	}
	return nil
}

// KeepFolder makes the supervisor leave the base in place.
func (b *Base) KeepFolder() error {
	if err := os.WriteFile(filepath.Join(b.Dir, keepMark), nil, 0o644); err != nil {
		return fmt.Errorf("keep the sandbox: %w", err)
	}
	return nil
}

// keepMark is the file that KeepFolder leaves for the supervisor.
const keepMark = "keep"

// Enter gives the running process a Base. It runs the same binary a second time as its child, with the same arguments.
// If the caller is root, the second run uses a user that PostgreSQL accepts. The first run, the supervisor, adopts
// every orphan of the sandbox.
//
// In the second run, Enter returns the Base. In the first run, it waits for the second run, cleans up, and returns a
// nil Base and the second run's exit code. The caller must exit with that code.
//
// If the supervisor is killed, the second run gets SIGTERM. It must then Close its clusters and call Leave as usual.
func Enter(o BaseOptions) (*Base, int, error) {
	pgBin, err := procs.FindPostgres()
	if err != nil {
		return nil, 1, err
	}
	if dir := os.Getenv(baseEnv); dir != "" {
		return enterFurther(o, &Base{Dir: dir, Bin: filepath.Join(dir, "bin"), PGBin: pgBin, supervisor: os.Getppid()})
	}
	// The child's parent-death signal is bound to this thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	who, err := procs.Pick()
	if err != nil {
		return nil, 1, err
	}
	s := supervisor{opt: o, user: who}
	if err := s.prepare(); err != nil {
		return nil, 1, errors.Join(err, s.sweep())
	}
	code, err := s.run()
	if err := errors.Join(err, s.bringOutputs(), s.sweep()); err != nil {
		return nil, max(code, 1), err
	}
	return nil, code, nil
}

// enterFurther is Enter in the second run. A third run cannot see the supervisor, so the second run calls Leave on its
// behalf.
func enterFurther(o BaseOptions, b *Base) (*Base, int, error) {
	if o.Inside == nil {
		return b, 0, nil
	}
	inside, code, err := o.Inside()
	if inside {
		return b, code, err
	}
	return nil, code, errors.Join(err, b.Leave())
}

// Entered reports whether this is the second run. That run has another working directory and possibly another user, so
// only the first run may use the caller's paths.
func Entered() bool { return os.Getenv(baseEnv) != "" }

type supervisor struct {
	opt  BaseOptions
	user procs.Account
	dir  string
	self string
}

// prepare creates the directory and copies the binaries into it.
func (s *supervisor) prepare() error {
	dir, err := s.makeFolder()
	if err != nil {
		return fmt.Errorf("make the sandbox's directory: %w", err)
	}
	s.dir = dir
	bin := filepath.Join(dir, "bin")
	err = errors.Join(os.Chmod(dir, 0o755), os.Mkdir(bin, 0o755), s.user.Own(dir))
	if err != nil {
		return fmt.Errorf("make the sandbox's directory: %w", err)
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the running program: %w", err)
	}
	s.self = filepath.Join(bin, filepath.Base(self))
	sources := map[string]string{filepath.Base(self): self}
	for _, name := range []string{"regent", "regent-keeper"} {
		sources[name] = filepath.Join(s.opt.Programs, name)
	}
	for _, path := range s.opt.Also {
		sources[filepath.Base(path)] = path
	}
	for name, from := range sources {
		if err := procs.CopyFile(from, filepath.Join(bin, name), 0o755); err != nil {
			return fmt.Errorf("copy %s into the sandbox: %w", name, err)
		}
	}
	return nil
}

// longestBase limits the length of the base's path, to leave room for the Unix sockets below it.
const longestBase = 60

func (s *supervisor) makeFolder() (string, error) {
	if s.opt.Dir == "" {
		return s.user.MakeDir()
	}
	dir, err := filepath.Abs(s.opt.Dir)
	if err != nil {
		return "", err
	}
	if len(dir) > longestBase {
		return "", fmt.Errorf("%s: longer than %d bytes, which leaves no room for the paths of sockets", dir, longestBase)
	}
	return dir, os.Mkdir(dir, 0o755)
}

// run executes the second run and returns its exit code.
func (s *supervisor) run() (int, error) {
	if s.opt.Beside != nil {
		stop, err := s.opt.Beside(s.dir, s.user)
		if err != nil {
			return 1, err
		}
		defer stop()
	}
	cmd := exec.Command(s.self, os.Args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = s.environment()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = s.opt.In, s.opt.Out, s.opt.Err
	var err error
	if cmd.SysProcAttr, err = s.user.Supervise(syscall.SIGTERM); err != nil {
		return 1, err
	}
	return child.Run(cmd, "the program in its sandbox")
}

func (s *supervisor) environment() []string {
	var env []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if s.user.Switched && (name == "HOME" || name == "USER" || name == "LOGNAME" || strings.HasPrefix(name, "XDG_")) {
			continue
		}
		env = append(env, kv)
	}
	if s.user.Switched {
		env = append(env, "HOME="+s.dir, "USER="+s.user.Name, "LOGNAME="+s.user.Name)
	}
	return append(env, baseEnv+"="+s.dir)
}

func (s *supervisor) bringOutputs() error {
	var errs []error
	for from, put := range s.opt.Outputs {
		content, err := os.ReadFile(filepath.Join(s.dir, from))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil {
			err = put(content)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("bring %s out of the sandbox: %w", from, err))
		}
	}
	return errors.Join(errs...)
}

// sweep kills the sandbox's remaining processes, and removes the directory unless it is to be kept.
func (s *supervisor) sweep() error {
	if s.dir == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	err := killAll(ctx, func() []process {
		procs.ReapEnded()
		return processesOf(s.dir, nil)
	})
	procs.FreeSharedMemory(s.dir)
	if _, marked := os.Stat(filepath.Join(s.dir, keepMark)); s.opt.Keep || marked == nil {
		_, _ = fmt.Fprintf(s.opt.Err, "The sandbox's directory was kept: %s\n", s.dir)
		return err
	}
	if removed := os.RemoveAll(s.dir); removed != nil {
		err = errors.Join(err, fmt.Errorf("remove the sandbox's directory: %w", removed))
	}
	return err
}
