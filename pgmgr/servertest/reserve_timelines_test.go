package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Two members branch off the same timeline, one after the other. The second one takes another number, so that the first
// one is rewound and comes back, and a third one follows without being copied.
func TestTwoPromotionsFromOneTimelineDiffer(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	a.insert(10)
	b.awaitReplayed(a)
	c.awaitReplayed(a)
	a.kill()
	tl, err := b.Promote(b.ctx(), *longGrant(), nil)
	b.must("promote", err)
	b.insert(10)
	history, err := b.TimelineHistory(tl)
	b.must("read the history", err)
	b.stop()

	c.must("reserve", c.ReserveTimelines(history))
	again, err := c.Promote(c.ctx(), *longGrant(), nil)
	c.must("promote", err)
	if again != tl+1 {
		t.Fatalf("timeline %d, want %d", again, tl+1)
	}
	c.insert(10)
	c.sql("CHECKPOINT") // what pg_rewind reads of the new timeline
	b.must("rewind", b.Rewind(b.ctx(), c.upstream()))
	b.startReplica(c).awaitStreaming(c)
	b.awaitReplayed(c)
	a.must("rewind", a.Rewind(a.ctx(), c.upstream()))
	a.startReplica(c).awaitStreaming(c)
}

// If recovery sees the reservation before the promotion, the new history has the reserved timeline as an ancestor without
// any WAL. pg_rewind then finds the true fork, so nobody who was on that timeline needs a new copy.
func TestAnEmptyTimelineInTheUpstreamsHistoryCostsNoCopy(t *testing.T) {
	t.Parallel()
	for name, missed := range map[string]int{"at the fork": 0, "a row behind": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newNode(t, "a").startPrimary()
			b, c, d := replicaOf(t, "b", a), replicaOf(t, "c", a), replicaOf(t, "d", a)
			a.insert(10)
			c.awaitReplayed(a)
			if missed > 0 {
				c.detach()
				c.eventually("stops streaming", func() error {
					if c.sql("SELECT count(*) FROM pg_stat_wal_receiver") != "0" {
						return errors.New("not yet")
					}
					return nil
				})
				a.insert(missed)
			}
			d.stop()
			a.stop()
			tl := b.promote()
			d.rejoin(b)
			history, err := b.TimelineHistory(tl)
			b.must("read the history", err)
			d.stop()
			b.stop()

			c.must("reserve", c.ReserveTimelines(history))
			c.awaitTarget(tl)
			c.promote()
			c.insert(20)
			c.checkpointed()
			const rows = "SELECT count(*) FROM t"
			for _, n := range []*node{b, d} {
				n.wantVerdict(c, events.VerdictRewind)
				n.must("rewind", n.Rewind(n.ctx(), c.upstream()))
				n.rejoin(c)
				n.awaitReplayed(c)
				if got, want := n.sql(rows), c.sql(rows); got != want {
					t.Errorf("%s has %s rows, and c %s", n.name, got, want)
				}
			}
		})
	}
}

// A standby keeps streaming if it is started with the reservations of a promotion that did not happen.
func TestAReservationThatWasInVainHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(10)
	b.awaitReplayed(a)
	b.must("reserve", b.ReserveTimelines([]events.HistoryLine{{Timeline: 1, LSN: 0x1000028, Reason: "a name\nof two lines"}}))
	path := filepath.Join(b.Config().DataDir, "pg_wal", "00000002.history")
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	b.stop()
	b.startReplica(a).awaitStreaming(a)
	if _, err := os.Stat(path); err == nil {
		t.Error("the reservation is still there")
	}
}

// The standby's control file is still on the first timeline, and PostgreSQL searches from there up to the first missing number.
func TestACrashedStandbyFindsItsWALBeyondASkippedTimeline(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	c := replicaOf(t, "c", a)
	a.stop()
	b.must("reserve", b.ReserveUpTo(1, 2))
	b.promote()
	c.stop()
	c.startReplica(b).awaitStreaming(b)
	b.sql("CREATE TABLE confirmed ()")
	c.awaitReplayed(b)
	c.must("crash", c.Stop(c.ctx(), pgmgr.StopOptions{Mode: keeper.StopImmediate}))
	c.must("start", c.Start(c.ctx(), pgmgr.StartOptions{Standby: true}))
	if tl := c.promote(); tl != 4 || c.sql("SELECT to_regclass('confirmed')") != "confirmed" {
		t.Errorf("promoted to timeline %d, want 4 and the table of timeline 3", tl)
	}
}
