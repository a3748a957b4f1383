package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
)

// RequestUpgrade asks the agent that runs with the configuration at path to re-execute itself. It waits until the
// new binary serves, and prints its version to out.
func RequestUpgrade(ctx context.Context, path string, out io.Writer) error {
	c, err := config.Load(path, os.Environ())
	if err != nil {
		return err
	}
	holder, err := agent.FindHolder(ctx, c.Postgres.DataDir)
	if err != nil {
		return fmt.Errorf("upgrade: %w", err)
	}
	defer func() { _ = holder.Close() }()
	if err := syscall.Kill(holder.PID, syscall.SIGUSR2); err != nil {
		return fmt.Errorf("upgrade: signal the agent (pid %d): %w: run this as the agent's user", holder.PID, err)
	}
	refusal, err := holder.Wait(ctx, takenWithin)
	switch {
	case err != nil:
		return fmt.Errorf("upgrade: the agent (pid %d) doesn't answer: look at its log: %w", holder.PID, err)
	case refusal != "":
		return fmt.Errorf("upgrade: the agent (pid %d) keeps running the old binary: %s", holder.PID, refusal)
	}
	if err := awaitService(ctx, holder.PID, c.REST.ConnectAddress.String()); err != nil {
		return err
	}
	// Ask the binary that is running, not whatever is at the path now.
	running := exec.CommandContext(ctx, fmt.Sprintf("/proc/%d/exe", holder.PID))
	running.Args = []string{"regent", "version"}
	said, err := running.Output()
	if err != nil {
		return fmt.Errorf("upgrade: ask the agent's binary (pid %d) for its version: %w", holder.PID, err)
	}
	_, err = fmt.Fprintf(out, "The agent (pid %d) is now %s.\n", holder.PID, bytes.TrimSpace(said))
	return err
}

// awaitService returns when the process listens for REST requests. That is the last step of an agent's start.
func awaitService(ctx context.Context, pid int, address string) error {
	ctx, cancel := context.WithTimeout(ctx, servedWithin)
	defer cancel()
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		if err == nil {
			return conn.Close()
		}
		if gone := syscall.Kill(pid, 0); errors.Is(gone, syscall.ESRCH) {
			return errors.New("upgrade: the new binary has exited: look at its log, and start the agent before its lease ends")
		}
		if !routines.Pause(ctx, 20*time.Millisecond) {
			return fmt.Errorf("upgrade: the new binary (pid %d) has not started serving: look at its log: %w", pid, err)
		}
	}
}
