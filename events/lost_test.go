package events

import (
	"encoding/json"
	"testing"
)

func TestALossIsWordedByWhatIsKnownOfIt(t *testing.T) {
	const (
		stored   = `{"timeline":1,"fork":16,"end":2064,"folder":"/f"}`
		identity = "2048 bytes of WAL that nobody else has were given up, from 0/10 to 0/810 on timeline 1; a copy is in /f"
		one      = "1 commit, made at 1970-01-01 00:01:00 UTC"
	)
	g := GivenUp{Timeline: 1, Fork: 16, End: 2064, Folder: "/f"}
	if b, err := json.Marshal(g); err != nil || string(b) != stored {
		t.Errorf("a loss of a former release is stored as %s (%v)", b, err)
	}
	single := LostCommits{true, 1, 60, 60, 0}
	for want, c := range map[string]struct {
		commits LostCommits
		rows    SavedRows
	}{
		identity + "; the number of lost commits is not known":                    {},
		"no committed transaction, only 2.0 kB of other WAL; a copy is in /f":     {commits: LostCommits{Known: true}},
		one + ", in 2.0 kB of WAL; a copy is in /f":                               {commits: single},
		one + ", in 2.0 kB of WAL; a copy is in /f; no rows were saved: off":      {single, SavedRows{Why: "off"}},
		one + "; 0 rows saved in /r, but NOT every change: see summary.txt there": {single, SavedRows{Folder: "/r", Unsaved: 1}},
		"2 commits, made from 1970-01-01 00:01:00 to 00:01:10 UTC; 1 row saved in /r": {
			LostCommits{true, 2, 60, 70, 0}, SavedRows{Folder: "/r", Count: 1}},
		"2 commits, made from 1970-01-01 00:01:00 to 1970-01-02 00:00:00 UTC; 3 rows saved in /r": {
			LostCommits{true, 2, 60, 86400, 0}, SavedRows{Folder: "/r", Count: 3}},
		"2 prepared transactions, in 2.0 kB of WAL; a copy is in /f":            {commits: LostCommits{Known: true, Prepared: 2}},
		one + ", and 1 prepared transaction, in 2.0 kB of WAL; a copy is in /f": {commits: LostCommits{true, 1, 60, 60, 1}},
	} {
		g.Commits, g.Rows = c.commits, c.rows
		if g.Loss() != want || g.String() != identity {
			t.Errorf("got %q, identified as %q; want %q", g.Loss(), g, want)
		}
	}
	if got := (Member{GivenUp: identity}).Loss(); got != identity+commitsUnknown || (Member{}).Loss() != "" {
		t.Errorf("the key of a former release reads %q", got)
	}
}
