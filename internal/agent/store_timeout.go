package agent

import (
	"context"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
)

// SlowestStoreCall returns how long a call may need at the store's current speed. On Kubernetes, a write of the sync key has
// four times the requests of a renewal, and may meet conflicts.
func (a *Agent) SlowestStoreCall() time.Duration { return 8 * a.health.latency() }

// limit returns the context of an action that isn't a PostgreSQL operation. The timeout grows only if the store has answered
// slowly before. So a store that hangs is noticed after retry_timeout.
func (a *Agent) limit(ctx context.Context, o fsm.Ordered) (context.Context, context.CancelFunc) {
	usual, slow := a.timeout(o.Action), a.SlowestStoreCall()
	switch o.Action.(type) {
	case fsm.ExtendFence, fsm.Disarm, fsm.UnblockReplay, fsm.BypassArchive, fsm.EndStream,
		fsm.OpenTarget, fsm.GrantTarget, fsm.RenewTarget, fsm.CopyTarget, fsm.AcquireTarget:
		slow = 0 // these don't call the store
	case fsm.RefreshView:
		if slow == 0 { // its speed is not known yet, and a read may be two requests
			slow = 2 * usual
		}
	}
	if slow <= usual {
		return bounded(ctx, o, usual)
	}
	ctx, cancel := context.WithTimeout(ctx, slow)
	if o.Until != 0 { // the call still ends at the local lease deadline, but each renewal extends that
		a.work.Go(func() {
			defer cancel()
			for end := o.Until; routines.Pause(ctx, end.Sub(mono.Now())) && a.Snapshot().Leads(mono.Now()); {
				end = a.Snapshot().BeliefEnd()
			}
		})
	}
	return ctx, cancel
}
