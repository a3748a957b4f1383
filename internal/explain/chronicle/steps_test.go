package chronicle

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/fsm/cutover"
)

func TestAHoldIsPartOfTheOutageOfARestore(t *testing.T) {
	served := func(second, down int, edit func(*cutover.Change)) Entry {
		c := cutover.Change{Kind: cutover.Restore, Phase: cutover.Serving, Primary: "a", Last: "a", Former: "a", Served: true, Down: at(down)}
		edit(&c)
		return Entry{Time: at(second), Replacement: servedBy(&c, c.Primary)}
	}
	open := func(*cutover.Change) {}
	held := served(20, 10, func(c *cutover.Change) { c.Hold = true })
	back := served(42, 40, func(c *cutover.Change) { c.Hold, c.Back = true, true })
	const same, ran = "a stopped and came back", "an operator ran regent restore"
	for want, entries := range map[string][]Entry{
		same + ", 10s, " + ran + ", lost true;":                              {served(20, 10, open)},
		"a is closed to applications, 1m30s, " + ran + " --hold, lost true;": {held},
		same + ", 20s, " + ran + " --hold, lost true;":                       {held, served(30, 10, open), served(31, 10, open)},
		same + ", 32s, " + ran + " --hold, and then --revert, lost false;":   {held, back},
		same + ", 10s, " + ran + ", lost true;" + same + ", 2s, " + ran + " --revert, lost true;": {
			served(20, 10, open), served(42, 40, func(c *cutover.Change) { c.Back = true }),
		},
	} {
		// In one case no member has seen the leader key free, and in the other one has, for a part of the time.
		for _, seen := range [][]Sighting{{{at(1), "a", 1}}, {{at(1), "a", 1}, {at(12), "", 2}, {at(19), "a", 3}}} {
			got := ""
			for _, o := range Merge(at(0), at(100), []Account{{Member: "a", Entries: entries, Sightings: seen}}).Outages {
				got += fmt.Sprintf("%s, %s, %s, lost %t;", o, o.Length(), o.Cause, o.Lost)
			}
			if got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
	}
}
