package health

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestOnlyLostCommitsAreToBeRecovered(t *testing.T) {
	for commits, want := range map[events.LostCommits]string{
		{}: "Recover what", {Known: true, Count: 2}: "Recover what", {Known: true}: "There is nothing to recover",
	} {
		w, g := newTrio(), events.GivenUp{End: 99, Folder: "/copy", Commits: commits}
		w.c.Key.GivenUp, w.c.Key.Lost = g.String(), g.Loss()
		if found := Assess(*w.Cluster).Problems; len(found) != 1 || !strings.HasPrefix(found[0].Remedy, want) {
			t.Errorf("%+v: %+v", commits, found)
		}
	}
}
