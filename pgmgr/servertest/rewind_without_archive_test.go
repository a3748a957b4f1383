package servertest

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestDivergedDataIsKeptWhileTheArchiveDeliversNothing(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for name, loseWAL := range map[string]func(old, now *node){
		"the new primary lacks WAL": func(_, now *node) {
			for range 12 { // more than wal_keep_size
				now.insert(1)
				now.sql("SELECT pg_switch_wal()")
			}
			now.sql("CHECKPOINT")
		},
		"the former primary lacks WAL": func(old, _ *node) {
			old.must("recover", old.RecoverAlone(old.ctx()))
			control, err := old.Control(old.ctx())
			old.must("read the control file", err)
			segments, err := pgmgr.WALFrom(old.Config(), control, 0)
			old.must("list the WAL", err)
			for _, segment := range segments {
				if segment < control.WALFile(control.CheckpointTL, control.RedoLSN) {
					old.must("remove WAL", os.Remove(old.Config().WALPath(segment)))
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newNode(t, "a").startPrimary()
			b := replicaOf(t, "b", a)
			diverge(t, a, b)
			a.sql("SELECT pg_switch_wal()")
			a.insert(1)
			a.kill()
			b.promote()
			loseWAL(a, b.checkpointed())
			archive := pgtest.EmptyDataDir(t)
			a.restoresBy("cp " + archive + "/%f %p")
			a.with(func(c *pgmgr.Config) { c.StallTimeout = 2 * time.Second })
			for began, late := time.Now(), false; !late; {
				late = time.Since(began) > 3*a.Config().StallTimeout
				a.wantClass("rewind while the archive is down", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnavailable)
			}
			b.archivesOnlyNewWAL(archive)
			a.eventually("the data is blamed", func() error {
				if err := a.Rewind(a.ctx(), b.upstream()); !errors.Is(err, pgmgr.ErrUnusable) {
					return errors.Join(err, errors.New("not yet"))
				}
				return nil
			})
			a.with(func(c *pgmgr.Config) { c.StallTimeout = 0 })
			a.must("replace", a.replacing(events.ReplaceDiverged)(b.upstream()))
			a.rejoin(b)
		})
	}
}

// archivesOnlyNewWAL makes an archive show that it works, and that it lacks the earlier segments.
func (n *node) archivesOnlyNewWAL(archive string) {
	n.t.Helper()
	n.insert(1)
	name := n.sql("SELECT pg_walfile_name(pg_switch_wal())")
	n.must("archive", disk.CopyFile(n.Config().WALPath(name), archive+"/"+name))
	n.insert(1)
}
