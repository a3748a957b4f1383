package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
)

// timeoutsPerLease is how many times the timeout of a RenewLease fits into its lease (S7).
const timeoutsPerLease = 8

// A renewer renews a lease. It can't tell a dead DCS server or connection from a slow one, so it must handle both.
type renewer struct {
	store  dcs.Store
	health *storeHealth
	now    func() events.Instant
	tell   func(events.Event)
}

// renewal is the result of one call.
type renewal struct {
	sent  events.Instant // read before the request was sent (S6)
	lease dcs.Lease
	err   error
}

func (a *Agent) renewLease(ctx context.Context, o fsm.Ordered, act fsm.RenewLease) {
	r := renewer{store: a.opt.Store, health: a.health, now: mono.Now, tell: func(ev events.Event) { a.mail.put(ev) }}
	r.renew(ctx, o.ID, act, a.guarded)
}

// renew makes up to two calls. The first has a short timeout, which makes the store's client abandon a dead server or connection.
// After half of that timeout a second call begins, for the case that the store is only slow. It may take a whole ttl.
// After act.Timeout the state machine is told that the renewal has failed, so that it orders the next one. An answer that comes
// later is still reported.
func (r renewer) renew(ctx context.Context, id events.ActionID, act fsm.RenewLease, guarded func(func())) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, open := make(chan renewal, 2), 0
	call := func(timeout time.Duration) {
		open++
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			result := renewal{sent: r.now(), err: dcs.ErrUnknown}
			guarded(func() { result.lease, result.err = r.store.Renew(ctx, act.Lease) })
			results <- result
		})
	}
	failed := false
	fail := func(class events.Class, why string) {
		if !failed {
			r.tell(events.RenewalFailed{ID: id, Class: class, Why: why})
		}
		failed = true
	}
	long := timeoutsPerLease * act.Timeout
	short := min(max(act.Timeout, 3*r.health.latency()), long)
	var overdue <-chan time.Time
	if short > act.Timeout { // otherwise the first call's own error says more
		overdue = time.After(act.Timeout)
	}
	second := time.After(short / 2)
	for call(short); open > 0; {
		select {
		case <-second:
			call(long)
		case <-overdue:
			fail(events.Unknown, "the DCS is slow, and its answer is still awaited")
		case result := <-results:
			open--
			if r.reportAnswer(id, act, result) {
				return
			}
			fail(dcs.ClassOf(result.err), result.err.Error())
		}
	}
}

// reportAnswer tells the state machine that the store has renewed the lease, or has refused to. It returns false if the call
// has got no answer.
func (r renewer) reportAnswer(id events.ActionID, act fsm.RenewLease, result renewal) bool {
	r.health.noteTimed(result.err, result.sent, r.now())
	l := result.lease
	switch {
	case result.err == nil:
		r.health.recognized()
		r.tell(events.LeaseRenewed{ID: id, Lease: l.ID, TTL: l.TTL, SentAt: result.sent, Keys: l.Keys})
	case errors.Is(result.err, dcs.ErrRefused):
		r.tell(events.LeaseLost{Cause: events.LossRefused, Lease: act.Lease})
	default:
		return false
	}
	return true
}
