package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// pg_rewind needs a checkpoint on the new primary's timeline. PostgreSQL begins one after a promotion, and spreads it over minutes.
// A full-speed checkpoint has a price: the checkpointer reads no configuration until its end, so commits can neither begin nor
// cease to wait for standbys. The leader therefore requests one only for a member that needs it.

// syncFirstFor is how long a new primary without a synchronous standby waits for one, before it requests that checkpoint.
const syncFirstFor = 5 * time.Second

// firstCheckpointDue reports whether the primary should request a full-speed checkpoint now.
func (s *State) firstCheckpointDue() bool {
	needsIt := func(m events.Member) bool { return m.Rewinds || m.Regent == "" } // Patroni waits for it without saying so
	pending := s.pg().Timeline > 1 && s.pg().CheckpointTimeline < s.pg().Timeline
	return pending && s.Now >= s.Postgres.CheckpointAgain && slices.ContainsFunc(s.Peers(), needsIt) && !s.syncComesFirst()
}

// syncComesFirst reports whether commits may be about to begin or cease to wait for standbys. In strict mode they always wait.
func (s *State) syncComesFirst() bool {
	if !s.Settings.Sync || s.Settings.SyncStrict {
		return false
	}
	awaited := events.ReadSyncNames(s.pg().SyncNames).Names
	confirms := func(st events.StandbyState) bool {
		m := s.memberKey(st.Name)
		onOtherTimeline := m.Timeline != 0 && m.Timeline != s.pg().Timeline
		return quorum.Has(awaited, st.Name) && st.State == "streaming" && !onOtherTimeline
	}
	if len(awaited) == 0 {
		return s.phaseAge() < syncFirstFor
	}
	return !slices.ContainsFunc(s.pg().Standbys, confirms) || len(s.syncKey().Standbys) == 0
}

// outcomeCheckpoint has the result observed before another checkpoint is requested.
func (e *effects) outcomeCheckpoint() {
	e.Postgres.CheckpointAgain = e.Now.Add(e.Settings.LoopWait)
	e.order(ObservePostgres{})
}
