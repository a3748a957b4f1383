package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	build := []string{"./cmd/regent", "./cmd/regent-keeper", "./cmd/regent-chaos"}
	if path, err := etcdtest.Find(etcdtest.V37); err == nil { // PostgreSQL's user needs a copy that it may read
		build = append(build, path)
	}
	pgtest.Prefer()
	pgtest.MainBeside(m, testbed.ServeVolumes, build...)
}

func TestInterruptedSoakReportsAndLeavesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds: real clusters are left out of -short")
	}
	pgtest.BinDir(t)
	work := pgtest.SocketDir(t)
	cmd := exec.Command(pgtest.Binary(t, "regent-chaos"), "soak", "--minutes", "5", "--only", "change of /config")
	cmd.Env = append(os.Environ(), "TMPDIR="+work)
	cmd.WaitDelay = 10 * time.Second
	out := &untilCounted{seen: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	limit := time.NewTimer(90 * time.Second)
	defer limit.Stop()
	select {
	case <-out.seen:
	case <-limit.C:
		t.Error("no strike in 90 s")
	case err := <-ended:
		t.Fatalf("it ended by itself: %v\n%s", err, out.all)
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Error(err)
	}
	err := <-ended
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != interrupted {
		t.Errorf("it ended with %v, want exit code %d", err, interrupted)
	}
	for _, want := range []string{"rows acknowledged, 0 lost", "Error: interrupted"} {
		if !strings.Contains(string(out.all), want) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if strings.Contains(string(out.all), "was kept") {
		t.Error("an interrupt is no violation: nothing should be kept")
	}
	left, err := filepath.Glob(filepath.Join(work, "*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v (%v)", left, err)
	}
	if pids := pgtest.ProcessesIn(work); len(pids) > 0 {
		t.Errorf("left running: %v", pids)
	}
	if t.Failed() {
		t.Logf("output:\n%s", out.all)
	}
}

// untilCounted collects the output, and closes seen once a fault has been counted. That is certain when the next fault
// is printed. One goroutine writes to it, and it is read only after that goroutine has ended.
type untilCounted struct {
	seen chan struct{}
	all  []byte
	said bool
}

func (u *untilCounted) Write(p []byte) (int, error) {
	u.all = append(u.all, p...)
	if text := string(u.all); !u.said && strings.Contains(text, "\n2. ") {
		u.said = true
		close(u.seen)
	}
	return len(p), nil
}

func TestFiguresReplaceWhatIsBetweenTheMarksAndNothingElse(t *testing.T) {
	file := filepath.Join(t.TempDir(), "r.md")
	figuresBegin := fmt.Sprintf(figuresBegin, "table")
	putFigures := func(file string, figures []byte) error { return newPage(file + "#table").write(figures) }
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("# By hand\n" + figuresBegin + "old\n" + figuresEnd + "more by hand\n")
	for _, figures := range []string{"new\n", "newer\n"} {
		if err := putFigures(file, []byte(figures)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if want := "# By hand\n" + figuresBegin + "\nnewer\n\n" + figuresEnd + "more by hand\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := putFigures(filepath.Join(filepath.Dir(file), "new.md"), []byte("first\n")); err != nil {
		t.Errorf("a file that isn't there yet: %v", err)
	}
	write("# By hand, without marks\n")
	if err := putFigures(file, []byte("x")); err == nil {
		t.Error("a document without marks was overwritten")
	}
}
