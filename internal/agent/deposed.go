package agent

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
)

// tellDeposed calls each former leader that the state machine names, until it has answered (S66).
func (a *Agent) tellDeposed(ctx context.Context) {
	wanted := func() (out []peerTarget) {
		for _, d := range a.Snapshot().Tells() {
			out = append(out, peerTarget{name: d.Leader.Name, apiURL: d.APIURL})
		}
		return out
	}
	a.forEachPeer(ctx, wanted, func(ctx context.Context, t peerTarget) {
		for ctx.Err() == nil {
			all := a.Snapshot().Tells()
			if i := slices.IndexFunc(all, func(d fsm.Deposed) bool { return d.Leader.Name == t.name }); i >= 0 && a.postDeposed(ctx, all[i]) {
				return
			}
			routines.Pause(ctx, events.PulseEvery)
		}
	})
}

// postDeposed tells a former leader that it was replaced, and reports whether no retry is needed. That is also so if an earlier
// release answers that it doesn't know the request. The timeout is short, because the kernel waits longer and longer before it
// repeats an unanswered attempt to connect.
func (a *Agent) postDeposed(ctx context.Context, d fsm.Deposed) bool {
	ctx, cancel := a.allowing(ctx, events.PulseLate/2, requestTrips, d.Leader.Name)
	defer cancel()
	ctx = a.to(ctx, d.Leader.Name)
	resp, err := a.post(ctx, d.APIURL, "/deposed", map[string]any{"name": a.opt.Name, "lease": d.Leader.Lease, "version": d.Leader.Version})
	if err != nil {
		return errors.As(err, new(restclient.MisdirectedError))
	}
	defer resp.Body.Close()
	a.log.Info("told a former leader that it was replaced", "node", string(d.Leader.Name), "answer", resp.Status)
	return resp.StatusCode < http.StatusBadGateway
}
