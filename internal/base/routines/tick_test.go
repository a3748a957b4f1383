package routines

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopsThatBeginApartWakeUpTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Tick(t.Context(), 4*Period)
		slow := time.Now().Add(4 * Period)
		time.Sleep(Period / 3)
		for ticks := 4; ticks > 0; ticks-- {
			Tick(t.Context(), Period)
			time.Sleep(Period / 10) // the probe's own time doesn't shift the next tick
		}
		if got := time.Now().Add(-Period / 10); !got.Equal(slow) {
			t.Errorf("the fourth tick is %s off the slower loop's", got.Sub(slow))
		}
		time.Sleep(Period - Period/10 - time.Millisecond)
		if wait := UntilTick(Period); wait != Period+time.Millisecond {
			t.Errorf("a caller that is 1 ms early waits %s", wait)
		}
	})
}
