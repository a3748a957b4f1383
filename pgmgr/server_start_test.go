package pgmgr

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestOnlyAStopFromOutsideDelaysTheNextStart(t *testing.T) {
	const now = events.Instant(time.Hour)
	twoPolls := now.Add(-200 * time.Millisecond)
	for name, c := range map[string]struct {
		exit  *keeper.Exit
		waits bool
	}{
		"pg_ctl has stopped it":   {&keeper.Exit{At: twoPolls}, true},
		"it was adopted":          {&keeper.Exit{At: twoPolls, Code: -1}, true},
		"that was a second ago":   {&keeper.Exit{At: now.Add(-time.Second)}, false},
		"the agent stopped it":    {&keeper.Exit{At: now, Ours: true}, false},
		"it was killed":           {&keeper.Exit{At: now, Code: -1, Signal: 9}, false},
		"it failed":               {&keeper.Exit{At: now, Code: 1}, false},
		"no server has ended yet": {nil, false},
	} {
		if left := pgCtlNeeds(keeper.Status{LastExit: c.exit}, now); (left > 0) != c.waits {
			t.Errorf("%s: the start waits %s", name, left)
		}
	}
}
