package chronicle

import (
	"encoding/json"
	"fmt"
	"testing"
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

func TestAccountsOfOlderReleasesAreUnderstoodByTheirText(t *testing.T) {
	const ran = `"cause": "an operator ran regent `
	for _, c := range []struct {
		replacements []string
		want         string
	}{
		{[]string{ran + `restore"`}, "the cluster went through a restore, 10s, unsure false;"},
		{[]string{ran + `pg-upgrade"`}, "the cluster went through a major upgrade, 10s, unsure false;"},
		{[]string{ran + `pg-upgrade --revert"`}, "the major upgrade was reverted, 10s, unsure false;"},
		{[]string{ran + `restore, which failed and went back: no WAL"`}, "the restore was reverted, 10s, unsure false;"},
		{[]string{ran + `restore --hold, and then --revert"`}, "the restore was reverted, 10s, unsure true;"},
		{[]string{ran + `restore --hold", "held": true`, ran + `restore --hold, and then --revert"`},
			"the restore was reverted, 30s, unsure false;"},
	} {
		if got := outagesOf(t, c.replacements...); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.replacements, got, c.want)
		}
	}
}
