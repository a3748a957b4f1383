package routines

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestATimeoutGrowsWhileItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limit Timeout
		for i, try := range []struct{ needs, parent, takes time.Duration }{ // in seconds
			{2, 99, 2}, {1, 99, 1}, {10, 99, 3}, {10, 99, 6}, {10, 1, 1}, {10, 99, 9}, {10, 99, 10}, {99, 99, 20}, {99, 99, 40}, {99, 99, 48},
		} {
			began := time.Now()
			parent, cancel := context.WithTimeout(t.Context(), try.parent*time.Second)
			ctx, done := limit.Begin(parent, 3*time.Second)
			Pause(ctx, try.needs*time.Second)
			done()
			cancel()
			if took := time.Since(began); took != try.takes*time.Second {
				t.Errorf("attempt %d took %s", i, took)
			}
		}
	})
}
