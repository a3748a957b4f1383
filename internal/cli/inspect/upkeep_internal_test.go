package inspect

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

func TestTheJournalAsJSONHasTheReasonsOfUpkeep(t *testing.T) {
	want := []fsm.UpkeepReason{{Index: 1, Action: "grant-lease", Rule: "upkeep/lease", Text: "this member has no lease"}}
	line := chapterJSON(story.Chapter{Journaled: &fsm.Derived{Upkeep: want}}).JSON()
	var got fsm.Derived
	if err := json.Unmarshal([]byte(line), &got); err != nil || !slices.Equal(got.Upkeep, want) {
		t.Errorf("%s: %v", line, err)
	}
}
