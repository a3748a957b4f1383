package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func justPromoted(s *State) {
	s.Since, s.Postgres.State.Timeline, s.Postgres.State.CheckpointTimeline = s.Now, 2, 1
	for i := range s.Store.View.Members {
		s.Store.View.Members[i].Regent, s.Store.View.Members[i].Timeline = "0.7.0+20270104000000.abc", 2
	}
}

func TestAFullSpeedCheckpointIsOnlyForAMemberThatNeedsIt(t *testing.T) {
	runs := func(version string) func(*State) {
		return trioPublishes("c", func(m *events.Member) { m.Regent = version })
	}
	asks := trioPublishes("c", func(m *events.Member) { m.Rewinds = true })
	trioCases[bool]{
		"nobody asks":                 {trioAsIs, false},
		"a member waits for a rewind": {asks, true},
		"the checkpoint is over":      {func(s *State) { asks(s); s.Postgres.State.CheckpointTimeline = 2 }, false},
		"one has just failed":         {func(s *State) { asks(s); s.Postgres.CheckpointAgain = s.Now + 1 }, false},
		"commits wait in vain":        {func(s *State) { asks(s); s.Postgres.State.Standbys = nil }, false},
		"a member runs Patroni":       {runs(""), true},
	}.check(t, trioWith(trioSyncPrimary, justPromoted), (*State).firstCheckpointDue)
}

func TestTheFirstCheckpointWaitsWhileCommitsMayBeginOrCeaseToWait(t *testing.T) {
	gone := func(s *State) { s.Postgres.State.Standbys = nil }
	unnamed := func(after time.Duration) func(*State) {
		return func(s *State) { gone(s); s.Postgres.State.SyncNames, s.Now = "", s.Now.Add(after) }
	}
	trioCases[bool]{
		"the standby streams":       {trioAsIs, false},
		"the key has yet to say so": {func(s *State) { s.Store.View.Sync.Standbys = nil }, true},
		"it has yet to connect":     {gone, true},
		"it is catching up":         {func(s *State) { s.Postgres.State.Standbys[0].State = "catchup" }, true},
		"it is before the fork":     {func(s *State) { s.Postgres.State.Timeline++ }, true},
		"one may still come":        {unnamed(syncFirstFor - 1), true},
		"none has come":             {unnamed(syncFirstFor), false},
		"strict mode":               {func(s *State) { gone(s); s.Settings.SyncStrict = true }, false},
		"synchronous mode is off":   {trioInTurn(gone, trioSyncOff), false},
	}.check(t, trioWith(trioSyncPrimary, justPromoted), (*State).syncComesFirst)
}
