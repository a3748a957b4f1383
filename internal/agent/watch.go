package agent

import (
	"context"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// watchStore turns the store's views into events. It restarts a watch that ends.
func (a *Agent) watchStore(ctx context.Context) {
	pause := 20 * time.Millisecond
	for ctx.Err() == nil {
		views, err := a.opt.Store.Watch(ctx)
		if err != nil {
			a.health.note(err)
			routines.Pause(ctx, pause)
			pause = min(2*pause, time.Second)
			continue
		}
		for v := range views {
			pause = 20 * time.Millisecond
			if kv, ok := v.Get(dcs.KeyStatus); ok {
				a.lastStatus.Store(kv.Value)
			}
			if a.opt.Passes(v) {
				a.mail.put(events.ClusterObserved{View: a.decode(v)})
			}
		}
		routines.Pause(ctx, pause)
	}
}

// decode prepares a view for the loop. It parses the dynamic configuration in advance, so that a large one doesn't delay
// the loop.
func (a *Agent) decode(v dcs.View) events.ClusterView {
	view := dcs.Decode(v)
	a.opt.Secrets.Study(view.Config.Raw)
	a.opt.Preread.Read(view.Config.Raw)
	return view
}

// ExpectChange says that another member is about to change the store. It never blocks.
func (a *Agent) ExpectChange() { routines.Notify(a.expected) }

// checkWatch reads the store when a change is expected. An idle watch doesn't notice that its DCS server has become
// unreachable, and would stay with that server until the next renewal. The read makes the client change to another server. The
// view then arrives through the watch.
func (a *Agent) checkWatch(ctx context.Context) {
	for notified(ctx, a.expected) {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		_, _ = a.opt.Store.View(limited, dcs.Linearizable) // the renewals report a store that fails
		cancel()
		routines.Pause(ctx, time.Second) // any client can cause this
	}
}
