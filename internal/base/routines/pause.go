package routines

import (
	"context"
	"time"
)

// Pause waits for d, or until ctx ends. It reports whether the whole time passed.
func Pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// Wait is Pause for callers that pass on an error. It returns the cause of the context's end, or nil.
func Wait(ctx context.Context, d time.Duration) error {
	if Pause(ctx, d) {
		return nil
	}
	return context.Cause(ctx)
}
