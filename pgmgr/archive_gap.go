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
func (s *archiveSurvey) checkGap(ctx context.Context) error {
	var g archiveGap
	if err := readSpooled(s.cfg, spoolGap, &g); err != nil || g.To == 0 {
		return err
	}
	known := s.history.Within(s.ledger.Known)
	if known.From <= g.From && g.To <= known.To {
		g.From = g.To
	}
	if w := &s.archive.watch; time.Now().After(w.gapAt) && s.pushing.TryLock() {
		ctx, cancel := context.WithTimeout(ctx, evidenceWithin)
		defer cancel()
		for ; g.From < g.To; g.From += s.history.Size {
			path, there := s.FetchArchived(ctx, s.cfg, s.history.Segment(g.From))
			_ = os.Remove(path)
			if !there {
				break
			}
		}
		s.pushing.Unlock()
		w.gapAt = time.Now().Add(gapEvery)
	}
	if g.From >= g.To {
		s.Log.Info("the archive now has the WAL that this member could not supply")
		return os.Remove(SpoolPath(s.cfg, spoolGap))
	}
	segments := s.history.Segment(g.From) + " to " + s.history.Segment(g.To-s.history.Size)
	if g.Segments == "" {
		s.Log.Error("the archive may have a gap: these segments are not known to be archived, and this member doesn't have them; "+
			"bring the former primary back, or take a new base backup", "segments", segments)
	}
	g.Segments = segments
	return writeSpooled(s.cfg, spoolGap, g)
}

// recordLoss takes an overwritten segment out of the queue, and adds it to the gap. Another member may still have it.
func (m *Manager) recordLoss(cfg Config, path string) error {
	m.archive.mu.Lock()
	defer m.archive.mu.Unlock()
	var g archiveGap
	header, err := segmentHeader(path)
	if err = errors.Join(err, readSpooled(cfg, spoolGap, &g)); err != nil {
		return err
	}
	from, _ := header.SegmentStart(filepath.Base(path)) // only segments are recycled
	if g.To == 0 {
		g.From = from
	}
	g.From, g.To = min(g.From, from), max(g.To, from+events.LSN(header.WALSegmentSize))
	if err := writeSpooled(cfg, spoolGap, g); err != nil {
		return err
	}
	return dequeue(cfg, filepath.Base(path))
}
