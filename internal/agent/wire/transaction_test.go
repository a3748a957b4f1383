package wire

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Patroni before 2.1 has no status key. An invalid version doesn't count as one of those.
func TestOldPatronisGetThePositionInTheOptimeKey(t *testing.T) {
	for version, old := range map[string]bool{
		"1.6.5": true, "2.0.2": true, "2.1.0": false, "3.0.2": false, "4.1.4": false, "": false, "x": false, "1": false,
	} {
		s := &fsm.State{Self: "pg01"}
		s.Store.View.Members = []events.Member{{Version: fsm.PatroniVersion}, {Version: version}}
		txn, _ := Transaction(s, nil, fsm.ReleaseLeader{Optime: 9})
		var got []string
		for _, w := range txn.Writes {
			got = append(got, writeText(w))
		}
		want := []string{"delete leader", `status = {"optime":9}`}
		if old {
			want = append(want, "optime/leader = 9")
		}
		if !slices.Equal(got, want) {
			t.Errorf("beside version %q: %q", version, got)
		}
	}
}
