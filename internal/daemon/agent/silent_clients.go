package agent

import "context"

// watchSilentClients has each server watched for clients that would hold up its recovery from a crash.
func (a *Agent) watchSilentClients(ctx context.Context) {
	for {
		changed := a.Changed()
		if pid := a.Snapshot().Postgres.State.PID; pid != 0 {
			a.opt.Postgres.WatchSilentClients(ctx, pid)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}
