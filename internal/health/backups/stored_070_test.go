package backups

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
)

// The record has verifications, damaged pages, and the period that can be restored.
func TestTheFilesOf55181ffOpenWhole(t *testing.T) {
	const dir = "testdata/0.7.0"
	for _, name := range []string{madeFile, seenFile} {
		c, err := read(dir, name)
		must(t, err)
		recorded.WholeFile(t, filepath.Join(dir, name), c)
	}
	if r := OnHost(dir); len(r.Verifications) != 2 || !r.Verifications[1].Unrestorable || len(r.DamageOf("pg1").Pages) != 1 {
		t.Errorf("the merged record is %+v", r)
	}
}
