package restore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestARestoreThatD22623aNotedInAHistoryFileIsRead(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(recorded.SiteMember(t), "data/pg_wal/00000003.history"))
	if err != nil {
		t.Fatal(err)
	}
	lineage, err := pgdata.ParseHistory(string(text))
	got, _ := lastDeparture(3, lineage)
	want := departure{left: 1, entered: 2, at: got.at, aimed: true, fork: 0xE02160, end: 0xF00028, firstXID: 738, nextXID: 738}
	if err != nil || got != want || LogTime(got.at) != "2027-01-01 01:02:15.399086+00" {
		t.Errorf("%+v, %v", got, err)
	}
}
