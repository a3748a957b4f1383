package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestWhichStopsTheGracePeriodChanges(t *testing.T) {
	for name, c := range map[string]struct {
		by         string
		ago        time.Duration
		stop, want Stop
	}{
		"late in a shutdown":     {"SIGTERM", 15 * time.Second, Stop{Checkpoint: true}, Stop{Checkpoint: true, Prepared: true}},
		"early, and prepared":    {"SIGTERM", 0, Stop{Checkpoint: true, Prepared: true}, Stop{Checkpoint: true, Prepared: true}},
		"not an unplanned one":   {"SIGTERM", time.Minute, Stop{}, Stop{}},
		"not a switchover":       {"", time.Minute, Stop{Checkpoint: true}, Stop{Checkpoint: true}},
		"not one for an upgrade": {events.ByChangeover, time.Minute, Stop{Checkpoint: true}, Stop{Checkpoint: true}},
	} {
		e := leasedPrimary()
		e.Store.View.Members = []events.Member{{Name: e.Self, Grace: 30 * time.Second}}
		e.Shutdown, e.ShutdownAt, e.Now = c.by, e.Now, e.Now.Add(c.ago)
		if got := e.withinGrace(c.stop); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
