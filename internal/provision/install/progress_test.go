package install

import (
	"errors"
	"testing"
	"testing/synctest"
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

func TestAMemberWaitsForTheClustersCreatorUnlessItKeepsEnding(t *testing.T) {
	for _, ends := range []bool{false, true} {
		begun, ended := time.Now(), false
		p := troubleTimeout{fine: begun}
		for second := 0; second < 600 && !ended; second++ {
			var view events.ClusterView
			view.Initialize.Version, view.Initialize.By = 1, "pg1"
			if second > 0 && !(ends && second%2 == 0) {
				view.Members = []events.Member{{Name: "pg1"}}
			}
			ended = p.endsWith(troubleOf(health.Report{}, view, 0), begun.Add(time.Duration(second)*time.Second))
		}
		if ended != ends {
			t.Errorf("the creator keeps ending: %v, but the wait has ended: %v", ends, ended)
		}
	}
}

func TestOnlyABusyAgentIsAskedAgain(t *testing.T) {
	const busy = "upgrade: the agent (pid 383) keeps running the old binary: not now: an operation is under way (start-standby): try again"
	for _, c := range []struct {
		refusal      string
		lasts, takes time.Duration
	}{{busy, 3 * time.Second, 3 * time.Second}, {busy, time.Hour, troubleWait + time.Second}, {"the file is invalid", time.Hour, 0}} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			err := whenIdle(t.Context(), func() error {
				if time.Since(begun) < c.lasts {
					return errors.New(c.refusal)
				}
				return nil
			})
			if took := time.Since(begun); took != c.takes || (err == nil) != (c.lasts == c.takes) {
				t.Errorf("%q for %s: %v after %s", c.refusal, c.lasts, err, took)
			}
		})
	}
}
