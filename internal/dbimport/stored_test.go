package dbimport

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
)

// The sample is the comment of the copy's database during a cut-over, when the source is closed.
func TestAnImportOf55181ffOpensWhole(t *testing.T) {
	comment, err := os.ReadFile("testdata/0.7.0/comment")
	if err != nil {
		t.Fatal(err)
	}
	var r record
	stored, found := bytes.CutPrefix(comment, []byte(recordPrefix))
	if err := json.Unmarshal(stored, &r); !found || err != nil {
		t.Fatalf("%s is no record: %v", comment, err)
	}
	recorded.Whole(t, stored, r)
	if r.database() != "regent_import" || r.Before == nil || r.Before.Limit != -1 {
		t.Errorf("the copy is in %s, and the source is opened with %+v", r.database(), r.Before)
	}
}
