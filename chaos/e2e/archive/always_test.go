package archive

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// All members archive into one directory, with a command that refuses a second copy of a file. That must not block any
// archiver.
func TestWithArchiveModeAlwaysNoMemberIsBlockedByAnothersCopy(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1})
	for _, n := range a.Nodes() {
		a.must(n.AmendConfig("archive_mode: 'on'", "archive_mode: always"))
	}
	a.start()
	standby := a.standbys()[0]
	a.close(standby)
	last := a.write(3)[2]
	a.await("the standby is past the primary's copies", func() error {
		return holds(logged(standby, "marked as archived file="+last), "it is not")
	})
	a.settles()

	a.close(a.Nodes()...)
	backlog := a.write(5)
	a.switchover(standby)
	a.whole()
	a.settles()
	a.gets(backlog...)
	a.restoresAll()
}

// The agent cannot tell from this command's text that it refuses duplicates.
func TestWithArchiveModeAlwaysAScriptMayRefuseDuplicates(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1})
	script := "#!/bin/sh\n[ ! -e $2 ] || exec test ! -e " + a.dir + "/refuses\ncp $1 $2.$MEMBER && mv $2.$MEMBER $2\n"
	a.must(os.WriteFile(a.dir+"/copy", []byte(script), 0o700))
	for _, n := range a.Nodes() {
		a.must(n.AmendConfig("archive_mode: 'on'", "archive_mode: always"))
		a.must(n.AmendConfig("test ! -f "+a.dir+"/wal/%f && cp ", a.dir+"/copy "))
	}
	a.start()
	a.settles()
	a.touch("refuses")
	for _, behind := range []*sandbox.Node{a.standbys()[0], a.primary} {
		a.close(behind)
		files := a.write(3)
		a.gets(files...)
		a.open(behind)
		a.await("it is past the other's copies", func() error {
			return holds(logged(behind, "marked as archived file="+files[2]), "it is not")
		})
		for _, n := range a.Nodes() {
			a.metric(n, "regent_archive_backlog_files", 0)
		}
	}
	a.restoresAll()
}
