package fsm

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// The file has the paths that a quiet stretch of that release may change. If one of them doesn't unfold, an upgraded agent
// can't use its journal, and forgets what that remembers of the cluster.
func TestEveryQuietStretchOf0eb5a2fUnfolds(t *testing.T) { stretchesUnfold(t, "0eb5a2f") }

func TestEveryQuietStretchOf55181ffUnfolds(t *testing.T) { stretchesUnfold(t, "55181ff") }

func stretchesUnfold(t *testing.T, release string) {
	text, err := os.ReadFile("testdata/stretch-paths-" + release + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	today := fieldClasses(t)
	for path := range strings.FieldsSeq(string(text)) {
		if _, kept := today[path]; kept {
			continue
		}
		stretch := Stretch{Changes: map[string]json.RawMessage{strings.ReplaceAll(path, "*", "0"): []byte("null")}}
		if _, err := stretch.Unfold(State{}); err != nil {
			t.Errorf("State has lost a field, which Unfold must now skip: %v", err)
		}
	}
}
