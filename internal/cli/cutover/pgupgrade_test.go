package cutover

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAStandbysOwnStanzaNeedsHold(t *testing.T) {
	for _, c := range []struct {
		standby, primary string
		own              bool
	}{
		{"main", "main", false},
		{"west", "main", true},
		{"west", events.NoStanza, true},
		{events.NoStanza, "main", false},
		{"", "main", false}, // an agent that reports none
		{"main", "", false},
	} {
		unheld, held, primary := events.Findings{Stanza: c.standby}, events.Findings{Stanza: c.standby}, events.Findings{Stanza: c.primary}
		checkStanza(&unheld, &primary, false)
		checkStanza(&held, &primary, true)
		if strings.Contains(strings.Join(unheld.Problems, ""), "give --hold") != c.own ||
			strings.Contains(strings.Join(held.Notes, ""), "stanza-upgrade") != c.own || len(held.Problems) > 0 {
			t.Errorf("%+v: without --hold %+v, with it %+v", c, unheld, held)
		}
	}
}
