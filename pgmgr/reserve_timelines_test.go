package pgmgr

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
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

// A standby keeps streaming if it is started with the reservations of a promotion that did not happen.
func TestAReservationThatWasInVainHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(10)
	b.awaitReplayed(a)
	b.must("reserve", b.ReserveTimelines([]events.HistoryLine{{Timeline: 1, LSN: 0x1000028, Reason: "a name\nof two lines"}}))
	path := filepath.Join(b.config().DataDir, "pg_wal", "00000002.history")
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	b.stop()
	b.startReplica(a).awaitStreaming(a)
	if _, err := os.Stat(path); err == nil {
		t.Error("the reservation is still there")
	}
}
