package lost

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Commits are the transactions that end after the fork.
type Commits struct {
	list []commit
	// prepared are those that were prepared after the fork, and neither committed nor rolled back.
	prepared map[uint32]bool
}

type commit struct {
	xid      uint32
	subxacts []uint32
	micros   int64
}

// Commits reads the commits after the fork. It fails unless it has seen all of them.
func (w WAL) Commits(ctx context.Context) (Commits, error) {
	c := Commits{prepared: map[uint32]bool{}}
	from := min(w.Fork, w.Last) // pg_waldump needs a record to start at, and one that Last doesn't know may follow
	err := w.scan(ctx, from, func(r record) error {
		if r.lsn < w.Fork {
			return nil
		}
		return c.add(r)
	}, "--rmgr=Transaction")
	if err != nil {
		return Commits{}, fmt.Errorf("count the lost commits: %w", err)
	}
	return c, nil
}

// add reads descriptions like
//
//	COMMIT 2027-01-02 10:02:11.123456 UTC; subxacts: 736 737; inval msgs: …
//	COMMIT_PREPARED 735: 2027-01-02 10:02:11.123456 UTC
func (c *Commits) add(r record) error {
	if r.verb == "COMMIT_PREPARED" || r.verb == "ABORT_PREPARED" {
		xid, detail, _ := strings.Cut(r.detail, ": ")
		var ok bool
		if r.xid, ok = number(xid); !ok {
			return errFormat
		}
		r.detail = detail
		delete(c.prepared, r.xid)
	}
	switch r.verb {
	case "PREPARE":
		c.prepared[r.xid] = true
	case "COMMIT", "COMMIT_PREPARED":
		at, err := time.Parse(time.DateTime, between(r.detail, "", " UTC"))
		if err != nil {
			return errFormat
		}
		one := commit{xid: r.xid, micros: at.UnixMicro()}
		for word := range strings.FieldsSeq(between(r.detail, "; subxacts:", ";")) {
			xid, ok := number(word)
			if !ok {
				return errFormat
			}
			one.subxacts = append(one.subxacts, xid)
		}
		c.list = append(c.list, one)
	}
	return nil
}

// Counted returns their number and times.
func (c Commits) Counted() events.LostCommits {
	out := events.LostCommits{Known: true, Count: len(c.list), Prepared: len(c.prepared)}
	for i, one := range c.list {
		at := one.micros / 1e6
		if i == 0 {
			out.First = at
		}
		out.First, out.Last = min(out.First, at), max(out.Last, at)
	}
	return out
}

// xids returns the ids under which they wrote, and the oldest of those.
func (c Commits) xids() (all map[uint32]bool, oldest uint32) {
	all = make(map[uint32]bool, len(c.list))
	for i, one := range c.list {
		if all[one.xid] = true; i == 0 || precedes(one.xid, oldest) {
			oldest = one.xid
		}
		for _, xid := range one.subxacts {
			all[xid] = true
		}
	}
	return all, oldest
}

// precedes compares transaction ids, which wrap around.
func precedes(a, b uint32) bool { return int32(a-b) < 0 }
