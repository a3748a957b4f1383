package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/logging"
)

// An ending says why one run of the agent is over, and so what the process does next.
type ending int

const (
	exited        ending = iota // the process ends
	migrated                    // the cluster has moved to another DCS; the next run uses that one
	storeReplaced               // another DCS answers at the same address; the next run connects again
	dataReplaced                // a major upgrade or a restore is done; the next run uses the new data
	upgraded                    // a new binary has passed its check, and is executed
)

// result is how one run of the agent ended.
type result struct {
	ending ending
	// err is the process's error with exited, and the reason with storeReplaced.
	err  error
	next handover
}

// handover is what a run leaves open for the next one. At most one field is set.
type handover struct {
	migration   *migration     // after a DCS migration
	cutoverDone *cutoverReturn // after a major upgrade or a restore
}

// RunAgent runs the agent with the configuration at path until it is asked to end, or fails. It takes over the
// process's signals, and may replace the process by a new binary.
func RunAgent(ctx context.Context, path, version string) (err error) {
	oneProcessor()
	logs := logging.Open(os.Stderr, logging.Options{})
	defer func() {
		if err != nil && logs.InFile() { // the caller prints it on stderr only
			logs.Error("the agent ends", "err", err)
		}
		logs.Close()
	}()
	defer time.AfterFunc(startupDuration, debug.FreeOSMemory).Stop()
	signals := make(chan os.Signal, 8)
	defer signal.Stop(signals)
	if _, end := fromParent(); end {
		signals <- syscall.SIGTERM
	}
	var r result
	var stopEcho func() // the echo outlasts each run, so that it shows a major upgrade too
	defer func() {
		if stopEcho != nil {
			stopEcho()
		}
	}()
	for {
		signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGUSR2)
		d, err := prepare(path, r.next, logs)
		if err != nil {
			return err
		}
		d.version = version
		if own := d.local.Regent; own.Container.EchoPostgresLog && stopEcho == nil {
			stopEcho = logEcho(filepath.Join(own.RunDir, "postgresql.log"), os.Stderr)
		}
		if r = (result{err: d.assemble(ctx)}); r.err == nil {
			r = d.serve(ctx, signals)
		}
		switch r.ending {
		case exited:
			if errors.Is(r.err, agent.ErrExit) {
				r.err = fmt.Errorf("%w (what to do: docs/troubleshoot.md)", r.err)
			}
			return errors.Join(r.err, d.close(false))
		case migrated:
			if err := d.close(true); err != nil {
				d.log.Warn("not everything was closed before the agent switches to the new store", "err", err)
			}
			d.requeueShutdown(signals)
		case storeReplaced, dataReplaced:
			if r.ending == storeReplaced {
				d.log.Error("the agent starts over from its journal", "err", r.err)
			}
			if err := d.close(r.ending == storeReplaced); err != nil {
				d.log.Warn("not everything was closed before the agent starts over", "err", err)
			}
			d.requeueShutdown(signals)
		case upgraded:
			d.reexec(signals)
		}
	}
}

// resultOf translates the error with which the agent's loop ended. After a DCS migration it also prepares the handover.
func (d *daemon) resultOf(a *agent.Agent, err error) result {
	switch {
	case errors.Is(err, agent.ErrMoved):
		came, err := d.migrate(a.Snapshot())
		if err != nil {
			return result{err: err}
		}
		return result{ending: migrated, next: handover{migration: came}}
	case errors.Is(err, agent.ErrReplaced):
		return result{ending: storeReplaced, err: err}
	case errors.Is(err, errUpgrade):
		return result{ending: upgraded}
	}
	return result{err: err}
}
