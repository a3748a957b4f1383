package lost

import (
	"context"
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/pgregent/regent/events"
)

// Commits are the transactions that end after the fork.
type Commits struct {
	counted events.LostCommits
	oldest  uint32
	// list has the first maxListed of their ids, of which there are ids.
	list []commit
	ids  int
	// byID has all transactions that wrote after the fork.
	byID map[uint32]*[idsPerPage]transaction
	// prepared are those that were prepared after the fork, and neither committed nor rolled back.
	prepared map[uint32]bool
	// small are the parts of the WAL with the first rows of each transaction. The rest has only the rows of bulk jobs.
	small []stretch
	// unread says why there may be more.
	unread error
}

const idsPerPage, maxListed, firstRows = 256, 2_000_000, 512

// stretch is the records that begin at or after from, and before to.
type stretch struct{ from, to events.LSN }

// commit is that of a transaction, or of one of its subtransactions.
type commit struct {
	xid, top uint32
	micros   int64
}

type transaction struct {
	rows uint16 // or more
	// bulk is 0 unless it has committed, and grows with the logarithm of the rows that were committed together.
	bulk uint8
}

// Commits reads the commits after the fork. It fails unless it has seen all of them, and then returns those that it has seen.
func (w WAL) Commits(ctx context.Context) (Commits, error) {
	c := noCommits()
	at := min(w.Fork, w.Last) // pg_waldump needs a record to start at, and one that Last doesn't know may follow
	err := w.Scan(ctx, at, func(r *Record) error {
		if at = r.lsn; at >= w.Fork {
			c.add(r)
		}
		return nil
	}, "--rmgr=Transaction")
	if err != nil {
		c.unread = fmt.Errorf("the commits after %s were not read: %w", at, err)
	}
	c.counted.Known = err == nil
	return c, c.unread
}

func noCommits() Commits {
	return Commits{byID: map[uint32]*[idsPerPage]transaction{}, prepared: map[uint32]bool{}}
}

func (c *Commits) of(xid uint32) *transaction {
	page := c.byID[xid/idsPerPage]
	if page == nil {
		page = new([idsPerPage]transaction)
		c.byID[xid/idsPerPage] = page
	}
	return &page[xid%idsPerPage]
}

func (c *Commits) add(r *Record) {
	switch r.effect {
	case writesRows:
		t := c.of(r.xid)
		if t.rows < firstRows {
			c.noteSmall(r.lsn)
		}
		t.rows = uint16(min(int(t.rows)+r.rows, math.MaxUint16))
	case prepares:
		c.prepared[r.xid] = true
	case abortsPrepared:
		delete(c.prepared, r.xid)
	case commits:
		delete(c.prepared, r.xid)
		c.commit(r)
	}
	c.counted.Prepared = len(c.prepared)
}

func (c *Commits) noteSmall(at events.LSN) {
	const worthSkipping = 64 << 10
	if n := len(c.small); n > 0 && at < c.small[n-1].to+worthSkipping {
		c.small[n-1].to = at + 1
	} else {
		c.small = append(c.small, stretch{at, at + 1})
	}
}

// smallFirst divides the WAL after the fork, so that the rows of bulk jobs come last.
func (c *Commits) smallFirst(fork events.LSN) []stretch {
	all, from := slices.Clone(c.small), fork
	for _, s := range c.small {
		all, from = append(all, stretch{from, s.from}), s.to
	}
	return append(all, stretch{from, math.MaxUint64})
}

func (c *Commits) commit(r *Record) {
	at, n := r.micros/1e6, &c.counted
	if n.Count++; n.Count == 1 {
		n.First, c.oldest = at, r.xid
	}
	n.First, n.Last = min(n.First, at), max(n.Last, at)
	if precedes(r.xid, c.oldest) {
		c.oldest = r.xid
	}
	xids, rows := append([]uint32{r.xid}, r.subxacts...), uint(0)
	for _, xid := range xids {
		rows += uint(c.of(xid).rows)
	}
	for _, xid := range xids {
		c.of(xid).bulk = uint8(1 + (bits.Len(rows)+2)/3) // with no rows, it may have written any number before the fork
		if c.ids++; c.ids <= maxListed {
			c.list = append(c.list, commit{xid, r.xid, r.micros})
		}
	}
}

// Found returns how many were seen.
func (c Commits) Found() int { return c.counted.Count }

// Counted returns their number and times, if all were seen.
func (c Commits) Counted() events.LostCommits {
	if !c.counted.Known {
		return events.LostCommits{}
	}
	return c.counted
}

// precedes compares transaction ids, which wrap around.
func precedes(a, b uint32) bool { return int32(a-b) < 0 }
