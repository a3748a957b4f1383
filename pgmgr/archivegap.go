package pgmgr

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/events"
)

// checkGap shrinks the recorded archive gap by what has been archived since, by a former primary that came back or by
// an operator.
func (s *survey) checkGap(ctx context.Context) error {
	var g gap
	if err := s.cfg.readSpooled(spoolGap, &g); err != nil || g.To == 0 {
		return err
	}
	known := s.history.within(s.ledger.Known)
	if known.From <= g.From && g.To <= known.To {
		g.From = g.To
	}
	if w := &s.archive.watch; time.Now().After(w.gapAt) && s.pushing.TryLock() {
		ctx, cancel := context.WithTimeout(ctx, evidenceWithin)
		defer cancel()
		for ; g.From < g.To; g.From += s.history.size {
			path, there := s.fetchArchived(ctx, s.cfg, s.history.segment(g.From))
			if _ = os.Remove(path); !there {
				break
			}
		}
		s.pushing.Unlock()
		w.gapAt = time.Now().Add(gapEvery)
	}
	if g.From >= g.To {
		s.log.Info("the archive now has the WAL that this member could not supply")
		return os.Remove(s.cfg.spool(spoolGap))
	}
	segments := s.history.segment(g.From) + " to " + s.history.segment(g.To-s.history.size)
	if g.Segments == "" {
		s.log.Error("the archive may have a gap: these segments are not known to be archived, and this member doesn't have them; "+
			"bring the former primary back, or take a new base backup", "segments", segments)
	}
	g.Segments = segments
	return s.cfg.writeSpooled(spoolGap, g)
}

// recordLoss takes an overwritten segment out of the queue, and adds it to the gap. Another member may still have it.
func (m *Manager) recordLoss(cfg Config, path string) error {
	m.archive.mu.Lock()
	defer m.archive.mu.Unlock()
	var g gap
	header, err := segmentHeader(path)
	if err = errors.Join(err, cfg.readSpooled(spoolGap, &g)); err != nil {
		return err
	}
	from, _ := header.SegmentStart(filepath.Base(path)) // only segments are recycled
	if g.To == 0 {
		g.From = from
	}
	g.From, g.To = min(g.From, from), max(g.To, from+events.LSN(header.WALSegmentSize))
	if err := cfg.writeSpooled(spoolGap, g); err != nil {
		return err
	}
	return cfg.dequeue(filepath.Base(path))
}
