package daemon

import (
	"context"
	"os"
	"syscall"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/routines"
)

// handleSignals turns signals into requests. asked is a shutdown signal that arrived earlier, if any, and is handled
// first.
func (d *daemon) handleSignals(ctx context.Context, a *agent.Agent, asked os.Signal, signals <-chan os.Signal, stopAPI func()) {
	learning, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	for {
		if asked != nil {
			d.end(ctx, learning, a, asked, stopAPI)
		}
		select {
		case <-ctx.Done():
			return
		case asked = <-signals:
		}
		switch asked {
		case syscall.SIGHUP:
			_ = d.reload(a) // reload logs its error
			d.service.Reloaded()
			asked = nil
		case syscall.SIGUSR2:
			routines.Notify(d.upgrade)
			asked = nil
		}
	}
}

// end asks the agent to shut down. PostgreSQL stops too, unless maintenance mode is on. An agent that has only just
// started therefore waits, up to a timeout, until it has read that mode from the store.
//
// The REST API closes at once, so that load balancers send clients elsewhere. On a primary it stays open while the stop
// is being prepared, because the primary still serves clients.
func (d *daemon) end(ctx, learning context.Context, a *agent.Agent, sig os.Signal, stopAPI func()) {
	d.asked = sig
	defer stopAPI()
	if a.Snapshot().Phase != fsm.Leading {
		stopAPI()
	}
	_ = a.Wait(learning, func(s *fsm.State) bool { return s.Phase != fsm.Init }) // or the timeout has passed
	if err := a.Submit(events.ShutdownRequested{By: sig.String()}); err != nil {
		d.log.Error("the signal could not be handled", "err", err)
		return
	}
	_ = a.Wait(ctx, func(s *fsm.State) bool { return s.Phase != fsm.Leading }) // or the run is over
}

// requeueShutdown passes a pending shutdown request on to the next run, and reports whether there is one. Such a
// request arrived after the agent's loop had ended, and a new binary would never see it.
func (d *daemon) requeueShutdown(signals chan os.Signal) bool {
	for asked := d.asked; ; {
		if asked != nil {
			select {
			case signals <- asked:
			default: // the channel is full of other signals
			}
			return true
		}
		select {
		case sig := <-signals:
			if sig == syscall.SIGTERM || sig == syscall.SIGINT {
				asked = sig
			}
		default:
			return false
		}
	}
}
