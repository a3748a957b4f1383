package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

func trioRestored(s *State) { s.Postgres.State.Data.ID = "restored" }

func TestWhenTheOwnDataCountsAsReplaced(t *testing.T) {
	at := func(lsn events.LSN) func(*State) {
		return func(s *State) { s.Postgres.State.Received, s.Postgres.State.Replayed = lsn, lsn }
	}
	trioCases[bool]{
		"it is at the recorded position":     {at(80), false},
		"it is behind that":                  {at(79), true},
		"it has not told its position yet":   {func(s *State) { at(0)(s); trioNoAnswer(s) }, false},
		"it has another identity":            {trioRestored, true},
		"the same, with the mode off":        {func(s *State) { trioRestored(s); trioSyncOff(s) }, false},
		"the same, in a standby cluster":     {func(s *State) { trioRestored(s); s.Settings.Standby = &events.StandbyCluster{} }, false},
		"the sync key has no record of data": {func(s *State) { s.Store.View.Sync.Data = nil }, false},
	}.check(t, trioWith(trioSynchronous), trioYes(func(s *State) (bool, string) { return s.situation().Replaced() }))
}

func TestWhenAPeersDataCountsAsReplaced(t *testing.T) {
	behind := func(s *State) {
		s.Race.Peers = []events.Peer{{Name: "a", Reachable: true, Answered: true, DataID: "A", Timeline: 1, Position: 79}}
	}
	trioCases[bool]{
		"it is behind the recorded position": {trioAsIs, true},
		"it is still replaying":              {func(s *State) { s.Race.Peers[0].AtLeast = true }, false},
		"it does not answer":                 {func(s *State) { s.Race.Peers[0] = events.Peer{Name: "a"} }, false},
		"the sync key has no record of data": {func(s *State) { s.Store.View.Sync.Data = nil }, false},
		"synchronous mode is off":            {trioSyncOff, false},
	}.check(t, trioWith(trioSynchronous, behind), func(s *State) bool { return s.situation().PeerReplaced(s.Race.Peers[0]) })
}

func TestALeaderWithReplacedDataGivesUpTheLock(t *testing.T) {
	trioCases[bool]{
		"its data was restored":         {trioAsIs, true},
		"maintenance mode":              {trioPaused, false},
		"an operator has chosen it":     {trioChosen, false},
		"it does not have the lock":     {func(s *State) { s.Holder, s.Store.View.Leader.Name = Holder{}, "a" }, false},
		"an operation is under way":     {trioDoing(Follow{}), false},
		"no data is another rule's job": {trioEmptied, false},
	}.check(t, trioWith(trioSynchronous, trioLocked, trioRestored), trioApplies("data-replaced"))
}

func TestAPrimaryWhoseWALIsTooShortGivesUpTheLock(t *testing.T) {
	refused := func(s *State) {
		s.serverGone()
		s.Phase, s.Revive = Reviving, ReviveWork{Short: true, Why: "the WAL ends too early"}
	}
	trioCases[bool]{
		"its start was refused":           {trioAsIs, true},
		"maintenance mode":                {trioPaused, false},
		"the mode was switched off since": {trioSyncOff, false},
	}.check(t, trioWith(trioSyncPrimary, refused), trioApplies("data-replaced"))
}

// A rule that is asked shows in `regent why`, also if it does not apply.
func TestOnlyASynchronousLeaderHasItsDataChecked(t *testing.T) {
	trioCases[bool]{
		"it has the lock":         {trioLocked, true},
		"another member has":      {trioAsIs, false},
		"synchronous mode is off": {func(s *State) { trioLocked(s); trioSyncOff(s) }, false},
	}.check(t, trioWith(trioSynchronous), unconfirmedDataRule().only)
}

func TestOnlyAPrimaryVouchesForTheDataOfAStandby(t *testing.T) {
	inRecovery := func(s *State) { s.Postgres.State.InRecovery, s.Postgres.State.Replayed = true, 100 }
	trioCases[events.SyncData]{
		"the primary":                    {trioAsIs, events.SyncData{Member: "c", ID: "C", LSN: 90}},
		"the same, without c's agent":    {trioWithout("c"), events.SyncData{Member: "c", ID: "C", LSN: 90}},
		"a standby from which c streams": {inRecovery, events.SyncData{Member: "c", ID: "C", LSN: 80}},
		"that one, without c's agent":    {func(s *State) { inRecovery(s); trioWithout("c")(s) }, events.SyncData{Member: "c", ID: "C", LSN: 80}},
	}.check(t, trioWith(trioSyncPrimary), func(s *State) events.SyncData { return quorum.DataOf(s.syncData(s.syncKey()), "c") })
}

func TestAPositionIsRecordedOnlyOfKnownData(t *testing.T) {
	trioCases[events.SyncData]{
		"the recorded data keeps its position": {trioAsIs, events.SyncData{ID: "B", LSN: 80}},
		"other data does not inherit it":       {trioRestored, events.SyncData{ID: "restored", LSN: 60}},
		"the identity could not be read":       {func(s *State) { s.Postgres.State.Data.ID = "" }, events.SyncData{ID: "B"}},
		"other data, of a server that is down": {func(s *State) { trioRestored(s); s.serverGone() }, events.SyncData{ID: "restored"}},
	}.check(t, trioWith(trioSyncPrimary, func(s *State) { s.Postgres.State.Standbys = nil }), (*State).ownData)
}

func TestOnlyAStreamingStandbyHasReachedAPosition(t *testing.T) {
	trioCases[events.LSN]{
		"it streams":        {trioAsIs, 90},
		"it is catching up": {func(s *State) { s.Postgres.State.Standbys[0].State = "catchup" }, 0},
		"pg_receivewal, which replays nothing": {func(s *State) {
			s.Postgres.State.Position, s.Postgres.State.Standbys[0].Flushed, s.Postgres.State.Standbys[0].Replayed = 2*longRecord, 2*longRecord, 0
		}, 0},
	}.check(t, trioWith(trioSyncPrimary), func(s *State) events.LSN { return s.reachedBy("c") })
}

func TestOnlyTheLeaderOfTheSyncKeyPublishesRecords(t *testing.T) {
	trioCases[int]{
		"its own and its standby's":    {trioAsIs, 2},
		"synchronous mode is off":      {trioSyncOff, 0},
		"the key names another leader": {func(s *State) { s.Store.View.Sync.Leader = "a" }, 0},
	}.check(t, trioWith(trioSyncPrimary), func(s *State) int { return len(s.currentSyncData()) })
}

func TestWhichDataAPrimaryMayBeStartedWith(t *testing.T) {
	var anyData events.SyncData
	trioCases[events.SyncData]{
		"what is on record":         {trioAsIs, events.SyncData{Member: "b", ID: "B", LSN: 80}},
		"synchronous mode is off":   {trioSyncOff, anyData},
		"maintenance mode":          {trioPaused, anyData},
		"an operator has chosen it": {trioChosen, anyData},
		"a new cluster":             {func(s *State) { s.Phase = Bootstrapping }, anyData},
	}.check(t, trioWith(trioSyncPrimary), (*State).dataToServe)
}
