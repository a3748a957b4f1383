package sandbox

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheWatchdogFiresOnlyWithoutKeepalives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{}
		for _, step := range []struct {
			sent          string
			then, timeout time.Duration
			fired         bool
		}{
			{"T5\n", 4, 5, false}, {"1", 4, 5, false}, {"V", 60, 0, false}, {"Ctimeout=11\n1", 10, 11, false},
			{"", 2, 11, true}, {"1V", 0, 0, true},
		} {
			n.watchdog.serve(strings.NewReader(step.sent))
			<-time.After(step.then * time.Second)
			if timeout, fired := n.Watchdog(); timeout != step.timeout*time.Second || fired != step.fired {
				t.Errorf("%d s after %q: timeout %s, fired %t", step.then, step.sent, timeout, fired)
			}
		}
	})
}
