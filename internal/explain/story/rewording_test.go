package story

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

// givesWay reports whether the advice of a brief, given in JSON, is replaced while the cluster has a problem.
func givesWay(t *testing.T, answer string) bool {
	t.Helper()
	var b Brief
	if err := json.Unmarshal([]byte(answer), &b); err != nil {
		t.Fatal(err)
	}
	return b.Within("a", health.Assessment{Severity: health.Warning}).Do != b.Do
}

func TestRewordingABriefChangesNoOutcome(t *testing.T) {
	s := &fsm.State{Self: "a", Phase: fsm.Following, Store: fsm.StoreState{View: events.ClusterView{Leader: events.Leader{Name: "b"}}}}
	s.Postgres.State.Streaming = true
	if b := BriefOf(s); b.What != "a is a replica; b leads." || b.Activity() != "a is a replica." || !b.NeedsNoAction() {
		t.Errorf("%+v, %q", b, b.Activity())
	}
	for _, s.Postgres.State.PendingRestart = range []bool{false, true} {
		b := BriefOf(s)
		b.Do = "Other words."
		if answer, _ := json.Marshal(b); !givesWay(t, string(answer)) {
			t.Errorf("%s is kept", answer)
		}
	}
	if givesWay(t, `{"do": "Nothing works: restart it.", "trouble": true, "urgency": "none"}`) {
		t.Error("the advice for a trouble is replaced")
	}
}
