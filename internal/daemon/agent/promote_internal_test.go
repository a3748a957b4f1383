package agent

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestASlowPrePromoteGetsLongerAfterAFailedPromotion(t *testing.T) {
	for _, tc := range []struct {
		failures    int
		start, want time.Duration
	}{{0, time.Hour, time.Minute}, {1, time.Hour, time.Hour}, {1, 0, time.Minute}} {
		s := fsm.State{Unfit: fsm.Unfit{Count: tc.failures}, Settings: events.Settings{TTL: time.Minute, PrimaryStartTimeout: tc.start}}
		if got := prePromoteTimeout(&s); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}
