package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/pgmgr"
)

func TestOnlyALongStandstillOfThePostmasterIsAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var still pgmgr.Standstill
		progress := 0
		p := postmaster{ask: func(int) pgmgr.Standstill {
			still.Naps += progress
			return still
		}}
		ask := func(want bool, wait time.Duration) {
			t.Helper()
			time.Sleep(time.Minute) // of the bubble's clock
			asked := time.Now()
			if got := p.hangs(t.Context(), 1); got != want || time.Since(asked) != wait {
				t.Fatalf("%v after %s, want %v after %s", got, time.Since(asked), want, wait)
			}
		}
		ask(false, 0)
		still.Why, progress = "waits for a disk", 1 // whenever it is looked at, but gets on
		ask(false, kernelMaxAge)
		ask(false, kernelMaxAge)
		still.Naps, progress = 0, 0
		ask(true, hangsAfter)
		ask(true, 0)
		still = pgmgr.Standstill{}
		ask(false, 0)
	})
}
