package pooler

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
)

// SeeThrough is how long a process that is shutting down waits for a running switchover to finish, such as the one that
// its own shutdown causes.
const SeeThrough = 5 * time.Second

const (
	// guardAfter delays the watchdog, so that a live sidecar resumes the pools first.
	guardAfter     = 500 * time.Millisecond
	guardPollEvery = 100 * time.Millisecond
	// guardTries is how long the watchdog retries a PgBouncer that doesn't answer. After that the note stays for the next
	// sidecar.
	guardTries = 10 * time.Minute
)

// note is written to disk before pools are paused, and removed when they are resumed. It distinguishes them from pools
// that an operator has paused.
type note struct {
	Databases []string       `json:"databases"`
	Boot      string         `json:"boot"`
	Until     events.Instant `json:"until"`
}

func (n *note) write(path string) error {
	text, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return replace(path, string(text))
}

// readNote returns nil if there is no note, or if it is from before the last boot.
func readNote(path string) (*note, error) {
	var n note
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &n)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && n.Boot != mono.BootID():
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return &n, nil
}

func removeNote(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// orders are the watchdog's parameters. They are passed on standard input, because they contain the password.
type orders struct {
	Login login
	Path  string
	Note  note
}

// Guard is the sidecar's watchdog, and the main function of the process that Options.Guard prepares. It resumes the
// pools of one pause when the time limit has passed, and returns early if the sidecar has resumed them.
//
// Closing asked requests a shutdown, which the sidecar has probably been asked for too. Guard then waits for
// SeeThrough, and resumes the pools.
func Guard(ctx context.Context, in io.Reader, ready io.Writer, asked <-chan struct{}) error {
	var o orders
	if err := json.NewDecoder(in).Decode(&o); err != nil {
		return fmt.Errorf("read the watchdog's parameters: %w", err)
	}
	if _, err := io.WriteString(ready, "\n"); err != nil {
		return fmt.Errorf("answer the sidecar: %w", err)
	}
	c := console{login: o.Login}
	defer c.close()
	for limit, tries := o.Note.Until, guardTries; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-asked:
			limit, tries, asked = min(limit, mono.Now().Add(SeeThrough)), guardAfter, nil
		case <-time.After(guardPollEvery):
		}
		n, err := readNote(o.Path)
		if err != nil {
			n = &o.Note
		}
		if n == nil || n.Until != o.Note.Until {
			return nil
		}
		if late := mono.Now().Sub(limit); late >= guardAfter {
			if err := c.resume(ctx, n.Databases); err == nil {
				return removeNote(o.Path)
			} else if late > tries {
				return err
			}
		}
	}
}

// startGuard starts the watchdog, and returns when that has read its orders. The watchdog runs in its own session, so a
// signal to the sidecar's process group doesn't end it.
func startGuard(ctx context.Context, cmd *exec.Cmd, o orders) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	cmd.Stdin, cmd.SysProcAttr = bytes.NewReader(text), &syscall.SysProcAttr{Setsid: true}
	ready, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = ready.Close() })() // which ends the read
	if _, err = ready.Read(make([]byte, 1)); err != nil {
		dismiss(cmd)
	}
	return err
}

func dismiss(guard *exec.Cmd) {
	_ = guard.Process.Kill() // it may have ended by itself
	_ = guard.Wait()         // it only reports the kill
}
