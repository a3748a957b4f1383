package archive

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/lab/sandbox"
)

// A standby that is promoted by hand may archive its history file before it is fenced.
func TestAStrayTimelineInTheArchiveKeepsNoStandbyFromStarting(t *testing.T) {
	a := archived(t, plainCopy, true, sandbox.Options{})
	a.start()
	fork := a.sql(a.primary, "SELECT pg_current_wal_lsn()")
	a.write(2)
	a.sql(a.primary, "CHECKPOINT")
	a.write(1)
	a.haveAll(a.Nodes()...)
	a.must(os.WriteFile(a.dir+"/wal/00000002.history", []byte("1\t"+fork+"\tno recovery target specified\n"), 0o600))

	for _, n := range a.standbys() {
		a.mustRegent("restart", "demo", n.Name(), "--force")
		a.answers(n, "SHOW recovery_target_timeline", "1")
		if !logged(n, "00000002.history") {
			t.Errorf("%s does not name the file", n.Name())
		}
	}
	a.whole()

	// One pinned standby is promoted, and the other follows it.
	other := a.standbys()[1]
	a.switchover(a.standbys()[0])
	a.whole()
	a.write(1)
	a.haveAll(a.Nodes()...)
	a.answers(other, "SHOW recovery_target_timeline", "latest")
	a.answers(a.primary, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)", "00000003")
}
