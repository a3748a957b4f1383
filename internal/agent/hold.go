package agent

import (
	"context"
	"sync"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
)

// holdClients lets the poolers pause their clients before a planned stop of the leader's server. It stops waiting as
// soon as the server crashes or must be fenced.
func (a *Agent) holdClients(ctx context.Context) {
	hurried := func(s *fsm.State) bool { return !s.AtLeisure(mono.Now()) }
	if a.opt.Hold == nil || hurried(a.Snapshot()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Snapshot().Settings.StopWait)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		_ = a.Wait(ctx, hurried) // an error means that the hold has ended
	})
	a.opt.Hold(ctx)
}
