package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/base/routines"
)

// An upgrade replaces the agent's binary in place. The pid stays the same, PostgreSQL and the keeper keep running, and
// the new binary adopts the lease (S10, "Identities"). Only the files and the keeper's socket are handed over. The
// keeper's deadline applies throughout. If the new binary never starts working, the primary is fenced, so there are
// never two.
//
//	SIGUSR2 ─▶ check: does the new binary run, and accept the configuration? ─no─▶ log, report, continue
//	             │ yes
//	             ▼
//	           end the loop as a crash would; close journal, store, sockets
//	             ▼
//	           execve(2) ─fails─▶ start the old binary's agent again

// errUpgrade is the cause with which the loop is ended for the new binary.
var errUpgrade = errors.New("upgrade")

// The timeouts for an upgrade.
const (
	checkWithin  = 20 * time.Second // for the new binary to say that it would start
	takenWithin  = 45 * time.Second // for the agent to act on the request, including the check
	servedWithin = 30 * time.Second // for the new binary to start serving
)

// binaryPath returns the path that the agent was started from, where an upgrade looks for the new binary. It doesn't
// resolve symbolic links, because changing a link is one way to install.
func binaryPath() (string, error) {
	name := os.Args[0]
	if !strings.ContainsRune(name, filepath.Separator) {
		found, err := exec.LookPath(name)
		if err != nil {
			found, err = os.Executable()
		}
		if err != nil {
			return "", fmt.Errorf("find the running binary: %w", err)
		}
		name = found
	}
	abs, err := filepath.Abs(name)
	if err != nil {
		return "", fmt.Errorf("find the running binary: %w", err)
	}
	return abs, nil
}

// checkBinary asks the binary at the path whether it would start with this
// configuration, and which version it is.
func checkBinary(ctx context.Context, path, file string) (version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	say := func(args ...string) (string, error) {
		// Run it as "regent", because the binary behaves differently when it is called "patroni".
		cmd := exec.CommandContext(ctx, path)
		cmd.Args = append([]string{"regent"}, args...)
		cmd.WaitDelay = time.Second
		out, err := cmd.CombinedOutput()
		said := string(bytes.TrimSpace(out))
		if err != nil {
			_, last, found := strings.Cut(said, "Error: ") // warnings come before it
			if !found {
				last = said
			}
			err = fmt.Errorf("%s %s: %w", path, strings.Join(args, " "), err)
			switch {
			case errors.Is(ctx.Err(), context.DeadlineExceeded):
				err = fmt.Errorf("%w: no answer within %s", err, checkWithin)
			case last != "":
				err = fmt.Errorf("%w: %s", err, last)
			}
			return "", err
		}
		return said, nil
	}
	said, err := say("version")
	if err != nil {
		return "", err
	}
	version, ok := strings.CutPrefix(said, "regent version ")
	if !ok {
		return "", fmt.Errorf("%s is not regent: asked for its version it says %q", path, said)
	}
	args := []string{"agent", "--check"}
	if file != "" {
		args = append(args, file)
	}
	if _, err := say(args...); err != nil {
		return "", err
	}
	return version, nil
}

// upgradeBlocker says why the agent can't be upgraded now, or returns "" if it can.
func upgradeBlocker(s *fsm.State) string {
	steady := []fsm.Phase{fsm.Init, fsm.Joining, fsm.Following, fsm.Leading, fsm.Rejoining, fsm.Reviving, fsm.Relaying}
	switch {
	case s.Shutdown != "":
		return "the agent is stopping"
	case s.Op != nil:
		return fmt.Sprintf("an operation is under way (%s)", s.Op.Kind)
	case !slices.Contains(steady, s.Phase):
		return fmt.Sprintf("the member is %s", s.Phase)
	case s.Phase == fsm.Leading && (s.Store.DownSince != 0 || s.Lease.Failures > 0):
		return "the store doesn't answer, and a new agent could not renew the lease"
	}
	return ""
}

// upgrades handles upgrade requests. When the new binary has passed its check, it ends the agent's loop by calling
// stop.
func (d *daemon) upgrades(ctx context.Context, a *agent.Agent, stop context.CancelCauseFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.upgrade:
		}
		waiting := d.lock.Waiting()
		next, err := d.checkInstalled(ctx)
		if err == nil {
			if why := upgradeBlocker(a.Snapshot()); why != "" {
				err = fmt.Errorf("not now: %s: try again", why)
			}
		}
		if err == nil {
			d.waiting = waiting
			d.log.Info("upgrading: re-executing the new binary; PostgreSQL keeps running", "version", next, "program", d.binary)
			stop(errUpgrade)
			return
		}
		if ctx.Err() == nil {
			d.log.Error("the agent is not upgraded and keeps running the old binary", "err", err)
			agent.Tell(waiting, err.Error())
		}
	}
}

// upgradeAsked returns the REST API's upgrade function.
func (d *daemon) upgradeAsked(a *agent.Agent) func(context.Context, bool) (api.Installed, error) {
	return func(ctx context.Context, check bool) (api.Installed, error) {
		// A running binary can't be written to, so a different binary is always a different file.
		running, errRunning := os.Stat("/proc/self/exe")
		installed, errInstalled := os.Stat(d.binary)
		same := errRunning == nil && errInstalled == nil && os.SameFile(running, installed)
		var found api.Installed
		settings, err := d.waitingInFile()
		switch {
		case errors.Is(err, errNotInPlace), same && err != nil: // a new binary may understand a file that this one doesn't
			return found, err
		case same && len(settings) == 0:
			return api.Installed{Version: d.version, Running: true}, nil
		case same:
			found.Settings = settings
		}
		if found.Version, err = d.checkInstalled(ctx); err != nil || check {
			return found, err
		}
		if why := upgradeBlocker(a.Snapshot()); why != "" {
			return api.Installed{}, fmt.Errorf("%w: %s", api.ErrNotNow, why)
		}
		routines.Notify(d.upgrade)
		return found, nil
	}
}

// reexec closes the run and executes the new binary. Waiting processes notice that when their connections close. It
// returns only if the execution fails, or if the agent was asked to shut down meanwhile.
func (d *daemon) reexec(signals chan os.Signal) {
	if err := d.close(true); err != nil {
		d.log.Warn("not everything was closed before the upgrade", "err", err)
	}
	signal.Stop(signals) // this binary reads no more signals
	if d.requeueShutdown(signals) {
		agent.Tell(d.waiting, "it was asked to end")
		return
	}
	d.logs.Close()
	err := syscall.Exec(d.binary, os.Args, d.environ)
	d.log.Error("cannot execute the new binary; the old one starts again", "program", d.binary, "err", err)
	agent.Tell(d.waiting, fmt.Sprintf("execute %s: %v", d.binary, err))
}
