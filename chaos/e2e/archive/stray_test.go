package archive

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

// A standby that is promoted by hand may archive its history file before it is fenced.
func TestAStrayTimelineInTheArchiveKeepsNoStandbyFromStarting(t *testing.T) {
	a := archived(t, plainCopy, true, sandbox.Options{})
	a.start()
	fork := a.SQL(a.Leader, "SELECT pg_current_wal_lsn()")
	a.write(2)
	a.SQL(a.Leader, "CHECKPOINT")
	a.write(1)
	a.haveAll(a.Nodes()...)
	a.Must(os.WriteFile(a.dir+"/wal/00000002.history", []byte("1\t"+fork+"\tno recovery target specified\n"), 0o600))

	for _, n := range a.Standbys() {
		a.mustRegent("restart", "demo", n.Name(), "--force")
		a.Answers(n, "SHOW recovery_target_timeline", "1")
		if !logged(n, "00000002.history") {
			t.Errorf("%s does not name the file", n.Name())
		}
	}
	a.Whole()

	// One pinned standby is promoted, and the other follows it.
	other := a.Standbys()[1]
	a.switchover(a.Standbys()[0])
	a.Whole()
	a.write(1)
	a.haveAll(a.Nodes()...)
	a.Answers(other, "SHOW recovery_target_timeline", "latest")
	a.Answers(a.Leader, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)", "00000003")
}
