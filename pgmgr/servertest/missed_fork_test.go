package servertest

import (
	"errors"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// After a crash, a standby that finds a later timeline's history replays its own WAL beyond that timeline's fork. The later
// timeline's segment then arrives, so the files look as if it had switched.
func TestAStandbyThatHasReplayedBeyondAForkIsRewound(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.insert(1)
	next, ahead := replicaOf(t, "next", a), replicaOf(t, "ahead", a)
	next.awaitReplayed(a)
	next.detach()
	a.insert(10)
	ahead.awaitReplayed(a)
	ahead.kill()
	a.kill()
	next.promote()
	next.insert(1000)
	segment := next.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")
	next.checkpointed()
	arrives := func(name string) {
		ahead.must("deliver "+name, disk.CopyFile(next.Config().WALPath(name), ahead.Config().WALPath(name)))
	}
	arrives(pgdata.HistoryFile(2))
	ahead.startsAlone()
	ahead.eventually("has replayed its own WAL", func() error {
		if ahead.sql("SELECT count(*) FROM t") != "11" {
			return errors.New("rows are missing")
		}
		return nil
	})
	arrives(segment)
	ahead.wantVerdict(next, events.VerdictRewind)
	ahead.stop()
	ahead.must("rewind", ahead.Rewind(ahead.ctx(), next.upstream()))
	ahead.startReplica(next).awaitReplayed(next)
	ahead.must("count", wants(ahead.sql("SELECT count(*) FROM t"), "1001"))
}
