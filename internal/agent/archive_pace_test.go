package agent

import (
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
)

func TestSurveysAreRareWhileTheBacklogIsLarge(t *testing.T) {
	for waiting, want := range map[int]int{0: 60, 300: 60, 1000: 20, 10_000: 3, 1_000_000: 3} {
		var pace surveyPace
		s, now, surveys := &fsm.State{Phase: fsm.Following}, time.Now(), 0
		for second := range 120 {
			if now = now.Add(time.Second); pace.due(s, waiting, now) && second >= 60 {
				surveys++
			}
		}
		if surveys != want {
			t.Errorf("%d files: %d surveys a minute, want %d", waiting, surveys, want)
		}
		s.Postgres.State.Timeline++
		if !pace.due(s, waiting, now) {
			t.Errorf("%d files: no survey after a promotion", waiting)
		}
	}
}
