package agent

import (
	"context"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// lane runs the PostgreSQL operations one after another. It waits for a cancelled operation to return before it starts
// the next, so two never touch the server at once.
type lane struct {
	mu      sync.Mutex
	queue   []operation
	wake    chan struct{}
	current events.ActionID
	yields  bool
	abort   context.CancelCauseFunc
}

// operation is one job in the lane. If yields is set, other operations go first, and it is cancelled when one of them
// is waiting. Such an operation is retried later, and must not delay a stop.
type operation struct {
	id     events.ActionID
	yields bool
	run    func(context.Context)
	cause  error // if set, it was interrupted before it began
}

func newLane() *lane { return &lane{wake: make(chan struct{}, 1)} }

func (l *lane) enqueue(op operation) {
	l.mu.Lock()
	at := len(l.queue)
	for !op.yields && at > 0 && l.queue[at-1].yields {
		at--
	}
	l.queue = slices.Insert(l.queue, at, op)
	if l.yields && l.abort != nil && !op.yields {
		l.abort(nil)
	}
	l.mu.Unlock()
	routines.Notify(l.wake)
}

// cancel cancels a running operation, or removes a waiting one. The state machine no longer expects its outcome.
func (l *lane) cancel(id events.ActionID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current == id && l.abort != nil {
		l.abort(nil)
		return
	}
	l.queue = slices.DeleteFunc(l.queue, func(op operation) bool { return op.id == id })
}

// interrupt cancels an operation with a cause. Unlike cancel, it lets a waiting one run, so that it reports its outcome.
func (l *lane) interrupt(id events.ActionID, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current == id && l.abort != nil {
		l.abort(cause)
	} else if i := slices.IndexFunc(l.queue, func(op operation) bool { return op.id == id }); i >= 0 {
		l.queue[i].cause = cause
	}
}

func (l *lane) run(ctx context.Context) {
	for notified(ctx, l.wake) {
		for l.next(ctx) {
		}
	}
}

// next runs the first operation that waits.
func (l *lane) next(ctx context.Context) bool {
	l.mu.Lock()
	if len(l.queue) == 0 || ctx.Err() != nil {
		l.mu.Unlock()
		return false
	}
	op := l.queue[0]
	l.queue = l.queue[1:]
	opCtx, abort := context.WithCancelCause(ctx)
	if op.cause != nil {
		abort(op.cause)
	}
	l.current, l.yields, l.abort = op.id, op.yields, abort
	l.mu.Unlock()
	op.run(opCtx)
	l.mu.Lock()
	l.current, l.yields, l.abort = events.ActionID{}, false, nil
	l.mu.Unlock()
	abort(nil)
	return true
}
