package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// trioRacing is a race after a has died, whose keys expired a second ago. b streamed until then, and has what a last
// published.
func trioRacing(s *State) {
	s.Memory = Memory{
		Members: []events.Member{trioMember("a", "primary"), trioMember("c", "replica")}, System: s.pg().Data.SystemID,
		Leader: "a", Since: s.Since, Position: 100, Free: s.Now.Add(-time.Second),
	}
	s.Phase, s.Postgres.State.Streaming = Racing, false
	s.Postgres.StreamEnd, s.Store.HeardAt = s.Now.Add(-30*time.Second), s.Now.Add(-31*time.Second)
	trioNoLeader(s)
	trioWithout("a")(s)
}

// trioRestarted changes that so that b's server was started after the leader died, and has not streamed since.
func trioRestarted(s *State) { s.Postgres.State.Received, s.Postgres.StreamEnd = 0, 0 }

// trioAnswer is a peer's answer in the race.
func trioAnswer(p events.Peer) func(*State) {
	return func(s *State) { s.Race.Peers = append(s.Race.Peers, p) }
}

func TestWhoHasStreamedUntilTheLeadersEnd(t *testing.T) {
	heard := func(after time.Duration, at events.LSN) func(*State) {
		return func(s *State) { s.Store.HeardAt, s.Memory.Position = s.Postgres.StreamEnd.Add(after), at }
	}
	trioCases[bool]{
		"it has all that the leader published":         {heard(10*time.Second, 100), true},
		"the leader published more long after":         {heard(10*time.Second, 101), false},
		"it published more within a second":            {heard(time.Second, 101), true},
		"it published more just after that":            {heard(time.Second+1, 101), false},
		"the standby was restarted since":              {trioRestarted, false},
		"the stream ended when this leader began":      {func(s *State) { s.Store.HeardAt, s.Postgres.StreamEnd = 0, s.Memory.Since }, true},
		"the stream was one from the leader before it": {func(s *State) { s.Store.HeardAt, s.Postgres.StreamEnd = 0, s.Memory.Since-1 }, false},
	}.check(t, trioWith(trioRacing), (*State).streamedToEnd)
}

func TestAReplayThatStandsStillIsWaitedForATTL(t *testing.T) {
	trioCases[bool]{
		"the ttl is nearly over": {func(s *State) { s.Postgres.ReplayedAt = s.Now.Add(1 - s.Settings.TTL) }, true},
		"the ttl is over":        {func(s *State) { s.Postgres.ReplayedAt = s.Now.Add(-s.Settings.TTL) }, false},
	}.check(t, trioWith(trioRacing, func(s *State) { s.Postgres.State.Replaying = true }), (*State).replayUnfinished)
}

func TestWhoHasAllThatAStoppedLeaderWrote(t *testing.T) {
	stopped := func(s *State) {
		s.Store.View.Status.Final = &events.FinalPosition{LSN: 100, End: 120, Timeline: 1, Holders: []events.NodeName{"a"}}
	}
	trioCases[bool]{
		"it is at the final position":      {trioAsIs, true},
		"it is just short of it":           {func(s *State) { s.Store.View.Status.Final.LSN++ }, false},
		"it is on an older timeline":       {func(s *State) { s.Store.View.Status.Final.Timeline++ }, false},
		"the WAL may go on after that":     {func(s *State) { s.Store.View.Status.Final.Open = true }, false},
		"it is on a timeline nobody knows": {func(s *State) { s.Postgres.State.Timeline++ }, false},
		"it is on the cluster's next one":  {func(s *State) { trioForkAt(100)(s); s.Postgres.State.Timeline++ }, true},
		"it has been a primary":            {func(s *State) { s.Postgres.Wrote = true }, false},
		"it is that leader itself":         {func(s *State) { s.Postgres.Wrote, s.Store.View.Status.Final.Holders[0] = true, "b" }, true},
	}.check(t, trioWith(trioRacing, stopped), raceHolds((*succession.Race).Complete))
}

func TestASyncKeyProvesNothingWithSynchronousModeOff(t *testing.T) {
	trioCases[bool]{
		"the mode is on":  {trioAsIs, true},
		"the mode is off": {trioSyncOff, false},
	}.check(t, trioWith(trioRacing, trioSynchronous), raceHolds((*succession.Race).Complete))
}

func TestTheWaitForAnUnreachableMemberEndsOnTime(t *testing.T) {
	trioCases[bool]{
		"the ttl is nearly over": {func(s *State) { s.Now = s.Memory.Free.Add(s.Settings.TTL - 1) }, true},
		"the ttl is over":        {func(s *State) { s.Now = s.Memory.Free.Add(s.Settings.TTL) }, false},
	}.check(t, trioWith(trioRacing, trioRestarted), trioYes(func(s *State) (bool, string) { return s.race().Awaits(events.Peer{Name: "a"}) }))
}

func TestARaceRemembersWhoAnsweredAndIsWaitedFor(t *testing.T) {
	recovering := trioAnswer(events.Peer{Name: "c", Answered: true, AtLeast: true, Timeline: 1, Position: 90})
	trioCases[string]{
		"it is recovering":        {recovering, "c"},
		"it is so a second time":  {func(s *State) { recovering(s); s.noteAwaited() }, "c"},
		"it has told what it has": {trioAnswer(events.Peer{Name: "c", Answered: true, Reachable: true, Timeline: 1, Position: 90}), ""},
		"it did not answer":       {trioAnswer(events.Peer{Name: "c"}), ""},
	}.check(t, trioWith(trioRacing, trioRestarted), func(s *State) string {
		s.noteAwaited()
		return quorum.Join(s.Race.Awaited, ",")
	})
}

func TestUnderAnOutdatedSyncKeyTheWaitForAnAnswerHasNoEnd(t *testing.T) {
	anHourLater := func(s *State) {
		s.Now = s.Now.Add(time.Hour)
		s.Race.Peers = []events.Peer{{Name: "a"}, {Name: "c", Answered: true, Reachable: true, Timeline: 1, Position: 100, SyncSeen: 9}}
	}
	trioCases[bool]{
		"the key is the newest":        {trioAsIs, false},
		"a peer remembers a newer one": {func(s *State) { s.Race.Peers[1].SyncSeen++ }, true},
	}.check(t, trioWith(trioRacing, trioSynchronous, anHourLater), raceHolds((*succession.Race).WaitsForSilence))
}

// The waits of S26, with the settings of trioReplica.
const (
	trioNoWait    = time.Duration(0)
	trioTTL       = 30 * time.Second
	trioStartTime = 5 * time.Minute
)

// trioTimeout is how long the one peer of the race is waited for.
func trioTimeout(s *State) time.Duration {
	limit, _ := s.race().TimeoutFor(s.Race.Peers[0])
	return limit
}

func TestHowLongAMemberThatDoesNotAnswerIsWaitedFor(t *testing.T) {
	final := func(holder events.NodeName) func(*State) {
		return func(s *State) {
			s.Store.View.Status.Final = &events.FinalPosition{LSN: 200, End: 200, Timeline: 1, Holders: []events.NodeName{holder}}
		}
	}
	tagged := func(tags events.Tags) func(*State) { return func(s *State) { s.Memory.Members[0].Tags = tags } }
	forgotten := func(s *State) { s.Store.View.Initialize = events.Initialize{} }
	registered := func(s *State) { s.Store.View.Members = append(s.Store.View.Members, trioMember("a", "replica")) }
	trioCases[time.Duration]{
		"it was a member":                        {trioAsIs, trioTTL},
		"it had left before":                     {func(s *State) { s.Memory.Members = s.Memory.Members[1:] }, trioNoWait},
		"it has registered since":                {func(s *State) { s.Memory.Members = s.Memory.Members[1:]; registered(s) }, trioStartTime},
		"its agent lives, and answered before":   {func(s *State) { registered(s); s.Race.Awaited = []events.NodeName{"a"} }, trioStartTime},
		"it has the last leader's final WAL":     {final("a"), trioStartTime},
		"another member has that":                {final("c"), trioTTL},
		"the store has forgotten the cluster":    {forgotten, trioStartTime},
		"the same, and it had left before":       {func(s *State) { forgotten(s); s.Memory.Members = s.Memory.Members[1:] }, trioNoWait},
		"it is tagged nofailover":                {tagged(events.Tags{NoFailover: true, FailoverPriority: 1}), trioNoWait},
		"'nofailover: false' beats its priority": {tagged(events.Tags{FailoverPriority: -1}), trioTTL},
	}.check(t, trioWith(trioRacing, trioRestarted, trioAnswer(events.Peer{Name: "a"})), trioTimeout)
}

func TestAMemberWithoutDataIsWaitedForNoLongerThanADeadHost(t *testing.T) {
	empty := trioAnswer(events.Peer{Name: "a", Answered: true, AtLeast: true, NoData: true})
	trioCases[time.Duration]{
		"it was the leader":                   {trioAsIs, trioTTL},
		"the store has forgotten the cluster": {func(s *State) { s.Store.View.Initialize = events.Initialize{} }, trioTTL},
		"it never was a member":               {func(s *State) { s.Race.Peers[0].Name = "x" }, trioNoWait},
	}.check(t, trioWith(trioRacing, trioRestarted, empty), trioTimeout)
}

func TestAMemberThatIsBeingCopiedIsNotWaitedFor(t *testing.T) {
	copying := trioAnswer(events.Peer{Name: "c", Answered: true, AtLeast: true, Timeline: 1, State: stateCopying})
	trioCases[time.Duration]{
		"it says so":                        {trioAsIs, trioNoWait},
		"its directory is empty":            {func(s *State) { s.Race.Peers[0].NoData = true }, trioNoWait},
		"it still has data, which is ahead": {func(s *State) { s.Race.Peers[0].Position = 101 }, trioStartTime},
	}.check(t, trioWith(trioRacing, trioRestarted, copying), trioTimeout)

	failed := trioAnswer(events.Peer{Name: "c", Answered: true, AtLeast: true, NoData: true, State: "stopped"})
	promoted := events.History{Version: 1, Lines: []events.HistoryLine{{Timeline: 1}}}
	underThisLeader := func(s *State) {
		s.Memory.Leader, s.Memory.Members[1].Role, s.Memory.Members[1].State = s.Self, "uninitialized", stateCopying
		s.Store.View.Members = nil
	}
	trioCases[time.Duration]{
		"its copy has failed":         {trioAsIs, trioNoWait},
		"its host is down too":        {func(s *State) { s.Race.Peers[0] = events.Peer{Name: "c"} }, trioNoWait},
		"its copy was finished":       {func(s *State) { s.Race.Peers[0].NoData = false }, trioTTL},
		"it had data":                 {func(s *State) { s.Memory.Members[1].Role = "replica" }, trioTTL},
		"another member led":          {func(s *State) { s.Memory.Leader = "a" }, trioTTL},
		"another was promoted since":  {func(s *State) { s.Store.View.History = promoted }, trioTTL},
		"the store has lost its keys": {func(s *State) { s.Store.View.Initialize = events.Initialize{} }, trioTTL},
	}.check(t, trioWith(trioRacing, trioRestarted, failed, underThisLeader), trioTimeout)
}

func TestHowLongARestartedStandbyWaitsForAPeerWhoseServerIsDown(t *testing.T) {
	wasDown := func(s *State) { s.Memory.Members[1].State = "stopped" }
	crashed := trioAnswer(events.Peer{Name: "c", Answered: true, AtLeast: true, Timeline: 1, Position: 90})
	trioCases[time.Duration]{
		"it was down before the leader's end": {trioAsIs, trioTTL},
		"it ran until the leader's end":       {func(s *State) { s.Memory.Members[1].State = "running" }, trioStartTime},
		"it was that leader":                  {func(s *State) { s.Memory.Leader = "c" }, trioStartTime},
		"the leader had more than b":          {func(s *State) { s.Memory.Position++ }, trioStartTime},
		"the same, after a clean shutdown":    {func(s *State) { s.Memory.Position++; s.Race.Peers[0].AtLeast = false }, trioStartTime},
		"it is ahead":                         {func(s *State) { s.Race.Peers[0].Position = 101 }, trioStartTime},
		"it is ahead, and will not come back": {func(s *State) { s.Race.Peers[0].Position, s.Race.Peers[0].Yields = 101, "it can't be started" },
			trioTTL},
		"it is not, and will not come back": {func(s *State) { s.Race.Peers[0].Yields = "it can't be started" }, trioNoWait},
	}.check(t, trioWith(trioRacing, trioRestarted, wasDown, crashed), trioTimeout)
}

func TestALeaderThatHasHandedOverWithoutAFinalLSNIsNotWaitedFor(t *testing.T) {
	handedOver := func(s *State) {
		s.Store.View.Failover = events.FailoverRequest{Version: 7, Leader: "a", Candidate: "b"}
		s.Store.View.Status.Optime, s.Postgres.State.AtShutdown = 90, true
	}
	trioCases[time.Duration]{
		"b has its shutdown checkpoint":        {trioAsIs, trioNoWait},
		"b lacks it":                           {func(s *State) { s.Postgres.State.AtShutdown = false }, trioTTL},
		"that is of an earlier shutdown":       {func(s *State) { s.Store.View.Status.Optime = 100 }, trioTTL},
		"it has published no position":         {func(s *State) { s.Store.View.Status.Optime = 0 }, trioTTL},
		"it has published a later final LSN":   {func(s *State) { s.Store.View.Status.Final = &events.FinalPosition{LSN: 200} }, trioTTL},
		"it says that it is ahead":             {func(s *State) { s.Race.Peers[0].Position, s.Race.Peers[0].Timeline = 101, 1 }, trioTTL},
		"nobody has asked it for a switchover": {func(s *State) { s.Store.View.Failover = events.FailoverRequest{} }, trioTTL},
		"b was restarted":                      {trioRestarted, trioStartTime},
		"the store has forgotten the cluster":  {func(s *State) { s.Store.View.Initialize = events.Initialize{} }, trioStartTime},
	}.check(t, trioWith(trioRacing, handedOver, trioAnswer(events.Peer{Name: "a", Answered: true, AtLeast: true})), trioTimeout)
}

func TestAnEarlierAnswerCountsOnlyUntilThePeerAnswersAgain(t *testing.T) {
	trioCases[time.Duration]{
		"it misses a probe": {trioAnswer(events.Peer{Name: "c"}), trioTTL},
		"it says that it will not come back": {
			trioAnswer(events.Peer{Name: "c", Answered: true, AtLeast: true, Timeline: 1, Position: 90, Yields: "it can't be started"}), trioNoWait},
	}.check(t, trioWith(trioRacing, func(s *State) { s.Race.Awaited = []events.NodeName{"c"} }), trioTimeout)
}

func TestAStreamUnderTheLeadersOwnNameIsNoSecondLeaderOfItsWAL(t *testing.T) {
	s := trioWith(trioSyncPrimary)()
	s.Postgres.Led, s.Demote = 1, DemoteWork{End: 100, Standbys: []events.StandbyState{{Name: "b", Flushed: 100}, {Name: "c", Flushed: 100}}}
	if got := s.finalPosition().Holders; !slices.Equal(got, []events.NodeName{"b", "c"}) {
		t.Errorf("the final WAL is said to be on %v", got)
	}
}

func TestThePositionOfAPromotionBelongsToTheTimelineBefore(t *testing.T) {
	s := trioWith(trioForkAt(100))()
	s.Postgres.Led = 2
	for at, want := range map[events.LSN]events.Timeline{99: 1, 100: 1, 101: 2} {
		if got := s.timelineAt(at); got != want {
			t.Errorf("%s is on timeline %d, want %d", at, got, want)
		}
	}
}

func TestTheLeaderLockIsLeftToExpireOnlyWhereAPatroniCouldLead(t *testing.T) {
	stopping := func(s *State) { s.Phase, s.Store.View.Members[1].Regent = Stopping, "" }
	trioCases[bool]{
		"the other member is a Patroni": {trioAsIs, true},
		"this agent goes on":            {func(s *State) { s.Phase = Demoting }, false},
		"the Patroni has no REST API":   {func(s *State) { s.Store.View.Members[1].APIURL = "" }, false},
		"it is tagged nofailover":       {func(s *State) { s.Store.View.Members[1].Tags.NoFailover = true }, false},
		"only b's own key is a Patroni's": {func(s *State) {
			s.Store.View.Members[0].Regent, s.Store.View.Members[1].Regent = "", "test"
		}, false},
	}.check(t, trioWith(trioSyncPrimary, trioSyncOff, stopping), (*State).patroniMayRace)
}

func TestATimerIsSetForEachWaitAndNoOther(t *testing.T) {
	restart := func(s *State) { s.Requests = []Request{{ID: "r", Kind: "restart", At: s.Now}} }
	trioCases[string]{
		"a replica":                         {trioAsIs, ""},
		"a leader that is not asked to end": {func(s *State) { trioSyncPrimary(s); s.Settings.StopWait = time.Minute }, ""},
		"a standby replays its own WAL":     {func(s *State) { s.Postgres.State.Replaying = true }, "replay"},
		"another store answers":             {func(s *State) { s.Store.ReplacedAt = s.Now }, "replaced"},
		"a restart waits for the rejoin":    {func(s *State) { restart(s); s.Phase = Rejoining }, "asked"},
		"a restart need not wait":           {restart, ""},
		"joining while nobody leads":        {func(s *State) { trioRacing(s); s.Phase = Joining }, "claim"},
		"joining under a leader":            {func(s *State) { s.Phase = Joining }, ""},
		"racing":                            {trioRacing, ""},
	}.check(t, trioReplica, func(s *State) (names string) {
		for _, d := range s.waitDeadlines() {
			if d.At != 0 {
				names += d.Name
			}
		}
		return names
	})
}

func TestWhenASynchronousStandbyLetsTheLastLeaderGoFirst(t *testing.T) {
	startsAt := func(at events.LSN) func(*State) {
		return func(s *State) { s.Race.Peers[0].AtLeast, s.Race.Peers[0].Position = true, at }
	}
	trioCases[bool]{
		"it was shut down with more WAL":     {trioAsIs, true},
		"it has no more":                     {func(s *State) { s.Race.Peers[0].Position = 100 }, false},
		"its agent has only just started":    {startsAt(0), true},
		"it reads its shutdown checkpoint":   {startsAt(100), true},
		"it recovers from a crash":           {startsAt(60), false},
		"it doesn't answer":                  {func(s *State) { s.Race.Peers[0] = events.Peer{Name: "a"} }, false},
		"it is stopping":                     {func(s *State) { s.Race.Peers[0].State = "stopping" }, false},
		"it may not lead":                    {func(s *State) { s.Race.Peers[0].Barred = true }, false},
		"it has not led within a ttl":        {func(s *State) { s.Memory.Free = s.Now.Add(-trioTTL) }, false},
		"the standby streamed until the end": {func(s *State) { s.Postgres.State.Received = 100 }, false},
		"an operator asks for the standby":   {func(s *State) { raceRequest(s, "", "b") }, false},
	}.check(t, trioWith(trioRacing, trioRestarted, func(s *State) {
		s.Settings.Sync, s.Store.View.Sync = true, events.Sync{Version: 9, Leader: "a", Standbys: []events.NodeName{"b"}}
	}, trioAnswer(events.Peer{Name: "a", Answered: true, Timeline: 1, Position: 220})), func(s *State) bool {
		defers, _ := s.race().MustDefer()
		return defers
	})
}

func TestOnlyTheLeaderThatTheSyncKeyRecordsVouchesForItsFinalLSN(t *testing.T) {
	stopped := func() *effects {
		e := namedInSync()
		e.Demote.End, e.Demote.Planned, e.Postgres.Led, e.Postgres.State.Data.ID = 100, true, 1, "data"
		e.Store.View.Sync.Data = []events.SyncData{{Member: "a", ID: "data"}}
		return e
	}
	leasedCases[bool]{
		"the key records its data":     {func(*State) {}, true},
		"the key records other data":   {func(s *State) { s.Postgres.State.Data.ID = "older" }, false},
		"the key names another leader": {func(s *State) { s.Store.View.Sync.Leader = "b" }, false},
		"the key is from a backup":     {func(s *State) { s.Store.View.Term.Behind = true }, false},
	}.check(t, stopped, func(e *effects) bool { return e.finalPosition().Vouched })
}

func TestOnlyAStreamingStandbyBacksOff(t *testing.T) {
	streaming := func() *effects {
		e := leasedPrimary()
		e.Phase, e.Postgres.State.Streaming, e.Settings.RaceBackoff, e.Memory.Free = Following, true, time.Minute, e.Now
		return e
	}
	leasedCases[bool]{
		"it streams":           {func(*State) {}, true},
		"its stream has ended": {func(s *State) { s.Postgres.State.Streaming = false }, false},
		"it races already":     {func(s *State) { s.Phase = Racing }, false},
	}.check(t, streaming, (*effects).raceBacksOff)
}
