package daemon

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/pgregent/regent/internal/base/child"
)

// AsProcessOne acts as the init process of a container. It runs the binary again as a child, forwards signals to it,
// and returns its exit code. An upgrade replaces the child's binary and doesn't affect this process.
//
// Every orphan becomes a child of process 1, and must be reaped. That includes the keeper, and whatever scripts and
// archive commands leave running. The agent can't reap them itself, because it would also consume the exit statuses of
// the tools that it runs.
func AsProcessOne(stdout io.Writer) int {
	self, err := os.Executable()
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "Error: find the running binary:", err)
		return 1
	}
	cmd := &exec.Cmd{Path: self, Args: os.Args, Stdin: os.Stdin, Stdout: stdout, Stderr: os.Stderr}
	// The child sends the keepalives to the service manager instead of this process.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(kv string) bool { return kv == "WATCHDOG_PID=1" })
	code, err := child.Run(cmd, "the agent", syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2)
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "Error:", err)
	}
	return code
}
