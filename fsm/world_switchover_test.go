package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// Standbys come back to a restarted primary one by one. It stops for a switchover only when the candidate has.
func TestASwitchoverRightAfterARestartGoesToItsCandidate(t *testing.T) {
	for seed := range 12 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 3, args{"start_timeout": "60s"})
			w.calm = true
			if !w.run(20*time.Second, w.healthy) {
				w.fail("no healthy cluster")
			}
			from, to := w.byRole()[0], w.byRole()[1+seed%2]
			to.pg.redials = w.now.Add(w.between(time.Second, 2*time.Second))
			w.perform(from, "r")
			from.take(events.SwitchoverRequested{ID: "s", From: from.name, To: to.name})
			if !w.run(4*time.Second, to.pg.writable) {
				w.fail("%s does not lead", to.name)
			}
			if from.s.Serves(w.now) || from.s.AtLeisure(w.now) {
				w.fail("%s still calls for clients", from.name)
			}
		})
	}
}
