package routines

import (
	"context"
	"time"
)

// Period is the interval of the agent's periodic probes. Waking up costs an idle process more than most probes do, so
// slower ones use a multiple of it, and heartbeats a fraction.
const Period = 2500 * time.Millisecond

// epoch is the origin of all ticks. It differs between processes, so that agents on shared storage don't probe together.
var epoch = time.Now()

// Tick waits for the next multiple of every, so that all loops whose intervals divide each other wake up together. It
// reports whether ctx is still alive.
func Tick(ctx context.Context, every time.Duration) bool { return Pause(ctx, UntilTick(every)) }

// UntilTick returns how long Tick would wait. A tick that is almost due is passed over, so that a caller that is a little early
// doesn't get it twice.
func UntilTick(every time.Duration) time.Duration {
	wait := every - (time.Since(epoch)%every+every)%every
	if wait < every/16 {
		wait += every
	}
	return wait
}
