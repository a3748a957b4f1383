package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAfterWhichOutcomeAPromotionIsCalledAgain(t *testing.T) {
	refused, unavailable := events.ActionFinished{Class: events.Refused}, events.ActionFinished{Class: events.Unavailable}
	unknown := events.ActionFinished{Class: events.Unknown}
	unverified := events.ActionFinished{Class: events.Refused, Result: events.Result{Obstacle: true}}
	for name, c := range map[string]struct {
		outcomes []events.ActionFinished
		again    bool
	}{
		"it never reached PostgreSQL":    {[]events.ActionFinished{unavailable}, false},
		"an earlier call may have":       {[]events.ActionFinished{unknown, unavailable}, true},
		"it is refused after that":       {[]events.ActionFinished{unknown, refused}, false},
		"the sync names aren't verified": {[]events.ActionFinished{unverified}, true},
	} {
		e := leasedPrimary()
		for _, ev := range c.outcomes {
			e.outcomePromote(ev)
		}
		if e.Promotion.Again != c.again {
			t.Errorf("%s: it is called again: %t", name, e.Promotion.Again)
		}
	}
}
