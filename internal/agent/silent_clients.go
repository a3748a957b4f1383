package agent

import "context"

// watchSilentClients watches each new postmaster for unreachable clients, whose backends would delay its crash recovery.
func (a *Agent) watchSilentClients(ctx context.Context) {
	for ctx.Err() == nil {
		changed := a.Changed()
		if pid := a.Snapshot().Postgres.State.PID; pid != 0 {
			a.opt.Postgres.WatchSilentClients(ctx, pid)
		}
		notified(ctx, changed)
	}
}
