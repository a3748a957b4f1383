package routines

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// maxGrowth limits a Timeout, as a multiple of its base.
const maxGrowth = 16

// Timeout limits a step that is retried. A fixed limit could expire for ever on a slow host, so each attempt may take twice
// as long as the one before it took. It is not for a detector, whose limit is a guarantee. The zero value is ready for use.
type Timeout struct{ last atomic.Int64 }

// Begin returns the context of one attempt, which may take at least base. Call done when the attempt has ended.
func (t *Timeout) Begin(parent context.Context, base time.Duration) (ctx context.Context, done func()) {
	began, last := time.Now(), time.Duration(t.last.Load())
	ctx, cancel := context.WithTimeout(parent, min(max(base, 2*last), maxGrowth*base))
	return ctx, sync.OnceFunc(func() {
		t.last.Store(int64(max(time.Since(began), last*3/4))) // one quick attempt among slow ones must not undo the growth
		cancel()
	})
}
