package servertest

import (
	"errors"
	"os"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

func TestWALThatThePrimaryHasRemovedIsMissed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("max_wal_size", "32MB")
	a.param("min_wal_size", "32MB")
	a.startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	a.insert(10)
	a.sql("SELECT pg_switch_wal()")
	a.insert(10)
	b.startReplica(a)
	b.awaitStreaming(a)
	if d := b.wantVerdict(a, events.VerdictFollow); d.Gone {
		t.Errorf("WAL counts as gone while it streams: %+v", d)
	}
	b.stop()
	a.outgrowWALKeepSize()
	b.startReplica(a)
	b.eventually("misses the WAL", func() error {
		if d := b.wantVerdict(a, events.VerdictFollow); !d.Gone {
			return errors.New("it counts as there")
		}
		return nil
	})
}

// outgrowWALKeepSize makes the server remove its present WAL. It keeps 128MB at least.
func (n *node) outgrowWALKeepSize() {
	for range 2 {
		n.sql(`DO $$ BEGIN FOR i IN 1..96 * 1024 * 1024 / pg_size_bytes(current_setting('wal_segment_size')) LOOP
			PERFORM pg_create_restore_point('p'), pg_switch_wal(); END LOOP; END $$`)
		n.sql("CHECKPOINT")
	}
}

func TestASlotThatWasGivenUpIsSeen(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("max_slot_wal_keep_size", "16MB")
	a.param("max_wal_size", "32MB")
	a.param("min_wal_size", "32MB")
	a.startPrimary()
	a.sql("SELECT pg_create_physical_replication_slot('b', true)")
	if s := a.observe().Slots; len(s) != 1 || s[0].Lost {
		t.Fatalf("slots %+v, want one that is good", s)
	}
	a.outgrowWALKeepSize()
	if s := a.observe().Slots; len(s) != 1 || !s[0].Lost {
		t.Errorf("slots %+v, want one that is lost", s)
	}
}

func TestWALThatIsNotSentProvesNoDivergence(t *testing.T) {
	t.Parallel()
	a, b := newNode(t, "a"), newNode(t, "b") // b is an old copy of a
	a.startPrimary()
	control, err := b.Control(b.ctx())
	b.must("read the control file", err)
	a.insert(10)
	a.sql("SELECT pg_switch_wal()")
	a.insert(10)
	segment := a.Config().WALPath(control.WALFile(control.CheckpointTL, control.CheckpointLSN))
	a.must("make the segment unreadable", os.Truncate(segment, 0))
	_, err = b.Judge(b.ctx(), a.upstream())
	b.wantClass("compare with WAL that is not sent", err, pgmgr.ErrUnavailable)
	a.must("remove the segment", os.Remove(segment))
	b.wantVerdict(a, events.VerdictRewind)
}
