package archive

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// In strict mode with two members, commits wait until the former primary streams.
func TestABacklogOfMoreThanHalfTheDiskKeepsNoMemberOut(t *testing.T) {
	testset.OnlyAll(t)
	disk, _ := pgtest.SmallDisk(t)
	a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1, Sync: true, Shared: "synchronous_mode_strict: true"})
	for _, n := range a.Nodes() { // only the member that runs initdb uses it
		a.Must(n.AmendConfig("  - data-checksums\n", "  - data-checksums\n  - waldir: "+disk+"/wal\n"))
	}
	a.start()
	former := a.Leader
	a.Must(os.Mkdir(disk+"/spool", 0o700))
	a.Eventually("the spool is on the same disk", func() error {
		return errors.Join(os.RemoveAll(former.DataDir()+".unarchived"), os.Symlink(disk+"/spool", former.DataDir()+".unarchived"))
	})
	a.knowsArchived(former)
	a.close(a.Nodes()...)
	backlog := a.write(14)
	a.switchover(a.Standbys()[0])
	a.Whole()
	a.write(2)
	a.lacksAll(backlog...)
	a.open(former)
	a.gets(backlog...)
	a.settles()
	a.restoresAll()
}

func TestALargeBacklogCostsTheAgentLittle(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 1})
	a.start()
	a.close(a.Leader)
	const files = 10_000
	for i := range files { // empty, and far ahead of the server
		wal, name := a.Leader.DataDir()+"/pg_wal", fmt.Sprintf("00000001%08X%08X", 1+i/4096, i%4096)
		a.Must(errors.Join(os.WriteFile(filepath.Join(wal, name), nil, 0o600), os.WriteFile(wal+"/archive_status/"+name+".ready", nil, 0o600)))
	}
	a.metric(a.Leader, "regent_archive_backlog_files", files)
	pid, _ := a.Leader.AgentPID()
	before := pgproc.StatOf(pid).CPUTime()
	a.Must(sandbox.Pause(a.Ctx, time.Minute))
	used := time.Duration((pgproc.StatOf(pid).CPUTime() - before) * float64(time.Second))
	t.Logf("the agent used %s of CPU in a minute", used)
	if used <= 0 || used > time.Second {
		t.Error("that is not between nothing and a second")
	}
}
