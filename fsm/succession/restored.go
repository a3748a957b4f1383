package succession

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// After a clean shutdown the store has the end of the cluster's WAL. Data that ends there has all commits, wherever it came from (S36).

// segmentHeader is the size of the header before a WAL segment's first record.
const segmentHeader = 40

func (s Situation) final() *events.FinalPosition { return cmp.Or(s.View.Status.Final, s.WonUnder) }

// endsAtFinal reports whether WAL that ends at this position has the last leader's final LSN. WAL that goes on beyond that leader's,
// or is on a timeline that the cluster never had, is of another history.
func (s Situation) endsAtFinal(at events.LSN, timeline events.Timeline) bool {
	f := s.final()
	if f == nil || s.Doubted { // a store that is behind may lack a later leader's (S29)
		return false
	}
	if !f.Vouched || f.Open { // that leader has not marked its data as the sync key's, or could not tell where its WAL ends
		return false
	}
	reaches := at >= f.LSN || s.endsSegment(at) && at+segmentHeader >= f.LSN
	clustersTimeline := timeline >= f.Timeline && timeline <= max(f.Timeline, s.View.History.Timeline())
	return reaches && at <= f.End && clustersTimeline
}

func (s Situation) endsSegment(at events.LSN) bool {
	size := events.LSN(s.Postgres.Data.SegmentBytes)
	return size != 0 && at%size == 0
}

// restoredWhole reports whether the local standby has replayed exactly the cluster's WAL. A backup that was started as a primary
// has written WAL of its own on the same timeline. So a primary's data must end where an archive does, or with the leader's
// own shutdown checkpoint.
func (s Situation) restoredWhole() bool {
	p := s.Postgres
	replayedAll := p.Ready && p.InRecovery && !p.Replaying
	if !replayedAll || !s.endsAtFinal(s.Position, p.Timeline) {
		return false
	}
	if !s.RanAsPrimary || s.endsSegment(s.Position) {
		return true
	}
	f := s.final()
	// A backup that was started and shut down by itself may end at the same position by chance. Its checkpoint has another time.
	otherTime := p.Data.ShutdownAt != 0 && f.ShutdownAt != 0 && p.Data.ShutdownAt != f.ShutdownAt
	otherShutdown := p.Data.CheckpointLSN >= f.LSN && otherTime
	return s.Position == f.End && !otherShutdown
}
