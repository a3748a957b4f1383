package pgmgr

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
)

func TestTheSavedRowsOfA7e6c35AreFound(t *testing.T) {
	t.Parallel()
	kept, _, err := KeptWAL(Config{DataDir: filepath.Join(recorded.JoinedMember(t), "data")})
	if err != nil || len(kept) != 1 || kept[0].Rows.Count != 2 || !awaitsReview(kept[0]) {
		t.Fatalf("read %#v (%v)", kept, err)
	}
	asStored := kept[0]
	asStored.Folder = filepath.Dir(asStored.Rows.Folder) // where it was written
	recorded.WholeFile(t, filepath.Join(kept[0].Folder, divergedNote), asStored)
}
