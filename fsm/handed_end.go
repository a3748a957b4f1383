package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A leader that hands over publishes no final LSN. If its successor is shut down before it has left recovery, as when all agents
// are stopped at once, the cluster's WAL still ends there. The successor then publishes it, so that restored data may lead (S36).

// longestCheckpoint is the most that a checkpoint's record takes, with a page header in it. A commit doesn't fit in beside it.
const longestCheckpoint = 120 + 24

// noteHandedEnd records where the previous leader's WAL ends, if the new view shows a hand-over to this member. A hand-over is
// recognized by the status key and the leader key having been written in one transaction.
func (s *State) noteHandedEnd(next events.ClusterView) {
	if next.Leader.Name != s.Self {
		s.Store.Handed = 0
		return
	}
	from := s.leaderMember()
	if !s.otherLeads() || next.Status.Version != next.Leader.Version || !quorum.Same(next.Sync.Leader, from.Name) {
		return
	}
	end := next.Status.Optime
	// If the previous leader ran on older data, its WAL ends before the cluster's. That end would make any standby seem complete
	// (S36).
	ownData := from.DataID != "" && from.DataID == quorum.DataOf(next.Sync.Data, from.Name).ID
	short := slices.ContainsFunc(slices.Concat(next.Sync.Data, s.view().Status.SyncData), func(d events.SyncData) bool { return end < d.LSN })
	if ownData && !short && !s.storeOutdated() {
		s.Store.Handed = end
	}
}

// expireHandedEnd forgets that position once this server may have been a primary. Outside the phases below it may have been one
// between two observations.
func (s *State) expireHandedEnd() {
	stillStandby := s.Phase == Following || s.Phase == Promoting || s.Phase == Stopping
	if s.primaryUp() || !stillStandby {
		s.Store.Handed = 0
	}
}

// handedFinal returns the predecessor's final LSN if the stopped standby's data ends with that one's shutdown checkpoint, or nil.
// It names no holders, so that it makes nobody wait.
func (s *State) handedFinal() *events.FinalPosition {
	end, data := s.Store.Handed, s.pg().Data
	reached, timeline := data.End()
	// If this server has WAL after that checkpoint, a restored copy without it would be taken for complete.
	lastRecordIsCheckpoint := data.CheckpointLSN < end && end-data.CheckpointLSN <= longestCheckpoint
	endsThere := data.ShutdownAt != 0 && lastRecordIsCheckpoint && reached <= end
	switch {
	case !endsThere || !s.stoppedUnpromoted():
		return nil
	case !s.syncKeyBinds() || s.Settings.Pause || s.inStandbyCluster():
		return nil
	case s.storeOutdated(): // another member may have led since (S29)
		return nil
	}
	return &events.FinalPosition{LSN: data.CheckpointLSN, End: end, Timeline: timeline, Vouched: true, ShutdownAt: data.ShutdownAt}
}
