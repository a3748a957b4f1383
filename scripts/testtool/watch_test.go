package main

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// SIGQUIT makes a Go program dump its stacks.
func TestAProgramThatHangsGetsSIGQUIT(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	cmd := exec.Command("sh", "-c", `trap 'echo quit; exit 2' QUIT; echo ready; while sleep 0.1; do :; done`)
	if err := watch(cmd, 3*time.Second, &out); err == nil || out.String() != "ready\nquit\n" {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestAProgramThatPrintsRunsToItsEnd(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := watch(exec.Command("sh", "-c", "for i in $(seq 35); do echo $i; sleep 0.1; done; exit 3"), 3*time.Second, &out)
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.HasSuffix(out.String(), "35\n") {
		t.Errorf("%v\n%s", err, &out)
	}
}

// Not parallel: the signal reaches every watch of this process.
func TestAProgramInItsOwnSessionIsInterrupted(t *testing.T) {
	const script = `trap 'exit 7' TERM; [ "$(cut -d ' ' -f 6 /proc/$$/stat)" = $$ ] || exit 8; kill $PPID; while sleep 0.1; do :; done`
	var out strings.Builder
	err := runWatched([]string{"-session", "30s", "sh", "-c", script}, &out)
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 7 {
		t.Errorf("%v\n%s", err, &out)
	}
}
