package chronicle

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/pgregent/regent/fsm/cutover"
)

// outagesOf describes the outages of an account in which the primary serves again after each of these replacements, which
// are JSON fields.
func outagesOf(t *testing.T, replacements ...string) (text string) {
	t.Helper()
	a := Account{Member: "a"}
	for i, fields := range replacements {
		e := Entry{Time: at(20*i + 20)}
		down, _ := json.Marshal(at(20*i + 10))
		if err := json.Unmarshal(fmt.Appendf(nil, `{"down": %s, "from": "a", "to": "a", %s}`, down, fields), &e.Replacement); err != nil {
			t.Fatal(err)
		}
		a.Entries = append(a.Entries, e)
	}
	for _, o := range Merge(at(0), at(100), []Account{a}).Outages {
		text += fmt.Sprintf("%s, %s, unsure %t;", o, o.Length(), o.AtLeast)
	}
	return text
}

func TestRewordingACauseChangesNoOutage(t *testing.T) {
	for _, change := range []cutover.Change{
		{Kind: cutover.Restore}, {Kind: cutover.Upgrade}, {Kind: cutover.Upgrade, Back: true},
		{Kind: cutover.Restore, Back: true, Failure: "no WAL"}, {Kind: cutover.Restore, Back: true, Hold: true},
	} {
		outages := func(r *Replacement) string {
			text, _ := json.Marshal(r)
			return outagesOf(t, string(text[1:len(text)-1]))
		}
		r := replacementOf(&change)
		want := outages(r)
		for _, r.Cause = range []string{"other words", "an operator ran regent pg-upgrade --hold, and then --revert"} {
			if got := outages(r); got != want || got == "" {
				t.Errorf("%+v:\ngot  %s\nwant %s", r, got, want)
			}
		}
	}
}
