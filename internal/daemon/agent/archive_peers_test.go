package agent

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestWhatAnotherSystemHasArchivedDoesNotCount(t *testing.T) {
	for of, want := range map[string]int{"": 1, "7001": 1, "7001generation": 1, "7002": 0} {
		s := &fsm.State{Self: "a"}
		s.Postgres.State.Timeline, s.Postgres.State.Data.SystemID = 2, "7001"
		s.Store.View.Members = []events.Member{{Name: "b", Archive: events.Archiving{Of: of, Known: events.Archived{Timeline: 1, To: 100}}}}
		if got := archivePeers(s).Known; len(got) != want {
			t.Errorf("of %q it takes %v", of, got)
		}
	}
}
