package pgtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// rootEnv names the directory of this run. It is set by the supervisor for the
// tests, and tells the second run of the test binary that it is the second.
const rootEnv = "REGENT_TEST_DIR"

// builtEnv names a directory with prebuilt binaries of this tree, so that they are not linked again for each package.
const builtEnv = "REGENT_TEST_PROGRAMS"

// Main runs the tests of a package and exits with their code. build names main
// packages relative to the module's root ("./cmd/regent-keeper"); tests find the
// results with Binary. It never returns.
func Main(m *testing.M, build ...string) {
	MainIn(m, func(run func() int) int { return run() }, build...)
}

// MainIn is Main for tests that need extra setup. In the second run, as the user that PostgreSQL accepts, around is
// called with a function that runs the tests, and returns their exit code.
func MainIn(m *testing.M, around func(run func() int) int, build ...string) {
	mainWith(m, around, nil, build)
}

// Service does work for the tests that needs root. It gets the run's directory and the tests' user.
type Service func(dir string, who procs.Account) (stop func(), err error)

// MainBeside is Main with a service that runs as long as the tests do. They see what it mounts, and have no SmallDisk.
func MainBeside(m *testing.M, beside Service, build ...string) {
	mainWith(m, func(run func() int) int { return run() }, beside, build)
}

// Root is the run's directory.
func Root(t testing.TB) string { return root(t) }

func mainWith(m *testing.M, around func(run func() int) int, beside Service, build []string) {
	flag.Parse()
	if testing.Short() {
		os.Exit(m.Run()) // nothing below is needed: see long
	}
	if Inside() {
		os.Exit(around(m.Run))
	}
	code, err := supervise(build, beside)
	if err != nil {
		fmt.Fprintln(os.Stderr, "pgtest:", err)
	}
	os.Exit(code)
}

// preferEnv is set for a run whose tests get CPU priority.
const preferEnv = "REGENT_TEST_PREFERRED"

// Prefer, called before Main, gives the package's tests CPU priority if root runs them. It is for tests that must poll
// often on a host that may be busy. The agents and servers that they start get no priority.
func Prefer() { _ = os.Setenv(preferEnv, "yes") }

// Inside reports whether this is the second run, whose user has restricted file access.
func Inside() bool { return os.Getenv(rootEnv) != "" }

// supervise prepares the directory, runs the tests in it as a child, and leaves
// nothing behind.
func supervise(build []string, beside Service) (code int, err error) {
	// The child's parent-death signal is bound to this thread.
	runtime.LockOSThread()
	who, err := procs.Pick()
	if err != nil {
		return unrunnable(err)
	}
	dir, err := makeRoot(who)
	if err != nil {
		return 1, err
	}
	defer func() {
		if code != 0 { // after a hang or a panic, no test has kept its logs
			err = errors.Join(err, testset.Keep("unfinished", filepath.Join(dir, "s")), testset.Keep("unfinished", filepath.Join(dir, "tmp")))
		}
		if left := sweep(dir); len(left) > 0 && code == 0 {
			code = 1
			err = fmt.Errorf("the tests passed but left processes running:\n  %s", strings.Join(left, "\n  "))
		}
	}()
	if err := buildAll(filepath.Join(dir, "bin"), build); err != nil {
		return 1, err
	}
	return runTests(dir, who, beside)
}

// unrunnable reports that these tests can't run on this host.
func unrunnable(err error) (int, error) {
	if os.Getenv("CI") != "" {
		return 1, err
	}
	return 0, fmt.Errorf("all tests of this package are skipped: %w", err)
}

// makeRoot makes the run's directory.
func makeRoot(who procs.Account) (string, error) {
	dir, err := who.MakeDir()
	if err == nil {
		err = os.Mkdir(filepath.Join(dir, "bin"), 0o755)
	}
	for _, sub := range []string{"home", "tmp", "s", "out", diskName} {
		path := filepath.Join(dir, sub)
		if err == nil {
			err = errors.Join(os.Mkdir(path, 0o755), who.Own(path))
		}
	}
	if err != nil {
		return "", fmt.Errorf("make test directory: %w", err)
	}
	return dir, nil
}

// buildAll builds the named main packages into bin. It runs before privileges are
// dropped, because the other user has no Go cache and may not even read the clone.
func buildAll(bin string, build []string) error {
	if built := os.Getenv(builtEnv); built != "" {
		build = slices.Clone(build)
		for i, path := range build {
			if !filepath.IsAbs(path) {
				build[i] = filepath.Join(built, filepath.Base(path))
			}
		}
	}
	for _, path := range build {
		if !filepath.IsAbs(path) {
			continue
		}
		// The tests' user may not be able to read it where it is.
		if err := copyInto(bin, path); err != nil {
			return fmt.Errorf("copy %s: %w", path, err)
		}
	}
	build = slices.DeleteFunc(slices.Clone(build), filepath.IsAbs)
	if len(build) == 0 {
		return nil
	}
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	cmd := exec.Command("go", append([]string{"build", "-o", bin + "/"}, build...)...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", strings.Join(build, " "), err, out)
	}
	return nil
}

// copyInto copies a file or a whole directory into dir. It follows links, and makes every file executable.
func copyInto(dir, path string) error {
	to := filepath.Join(dir, filepath.Base(path))
	entries, err := os.ReadDir(path)
	if err != nil {
		return procs.CopyFile(path, to, 0o755)
	}
	err = os.MkdirAll(to, 0o755)
	for _, e := range entries {
		err = errors.Join(err, copyInto(to, filepath.Join(path, e.Name())))
	}
	return err
}

// moduleRoot walks up from the package's directory to go.mod.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find module root: %w", err)
	}
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := os.Stat(filepath.Join(d, "go.mod")); err == nil {
			return d, nil
		}
		if d == filepath.Dir(d) {
			return "", fmt.Errorf("find module root: no go.mod above %s", dir)
		}
	}
}

// runTests runs a copy of this binary as who and returns its exit code.
func runTests(dir string, who procs.Account, beside Service) (int, error) {
	self, err := os.Executable()
	if err != nil {
		return 1, fmt.Errorf("find the test binary: %w", err)
	}
	bin := filepath.Join(dir, "bin", "tests-"+filepath.Base(self))
	if err := procs.CopyFile(self, bin, 0o755); err != nil {
		return 1, fmt.Errorf("copy the test binary: %w", err)
	}
	work, err := workDir(dir, who)
	if err != nil {
		return 1, err
	}
	args, outputs := redirectOutputs(os.Args[1:], filepath.Join(dir, "out"))
	cmd := exec.Command(bin, args...)
	cmd.Dir = work
	cmd.Env = testEnv(dir, who)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if cmd.SysProcAttr, err = who.Supervise(syscall.SIGKILL); err != nil {
		return 1, err
	}
	// Linux shares CPU time by session, and every agent and backend has its own. In the caller's session, a test that
	// watches them would split one share with the compiler and all other tests.
	cmd.SysProcAttr.Setsid = true
	if beside == nil {
		mountDisk(dir, who)
	} else if stop, err := beside(dir, who); err != nil {
		return 1, err
	} else {
		defer stop()
	}
	signals := child.Forward(syscall.SIGQUIT)
	defer signals.Stop()
	if err := cmd.Start(); err != nil {
		return 1, fmt.Errorf("start the tests: %w", err)
	}
	signals.To(cmd.Process)
	if os.Getenv(preferEnv) != "" { // if this fails, a test that polls too seldom reports that
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", cmd.Process.Pid), []byte("-5"), 0)
	}
	code, err := child.Reap(cmd.Process.Pid, "the tests")
	if err != nil {
		return 1, err
	}
	return code, outputs.bringBack()
}

// testEnv is the environment of the tests: the caller's, with a home and a
// temporary directory of their own.
func testEnv(dir string, who procs.Account) []string {
	var env []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		switch {
		case name == "HOME", name == "TMPDIR", name == "USER", name == "LOGNAME", name == "PWD":
		case strings.HasPrefix(name, "XDG_"), strings.HasPrefix(name, "PG"):
		default:
			env = append(env, kv)
		}
	}
	return append(env,
		rootEnv+"="+dir,
		"HOME="+filepath.Join(dir, "home"),
		"TMPDIR="+filepath.Join(dir, "tmp"),
		"USER="+who.Name, "LOGNAME="+who.Name)
}

// sweep kills what the tests left running, frees what killed servers left in the kernel, removes the directory, and
// returns the leftovers' command lines. Exiting processes get a moment, so a test does not fail because the last
// backend of its server is still exiting.
func sweep(dir string) []string {
	const grace = 3 * time.Second
	waitGone(descendants, grace)
	var left []string
	for _, p := range descendants() {
		left = append(left, fmt.Sprintf("%d %s", p, pgproc.TitleOf(p)))
	}
	if err := killUntilGone(descendants); err != nil {
		left = append(left, err.Error())
	}
	procs.FreeSharedMemory(dir)
	unmountDisk(dir)
	if err := os.RemoveAll(dir); err != nil {
		left = append(left, "and a directory: "+err.Error())
	}
	return left
}
