package servertest

import (
	"os"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestAStrayHistoryFileCostsACrashedStandbyNothing(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	for _, usePgRewind := range []bool{true, false} {
		b.with(func(c *pgmgr.Config) { c.UsePgRewind = usePgRewind })
		b.kill()
		a.insert(10)
		b.must("write a history file", os.WriteFile(b.Config().WALPath("00000002.history"), []byte("1\t0/1000000\ta restored backup\n"), 0o600))
		if d := b.wantVerdict(a, events.VerdictRewind); !d.Unreplayed {
			t.Errorf("%+v allows a new copy", d)
		}
		b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
		b.wantVerdict(a, events.VerdictFollow)
		b.rejoin(a)
	}
}

func TestWALOfAnAbandonedTimelineThatChangedNoPageIsOnlyReported(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	c.sql("ALTER SYSTEM SET bgwriter_lru_maxpages = 0")
	c.stop()
	b.awaitReplayed(a)
	b.promote()
	c.rejoin(b)
	c.awaitReplayed(b)
	c.kill()
	a.insert(10)
	c.must("rewind", c.Rewind(c.ctx(), a.upstream()))
	if lost := c.observe().Data.GivenUp; lost == nil || lost.Timeline != 2 || lost.Commits.Count == 0 {
		t.Errorf("reported as lost: %+v", lost)
	}
	c.rejoin(a)
}

func TestAPrimaryWithoutItsHistoryFileIsFollowedButCondemnsNoData(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.stop()
	b.promote()
	b.checkpointed()
	c := replicaOf(t, "c", b)
	c.stop()
	b.must("remove the history file", os.Remove(b.Config().WALPath("00000002.history")))
	c.wantVerdict(b, events.VerdictFollow)
	c.rejoin(b)
	c.promote()
	c.stop()
	for _, other := range []*node{a, c} {
		_, err := other.Judge(other.ctx(), b.upstream())
		other.wantClass("compare from another timeline", err, pgmgr.ErrUnavailable)
	}
}
