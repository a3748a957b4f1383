package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestAHungKeeperIsKilledOnlyWhenItIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		hang   events.KeeperHang
		killed bool
	}{
		"nothing depends on it":       {events.KeeperHang{ServerRuns: true}, false},
		"no server runs":              {events.KeeperHang{}, true},
		"the server is adopted":       {events.KeeperHang{ServerRuns: true, Adopted: true}, true},
		"the watchdog has time":       {events.KeeperHang{ServerRuns: true, For: time.Second - 1, Watchdog: new(2 * time.Second)}, false},
		"half of its timeout is over": {events.KeeperHang{ServerRuns: true, For: time.Second, Watchdog: new(2 * time.Second)}, true},
		"it is needed now":            {events.KeeperHang{ServerRuns: true, NeededNow: true}, true},
		"the fence is not due":        {events.KeeperHang{ServerRuns: true, NeededToFence: true, At: 6, FenceAt: 7}, false},
		"the fence is due":            {events.KeeperHang{ServerRuns: true, NeededToFence: true, At: 7, FenceAt: 7}, true},
		"no deadline is confirmed":    {events.KeeperHang{ServerRuns: true, NeededToFence: true, At: 7}, true},
	} {
		if why := ReplacesKeeper(c.hang); (why != "") != c.killed {
			t.Errorf("%s: is killed because: %q", name, why)
		}
	}
}
