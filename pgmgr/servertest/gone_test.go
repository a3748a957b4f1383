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
	for range 12 { // more than wal_keep_size, which is 128MB at least
		a.insert(10)
		a.sql("SELECT pg_switch_wal()")
		a.sql("CHECKPOINT")
	}
	b.startReplica(a)
	b.eventually("misses the WAL", func() error {
		if d := b.wantVerdict(a, events.VerdictFollow); !d.Gone {
			return errors.New("it counts as there")
		}
		return nil
	})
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
	for range 12 {
		a.insert(10)
		a.sql("SELECT pg_switch_wal()")
	}
	a.sql("CHECKPOINT")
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
