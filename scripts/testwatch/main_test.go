package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestAHangEndsInAStackDump(t *testing.T) {
	if os.Getenv("TESTWATCH_HANG") != "" {
		select {}
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.v", "-test.timeout=1h", "-test.run", t.Name())
	cmd.Env = append(os.Environ(), "TESTWATCH_HANG=yes")
	var out strings.Builder
	if err := watch(cmd, 3*time.Second, &out); err == nil || !strings.Contains(out.String(), "main_test.go:") {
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
	err := run([]string{"-session", "30s", "sh", "-c", script}, &out)
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 7 {
		t.Errorf("%v\n%s", err, &out)
	}
}
