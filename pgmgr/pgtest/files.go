package pgtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// templateConf is appended to the postgresql.conf of every DataDir. It only turns off syncing to disk, and does not
// change when commits are acknowledged. Dynamic shared memory is in the data directory, so a killed server leaves none
// in /dev/shm. max_connections keeps initdb's value, because a standby refuses to start with less than the control file
// has.
const templateConf = `
fsync = off
full_page_writes = off
listen_addresses = ''
shared_buffers = 16MB
dynamic_shared_memory_type = mmap
log_line_prefix = '%m [%p] '
`

// Need skips the test with the reason, or fails it where CI is set.
func Need(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("in CI this must run: %s", reason)
	}
	t.Skip(reason)
}

// long skips a test that needs real processes when only the short ones are wanted.
func long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs real processes; run without -short")
	}
}

// Tool returns the path of a system binary, trying place before PATH. If it is missing, the test is skipped, or fails
// if CI is set.
func Tool(t testing.TB, name, place string) string {
	t.Helper()
	for _, candidate := range []string{place, name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	Need(t, "no "+name+" on this host (`scripts/setup.sh servers` installs it on Debian)")
	return ""
}

// Binary returns the path of a command that Main was asked to build, or to copy.
func Binary(t testing.TB, name string) string {
	t.Helper()
	long(t)
	path := filepath.Join(root(t), "bin", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%s was not built: name ./cmd/%s in pgtest.Main", name, name)
	}
	return path
}

// BinDir returns the directory with all of PostgreSQL's binaries. On Debian, initdb and postgres are not in PATH. The
// test fails if a version was chosen that cannot be run.
func BinDir(t testing.TB) string {
	t.Helper()
	long(t)
	dir, err := procs.FindPostgres()
	if err != nil {
		if os.Getenv(procs.ChosenPostgres) != "" {
			t.Fatal(err)
		}
		Need(t, err.Error())
	}
	return dir
}

// stable are the versions of Debian's supported releases, which scripts/setup.sh gets for `make test`.
var stable = []int{15, 17}

// BinDirOf returns the directory of one major version's binaries: an installed one, or one that
// scripts/postgres-server.sh has fetched. A test that asks for another version than 15 or 17 runs only in `make test-all`,
// even if that version is here, because its packages can change or vanish any day.
func BinDirOf(t testing.TB, major int) string {
	t.Helper()
	long(t)
	if _, benchmark := t.(*testing.B); !benchmark && !slices.Contains(stable, major) {
		testset.OnlyAll(t)
	}
	dirs := []string{fmt.Sprintf("/usr/lib/postgresql/%d/bin", major), fmt.Sprintf("/usr/pgsql-%d/bin", major)}
	own, _ := os.UserCacheDir() // without one nothing is found there
	for _, cache := range []string{"/var/cache", own} {
		if dir, err := os.ReadFile(fmt.Sprintf("%s/regent/postgres-%d/finished", cache, major)); err == nil {
			dirs = append(dirs, strings.TrimSpace(string(dir)))
		}
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "pg_upgrade")); err == nil {
			return dir
		}
	}
	Need(t, fmt.Sprintf("no PostgreSQL %[1]d: scripts/postgres-server.sh %[1]d gets it", major))
	return ""
}

// DataDir returns a fresh data directory with the superuser postgres, trust authentication, checksums (for pg_rewind)
// and no fsync. It is a copy of one that initdb creates once per run, so all of a run share a system identifier. When
// the test ends, every process in it is killed and it is removed.
func DataDir(t testing.TB) string {
	t.Helper()
	long(t)
	template := dataTemplate(t)
	dir := EmptyDataDir(t)
	if out, err := run("cp", "-a", template+"/.", dir); err != nil {
		t.Fatalf("copy the template data directory: %v\n%s", err, out)
	}
	return dir
}

// EmptyDataDir returns a directory for a data directory that the test fills itself
// (initdb, base backup), with DataDir's clean-up.
func EmptyDataDir(t testing.TB) string {
	t.Helper()
	long(t)
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatalf("make data directory: %v", err)
	}
	t.Cleanup(func() {
		KillIn(t, dir)
		procs.FreeSharedMemory(dir)
	})
	return dir
}

// dataTemplate runs initdb once per run, whichever test comes first.
func dataTemplate(t testing.TB) string {
	t.Helper()
	bin, base := BinDir(t), root(t)
	template := filepath.Join(base, "template")
	lock, err := os.OpenFile(template+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatalf("lock the template: %v", err)
	}
	defer func() { _ = lock.Close() }() // closing unlocks
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		t.Fatalf("lock the template: %v", err)
	}
	if _, err := os.Stat(template); err == nil {
		return template
	}
	making := template + ".making"
	segments := "--wal-segsize=2" // writing and copying empty segments is a fifth of the tests' work
	if testset.All() {
		segments = "--wal-segsize=16"
	}
	if out, err := run(filepath.Join(bin, "initdb"), "-D", making, "-U", "postgres", "-A", "trust",
		"-E", "UTF8", "--locale=C", "--no-sync", "--data-checksums", segments); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	conf, err := os.OpenFile(filepath.Join(making, "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatalf("configure the template: %v", err)
	}
	_, err = conf.WriteString(templateConf)
	if err := errors.Join(err, conf.Close()); err != nil {
		t.Fatalf("configure the template: %v", err)
	}
	if err := os.Rename(making, template); err != nil {
		t.Fatalf("finish the template: %v", err)
	}
	return template
}

// SocketDir returns a directory whose path is short enough for Unix sockets. When
// the test ends, every process in it is killed (a keeper lives in its run
// directory) and it is removed.
func SocketDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(filepath.Join(root(t), "s"), "")
	if err != nil {
		t.Fatalf("make socket directory: %v", err)
	}
	t.Cleanup(func() {
		KillIn(t, dir)
		testset.KeepIfFailed(t, dir)
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("remove socket directory: %v", err)
		}
	})
	return dir
}

// FreePort returns a TCP port on which nothing listens on 127.0.0.1, reserved as long as this process runs. It lies
// below the kernel's range for outgoing connections, so that none of those takes it before the test's server does.
func FreePort(t testing.TB) int {
	t.Helper()
	long(t)
	port, err := procs.TakePort(11000, 31999)
	if err != nil {
		t.Fatal(err)
	}
	return port.Number
}

// root is the run's directory.
func root(t testing.TB) string {
	t.Helper()
	long(t)
	dir := os.Getenv(rootEnv)
	if dir == "" {
		t.Fatal("this package's TestMain must call pgtest.Main")
	}
	return dir
}

// run runs a command in "/". PostgreSQL's tools need access to the directory that they were started in, which may be in
// another user's home.
func run(args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = "/"
	cmd.Env = append(slices.Clone(os.Environ()), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	return string(out), err
}
