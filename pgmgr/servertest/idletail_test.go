package servertest

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestWhoLacksOnlyTheLastCheckpointsLacksNothing(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	for _, late := range []int{0, 1} {
		a.insert(10)
		var has events.LSN
		written, err := events.ParseLSN(a.sql("SELECT pg_current_wal_lsn()"))
		a.must("read the position", err)
		b.eventually("has every row", func() error {
			if has = pgmgr.FlushedLSN(b.observe()); has < written {
				return pgmgr.ErrNoRecord
			}
			return nil
		})
		b.stop()
		if late > 0 {
			a.insert(late)
		}
		a.sql("CHECKPOINT")
		a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopFast, Checkpoint: true}))
		end, rest, err := a.ShutdownLSN(a.ctx())
		a.must("find the end", err)
		if lacks := rest > has; lacks != (late > 0) || rest >= end {
			t.Errorf("%d rows were written after the standby ended at %s: it lacks some, %v; "+
				"the WAL ends at %s, and holds nothing of clients' from %s on",
				late, has, lacks, end, rest)
		}
		a.startPrimary()
		b.startReplica(a)
	}
}

func TestTheWALOfACrashedPrimaryHasAnEnd(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	_, _, err := b.CrashedLSN(b.ctx())
	b.wantClass("end of a standby's", err, pgmgr.ErrRefused)
	a.insert(10)
	written, err := events.ParseLSN(a.sql("SELECT pg_current_wal_lsn()"))
	a.must("read the position", err)
	a.kill()
	end, idle, err := a.CrashedLSN(a.ctx())
	a.must("find the end", err)
	if idle > written || end < written {
		t.Errorf("rows were written up to %s; the WAL ends at %s, and is idle from %s on", written, end, idle)
	}
	a.startPrimary()
	a.insert(1)
	a.kill()
	if _, idle, err = a.CrashedLSN(a.ctx()); err != nil || idle <= written {
		t.Errorf("a row was written behind %s, and the WAL is idle from %s on (%v)", written, idle, err)
	}
	// Its recovery may finish while it is being stopped. It then shuts down cleanly.
	a.startPrimary().stop()
	ordered, _, err := a.ShutdownLSN(a.ctx())
	a.must("find the end", err)
	if end, _, err = a.CrashedLSN(a.ctx()); err != nil || end != ordered {
		t.Errorf("the WAL ends at %s, after an orderly stop at %s (%v)", end, ordered, err)
	}
}

// A leader that is stopped right after its promotion has written nothing that a client could miss.
func TestAPromotionAloneIsNothingToMiss(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(10)
	b.awaitReplayed(a)
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopFast}))
	last, _, err := a.ShutdownLSN(a.ctx())
	a.must("find the end", err)
	b.eventually("has everything", func() error {
		if pgmgr.FlushedLSN(b.observe()) < last {
			return pgmgr.ErrNoRecord
		}
		return nil
	})
	for _, rows := range []int{0, 1} {
		if rows == 0 {
			b.promote()
		} else {
			b.startPrimary()
			b.insert(rows)
		}
		b.must("stop", b.Stop(b.ctx(), pgmgr.StopOptions{Mode: keeper.StopFast}))
		_, idle, err := b.ShutdownLSN(b.ctx())
		b.must("find the end", err)
		if missing := idle > last; missing != (rows > 0) {
			t.Errorf("%d rows were written after the promotion at %s, and nothing of clients' from %s on", rows, last, idle)
		}
	}
}
