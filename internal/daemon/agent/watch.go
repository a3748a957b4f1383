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
				a.config.keepStatus(kv.Value)
			}
			if a.opt.Passes(v) {
				a.mail.put(events.ClusterObserved{View: a.decode(v)})
			}
		}
		routines.Pause(ctx, pause)
	}
}

// decode prepares a view for the loop. It does the work that takes long for a large configuration, and the loop then
// finds that done.
func (a *Agent) decode(v dcs.View) events.ClusterView {
	view := dcs.Decode(v)
	a.opt.Secrets.Study(view.Config.Raw)
	a.opt.Preread.Read(view.Config.Raw)
	return view
}
