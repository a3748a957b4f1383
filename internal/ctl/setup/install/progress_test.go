package install

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// The agent tries once a minute, and reports no trouble during an attempt.
func TestAttemptsThatKeepFailingEndTheWait(t *testing.T) {
	failure := troubleOf(health.Report{Trouble: health.Trouble{Code: health.OperationFailing}}, events.ClusterView{}, 0)
	for repairedAt, want := range map[int]int{60: 0, 600: 76} {
		begun, ended := time.Now(), 0
		p := troubleTimeout{fine: begun}
		for second := 0; second < 600 && ended == 0; second++ {
			trouble := failure
			if second%60 == 59 || second >= repairedAt {
				trouble = nil
			}
			if p.endsWith(trouble, begun.Add(time.Duration(second)*time.Second)) {
				ended = second
			}
		}
		if ended != want {
			t.Errorf("with a repair after %d s, the wait ends after %d s", repairedAt, ended)
		}
	}
}
