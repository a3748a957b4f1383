package script

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// shell writes a script and returns its path.
func shell(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "it's a script")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o755); err != nil {
		t.Fatal(err)
	}
	return `"` + path + `"`
}

func TestALineIsSplitAsAShellDoes(t *testing.T) {
	words, err := Split(`/opt/vip "on eth0" 'it''s' a\ b # c`)
	if err != nil || strings.Join(words, "|") != "/opt/vip|on eth0|its|a b|#|c" {
		t.Errorf("%q, %v", words, err)
	}
	for _, bad := range []string{"", "  ", `/opt/vip "eth0`} {
		if words, err := Split(bad); err == nil {
			t.Errorf("%q became %q", bad, words)
		}
	}
}

func TestAScriptGetsItsArgumentsAndEnvironment(t *testing.T) {
	said, err := Command{
		Line: shell(t, `echo "$1/$2/$3 $MARK"`) + " first", Args: []string{"on_start", "replica"}, Env: []string{"MARK=x"},
	}.Run(t.Context())
	if err != nil || said != "first/on_start/replica x" {
		t.Errorf("%q, %v", said, err)
	}
}

func TestAFailureNamesItsCause(t *testing.T) {
	_, err := Command{Line: shell(t, "echo trying\necho no such device >&2\nexit 3")}.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "exit status 3: no such device") {
		t.Errorf("%v", err)
	}
	_, err = Command{Line: "/nowhere/vip"}.Run(t.Context())
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing one: %v", err)
	}
}

// A script that hangs is killed with everything that it started. One that floods its output uses no extra memory.
func TestAScriptIsEndedWithWhatItStarted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 300*time.Millisecond, errors.New("a newer one replaced it"))
	defer cancel()
	said, err := Command{Line: shell(t, "echo $$ >"+file+"\nsleep 1000 &\nwhile :; do echo yes; done")}.Run(ctx)
	if err == nil || !strings.Contains(err.Error(), "a newer one replaced it") || len(said) > kept {
		t.Errorf("%d bytes, %v", len(said), err)
	}
	deadline := time.Now().Add(10 * time.Second)
	for group := pidIn(t, file); syscall.Kill(-group, 0) == nil; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("what it had started lives on")
		}
	}
}

// lineEnv has the command line that a second process of this test is to run.
const lineEnv = "REGENT_TEST_SCRIPT"

func TestAScriptEndsWithWhoRunsIt(t *testing.T) {
	endsWithItsRunner(t, false, "echo $$", "exec sleep 1000")
}

func TestATetheredScriptsChildEndsWithWhoRunsIt(t *testing.T) {
	const untilTethered = `trap '' TERM; until grep -qs "[T]ERM -$$ " /proc/[0-9]*/cmdline; do :; done`
	endsWithItsRunner(t, true, untilTethered+"\nsleep 1000 &\necho $!", "wait")
}

// endsWithItsRunner kills the runner of a script, and awaits the end of the process whose pid the script's first part prints.
func endsWithItsRunner(t *testing.T, tethered bool, first, then string) {
	if line := os.Getenv(lineEnv); line != "" {
		_, err := Command{Line: line, Tethered: tethered}.Run(t.Context())
		t.Fatalf("the script has ended: %v", err)
	}
	file := filepath.Join(t.TempDir(), "pid")
	parent := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
	parent.Env = append(os.Environ(), lineEnv+"="+shell(t, first+" >"+file+".new\nmv "+file+".new "+file+"\n"+then))
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(20 * time.Second)
	for _, err := os.Stat(file); err != nil && time.Now().Before(deadline); _, err = os.Stat(file) {
		runtime.Gosched()
	}
	if err := parent.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = parent.Wait() // it was killed
	pid := pidIn(t, file)
	for program := fmt.Sprintf("/proc/%d/exe", pid); ; runtime.Gosched() {
		if _, err := os.Readlink(program); err != nil {
			return
		}
		if time.Now().After(deadline) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
			t.Fatal("it lives on")
		}
	}
}

func TestALongScriptIsHeardWhileItRuns(t *testing.T) {
	heard := filepath.Join(t.TempDir(), "heard")
	line := shell(t, "echo copying\nuntil test -e "+heard+"; do :; done")
	_, err := Command{Line: line, Every: time.Millisecond, Still: func(said string) {
		if said == "copying" {
			_ = os.WriteFile(heard, nil, 0o600) // the script waits for it
		}
	}}.Run(t.Context())
	if err != nil {
		t.Error(err)
	}
}

func TestALeftDaemonIsNotWaitedFor(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	line := shell(t, "sleep 1000 &\necho $! >"+file+"\necho done")
	if said, err := (Command{Line: line, Tethered: true}).Run(t.Context()); err != nil || said != "done" {
		t.Errorf("%q, %v", said, err)
	}
	if err := syscall.Kill(pidIn(t, file), syscall.SIGKILL); err != nil {
		t.Errorf("what it left running is gone: %v", err)
	}
}

func pidIn(t *testing.T, file string) int {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func TestTheEndOfLongOutputBeginsWithAWholeWord(t *testing.T) {
	var out tail
	rest := strings.Repeat("x", kept-5)
	fmt.Fprint(&out, "--key=secret "+rest)
	if out.String() != rest {
		t.Errorf("it begins with %.20q", out.String())
	}
}
