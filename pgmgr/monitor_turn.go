package pgmgr

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// monitorTurn lets one call at a time use the session. A caller waits only for a fixed time, which detects a hanging server. Its call
// goes on without it: a slow server would otherwise lose the session, and never get through a new login.
type monitorTurn struct {
	mu     sync.Mutex
	ended  chan struct{} // closed when the current call has ended; nil if there is none
	cancel func()
}

// take takes the turn and returns nil, or returns what to wait for and how to hurry it.
func (t *monitorTurn) take(cancel func()) (busy <-chan struct{}, hurry func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended != nil {
		return t.ended, t.cancel
	}
	t.ended, t.cancel = make(chan struct{}), cancel
	return nil, nil
}

// wait takes the turn when it is free.
func (t *monitorTurn) wait(ctx context.Context, cancel func()) error {
	for busy, _ := t.take(cancel); busy != nil; busy, _ = t.take(cancel) {
		if err := awaitTurn(ctx, busy); err != nil {
			return err
		}
	}
	return nil
}

func (t *monitorTurn) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
	close(t.ended)
	t.ended = nil
}

// seize cancels the current call, waits for its end, and takes the turn.
func (t *monitorTurn) seize() (release func()) {
	for {
		busy, hurry := t.take(func() {})
		if busy == nil {
			return t.release
		}
		hurry()
		<-busy
	}
}

// inTurn runs call, which must limit its own time. The result of a call that is late is dropped, because it is stale.
func inTurn[T any](ctx context.Context, t *monitorTurn, call func(context.Context) (T, error)) (none T, _ error) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	if err := t.wait(ctx, cancel); err != nil {
		return none, err
	}
	var result T
	var failure error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer t.release()
		result, failure = call(own)
	}()
	if err := awaitTurn(ctx, ended); err != nil {
		return none, err
	}
	return result, failure
}

func awaitTurn(ctx context.Context, ended <-chan struct{}) error {
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the server: %w", ctx.Err())
	case <-time.After(connectTimeout):
		return fmt.Errorf("wait for the server: %w", context.DeadlineExceeded)
	}
}
