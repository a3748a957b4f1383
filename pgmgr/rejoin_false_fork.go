package pgmgr

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Two servers that are promoted at one position, without knowing of each other, write the same history file for different
// timelines. pg_rewind believes those files. It undoes only what came after the fork that they show, reports success, and
// leaves corrupt data. So the WAL before that fork is compared too (S23).

// fork is where the local history and an upstream's part, according to their history files. If one is a prefix of the
// other, it is the end of the shorter one.
type fork struct {
	at events.LSN
	// timeline is the last one that both seem to have.
	timeline     events.Timeline
	ours, theirs pgdata.WALHistory
}

func forkOf(c Config, local localPosition, up upstreamPosition) fork {
	own, known, _ := pgdata.ReadLineage(c.DataDir, local.timeline)
	if !known {
		own = up.Lineage.Before(local.timeline)
	}
	f := fork{theirs: lineageOf(local.control, up)}
	f.ours = pgdata.WALHistory{Timeline: local.timeline, Lineage: Straightened(own), Size: f.theirs.Size}
	ours := append(slices.Clone(own), events.HistoryLine{Timeline: local.timeline, LSN: local.lsn})
	theirs := append(slices.Clone(up.Lineage), events.HistoryLine{Timeline: up.Timeline, LSN: up.LSN})
	for i := 0; i < min(len(ours), len(theirs)) && ours[i].Timeline == theirs[i].Timeline; i++ {
		f.at, f.timeline = min(ours[i].LSN, theirs[i].LSN), ours[i].Timeline
		if ours[i].LSN != theirs[i].LSN {
			break
		}
	}
	return f
}

// falseFork returns why the WAL before the fork is not the same on both sides, and from where on it may differ. why is
// empty if the WAL that is left shows no difference.
func (m *Manager) falseFork(ctx context.Context, c comparison) (why string, from events.LSN, err error) {
	for i, line := range c.up.Lineage.Before(c.fork.timeline) {
		tl, empty := c.up.Timeline, false // the upstream's is empty if it only saw the history file before its promotion
		from = line.LSN
		if i+1 < len(c.up.Lineage) {
			tl, empty = c.up.Lineage[i+1].Timeline, c.fork.theirs.Lineage[i+1].LSN <= from
		}
		if empty || from >= c.fork.at && tl < c.local.timeline {
			continue // nothing of that timeline is part of both histories
		}
		if why, err = m.timelineCollision(ctx, c.local.control, tl, c.up, c.Upstream); why != "" || err != nil {
			return why, from, err
		}
	}
	if differs, err := m.lastPageDiffers(ctx, c); !differs {
		return "", 0, err
	}
	return fmt.Sprintf("the local timeline %d differs from %s's timeline of that number: their WAL before %s is not the same",
		c.fork.timeline, c.Upstream.Name, c.fork.at), from, nil
}

// lastPageDiffers compares the page before the fork. The first record of a timeline is soon recycled, whereas a rewound
// server needs this WAL, from the upstream or from the archive.
func (m *Manager) lastPageDiffers(ctx context.Context, c comparison) (bool, error) {
	f := c.fork
	if f.at == 0 {
		return false, nil
	}
	page := f.at - 1 - (f.at-1)%events.LSN(max(c.local.control.WALBlockSize, 1))
	read := func(path string) []byte {
		wal := make([]byte, f.at-page)
		if len(wal) < 16 || pgdata.ReadAt(path, wal, int64(page%f.ours.Size)) != nil || binary.NativeEndian.Uint64(wal[8:]) != uint64(page) {
			return nil
		}
		return bytes.TrimRight(wal, "\x00") // the control file of a copy can be ahead of its WAL
	}
	ours, name := read(m.Config().WALPath(f.ours.Segment(page))), f.theirs.Segment(page)
	if ours == nil {
		return false, nil
	}
	theirs, there, err := m.upstreamWAL(ctx, c.Upstream, nil, pgdata.ParseTimelineHex(name[:8]), page, len(ours))
	if err == nil && !there && c.Why != "" {
		path, fetched := m.fetchAsStandby(ctx, name)
		if fetched {
			theirs = read(path)
		}
		_ = os.Remove(path) // there may be none
	}
	both := min(len(ours), len(theirs))
	return !bytes.Equal(ours[:both], theirs[:both]), err
}

// mustHaveFork fails if neither the upstream nor the archive has the upstream's WAL at the fork. Nothing then shows that
// the fork is the true one, and the rewound data could not start.
func (m *Manager) mustHaveFork(ctx context.Context, upstream events.Upstream) error {
	c, err := m.compareHistory(ctx, upstream)
	if err != nil {
		return err
	}
	at := c.fork.theirs.Floor(max(c.ForkLSN, c.fork.at))
	name := c.fork.theirs.Segment(at)
	if !m.WALRemoved(ctx, upstream, at, pgdata.ParseTimelineHex(name[:8])) || m.archiveDelivers(ctx, name) {
		return nil
	}
	err = fmt.Errorf("%s has removed %s, which the data would need after pg_rewind", upstream.Name, name)
	if m.mayArrive(ctx, name, upstream) {
		return Unavailable("rewind", fmt.Errorf("%w, and restore_command does not deliver it (fix that, or run `regent reinit`)", err))
	}
	return Refused("rewind", unusable{err})
}
