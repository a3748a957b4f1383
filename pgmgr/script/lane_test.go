package script

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
)

// job says that it has begun, waits for the file "go", prints, and says that it is done. It ends with its directory.
const job = `echo $$ >pid; touch begun; while [ ! -e go ]; do [ -e job ] || exit; sleep 0.01; done; echo updating; touch done`

// enter makes a directory with the job the current one.
func enter(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	write(t, "job", job)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func awaitFile(t *testing.T, file, part string) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); routines.Pause(t.Context(), time.Millisecond) {
		if text, err := os.ReadFile(file); err == nil && strings.Contains(string(text), part) {
			return
		}
	}
	t.Fatalf("no file %s with %q", file, part)
}

func openLane() *Lane { return OpenLane("lane", slog.New(slog.DiscardHandler)) }

// interrupt runs a script until its job has begun.
func interrupt(t *testing.T, c Command, cause error) error {
	t.Helper()
	ctx, cancel := context.WithCancelCause(t.Context())
	ended := make(chan error, 1)
	go func() { _, err := c.Run(ctx); ended <- err }()
	awaitFile(t, "begun", "")
	cancel(cause)
	return <-ended
}

// agentOf starts another process of this test, which runs the line. The test must begin with isAgent.
func agentOf(t *testing.T, line string) *exec.Cmd {
	t.Helper()
	agent := exec.Command("/proc/self/exe", "-test.run", "^"+t.Name()+"$")
	agent.Env = append(os.Environ(), lineEnv+"="+line)
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	return agent
}

func isAgent(t *testing.T, c Command) bool {
	c.Line, c.Lane = os.Getenv(lineEnv), openLane()
	if c.Line == "" {
		return false
	}
	if _, err := c.Run(t.Context()); err != nil {
		t.Error(err)
	}
	<-saved(c.Lane)
	return true
}

func saved(l *Lane) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.save()
}

func TestABackgroundJobOutlivesItsScriptTheAgentAndTheNextScript(t *testing.T) {
	if isAgent(t, Command{}) {
		return
	}
	enter(t)
	if err := errors.Join(agentOf(t, "sh -c 'sh job &'").Wait(), openLane().Clear(t.Context())); err != nil {
		t.Fatal(err)
	}
	write(t, "go", "")
	awaitFile(t, "done", "")
}

func TestAScriptThatOutlivesAKilledAgentCanPrint(t *testing.T) {
	if isAgent(t, Command{Outlives: true}) {
		return
	}
	enter(t)
	agent := agentOf(t, "sh job")
	awaitFile(t, "begun", "")
	_, _ = agent.Process.Kill(), agent.Wait()
	write(t, "go", "")
	awaitFile(t, "done", "")
}

func TestTheNextAgentKillsWhatADeadOnesScriptHasStarted(t *testing.T) {
	if isAgent(t, Command{}) {
		return
	}
	enter(t)
	agent := agentOf(t, "sh -c 'sh job; true'")
	awaitFile(t, "begun", "")
	child := identify(pidIn(t, "pid"))
	awaitFile(t, "lane", fmt.Sprintln(child.pid, child.began))
	_, _ = agent.Process.Kill(), agent.Wait()
	lane := openLane()
	if err := lane.Clear(t.Context()); err != nil || !child.gone() {
		t.Errorf("it lives on: %v", err)
	}
	<-saved(lane)
}

func TestALanesFileHarmsNoOtherProcess(t *testing.T) {
	enter(t)
	self := identify(os.Getpid())
	for _, text := range []string{
		fmt.Sprintf("%s\n%d %d\n", mono.BootID(), self.pid, self.began+1),
		fmt.Sprintf("another boot\n%d %d\n", self.pid, self.began),
		mono.BootID() + "\n0 0\n-1 0\nnonsense",
	} {
		write(t, "lane", text)
		if left := openLane().left.running(); len(left) > 0 {
			t.Errorf("%q names %v", text, left)
		}
	}
}

func TestAScriptRunsWhileItsLanesFileHangs(t *testing.T) {
	enter(t)
	lane := openLane()
	lane.saving = make(chan struct{})
	if said, err := (Command{Line: "echo removed", Lane: lane}).Run(t.Context()); err != nil || said != "removed" {
		t.Errorf("%q, %v", said, err)
	}
}

func TestChildrenOutsideTheProcessGroupAreKilledToo(t *testing.T) {
	for _, wrapper := range []string{"timeout 1000", "setsid"} {
		enter(t)
		lane := openLane()
		if err := interrupt(t, Command{Line: "sh -c '" + wrapper + " sh job; true'", Lane: lane}, ErrReplaced); !errors.Is(err, ErrReplaced) {
			t.Error(err)
		}
		if err := lane.Clear(t.Context()); err != nil || !identify(pidIn(t, "pid")).gone() {
			t.Errorf("under %s it lives on: %v", wrapper, err)
		}
		<-saved(lane)
	}
}

func TestAnInterruptedScriptMayCleanUpButHasFailed(t *testing.T) {
	enter(t)
	err := interrupt(t, Command{Line: `sh -c 'trap "echo unmounted; exit 0" TERM; sh job'`, Grace: time.Minute}, context.Canceled)
	if !errors.Is(err, context.Canceled) || !strings.HasSuffix(err.Error(), "unmounted") {
		t.Error(err)
	}
}

// asAnotherUser stands in for sudo. A root without CAP_KILL may not signal what runs under it.
const asAnotherUser = "setpriv --reuid 65534 "

// withoutKill runs the test again in a process without CAP_KILL, and reports whether this is that process.
func withoutKill(t *testing.T) bool {
	if os.Getenv(lineEnv) != "" {
		return true
	}
	if out, err := exec.Command("sh", "-c", asAnotherUser+"--bounding-set -kill true").CombinedOutput(); err != nil {
		if os.Getenv("CI") != "" && os.Geteuid() == 0 { // the short tests' skips are not reported
			t.Fatalf("setpriv: %v: %s", err, out)
		}
		t.Skipf("needs root and setpriv: %v: %s", err, out)
	}
	cmd := exec.Command("setpriv", "--bounding-set", "-kill", "--inh-caps", "-kill", os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), lineEnv+"=yes")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	return false
}

func TestTheNextScriptWaitsForOneThatCannotBeKilled(t *testing.T) {
	if !withoutKill(t) {
		return
	}
	syscall.Umask(0)
	for _, line := range []string{asAnotherUser + "sh job", "sh -c '" + asAnotherUser + "sh job; true'"} {
		enter(t)
		lane := openLane()
		if err := interrupt(t, Command{Line: line, Lane: lane}, ErrReplaced); !strings.Contains(fmt.Sprint(err), "could not be killed") {
			t.Fatal(err)
		}
		<-saved(lane)
		ofNextAgent := openLane()
		ofNextAgent.file = filepath.Join("missing", "lane")
		for _, l := range []*Lane{lane, ofNextAgent} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*survivorPoll)
			if _, err := (Command{Line: "true", Lane: l}).Run(ctx); !strings.Contains(fmt.Sprint(err), "still run") {
				t.Errorf("beside %s: %v", line, err)
			}
			cancel()
		}
		exiting, exit := context.WithCancel(t.Context())
		exit()
		if _, err := (Command{Line: "cp done last", Lane: lane, Outlives: true}).Run(exiting); !errors.Is(err, ErrLeftRunning) {
			t.Error(err)
		}
		write(t, "go", "")
		if _, err := (Command{Line: "ls done", Lane: ofNextAgent}).Run(t.Context()); err != nil {
			t.Error(err)
		}
		awaitFile(t, "last", "")
	}
}
