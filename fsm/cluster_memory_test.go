package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// A member can be made the standby leader of a new cluster by giving it another scope.
func TestWhatIsRememberedBelongsToOneScope(t *testing.T) {
	for scope, kept := range map[string]bool{"old": true, "new": false} {
		s := State{Scope: "old", Slots: []slots.Seen{{Name: "cdc", Permanent: true}}, Postgres: Postgres{Wrote: true}, Memory: Memory{
			Config: []byte(`{"ttl":5}`), System: testSystemID, Kind: "primary", Members: []events.Member{{Name: "b"}},
		}}
		absorbStart(&s, events.AgentStarted{Scope: scope})
		s.Postgres.State.Data.SystemID = testSystemID
		if (s.Recall(events.ClusterView{}) != nil) != kept || (len(s.Peers())+len(s.Slots) > 0) != kept || !s.Postgres.Wrote {
			t.Errorf("started with the scope %s: %+v", scope, s)
		}
	}
}
