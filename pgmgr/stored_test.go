package pgmgr

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/internal/lab/recorded"
)

func TestTheFilesOf567c756OpenWhole(t *testing.T) {
	dir := recorded.Member(t)
	c := Config{Name: recorded.Name, DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run")}
	if id, err := c.readIdentity(); id != "6SQL3IH4UKP7SZDY" || err != nil {
		t.Errorf("the data's identity is %q: %v", id, err)
	}
	var l ledger
	stored, err := os.ReadFile(c.spool(spoolLedger))
	if err != nil || c.readSpooled(spoolLedger, &l) != nil || l.Cluster != recorded.System+c.Stamp() {
		t.Fatalf("the record of the archive is %+v: %v", l, err)
	}
	recorded.Whole(t, stored, l)
	queued, err := c.queued()
	if want := []string{"00000001000000000000001B", "00000001000000000000001C"}; err != nil || !slices.Equal(queued, want) {
		t.Fatalf("queued for the archive: %v, %v", queued, err)
	}
	if _, err := os.Stat(c.queuedPath(queued[0])); err != nil || c.spooledFor(recorded.System) != nil {
		t.Errorf("the queued WAL would not be archived: %v, %v", err, c.spooledFor(recorded.System))
	}
}
