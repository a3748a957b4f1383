package archive

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// All members archive into one directory, with a command that refuses a second copy of a file. That must not block any
// archiver.
func TestWithArchiveModeAlwaysNoMemberIsBlockedByAnothersCopy(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1})
	for _, n := range a.Nodes() {
		a.Must(n.AmendConfig("archive_mode: 'on'", "archive_mode: always"))
	}
	a.start()
	standby := a.Standbys()[0]
	a.close(standby)
	last := a.write(3)[2]
	a.Eventually("the standby is past the primary's copies", func() error {
		return holds(logged(standby, "marked as archived file="+last), "it is not")
	})
	a.settles()

	a.close(a.Nodes()...)
	backlog := a.write(5)
	a.switchover(standby)
	a.Whole()
	a.settles()
	a.gets(backlog...)
	a.restoresAll()
}
