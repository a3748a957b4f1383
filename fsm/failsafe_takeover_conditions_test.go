package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// takeoverDueInFailsafe is takeoverDue in failsafe mode. b has not voted, is on timeline 2, and was started a ttl ago.
func takeoverDueInFailsafe() *State {
	s := takeoverDue()
	s.Settings.Failsafe, s.Settings.TakeoverInFailsafe, s.Store.View.Failsafe = true, true, failsafeNaming("a", "b", "c")
	for i := range s.Store.View.Members {
		s.Store.View.Members[i].TakeoverInFailsafe = true
	}
	s.Vote, s.Postgres.State.Timeline = Vote{}, 2
	s.Failsafe.OffSince, s.Memory.Since = s.Now.Add(-s.Settings.TTL), s.Now.Add(-s.Settings.TTL)
	return s
}

func TestWhenATakeoverRulesOutAPromise(t *testing.T) {
	type peer = *events.Peer
	seize := func(s *State) { (&effects{State: s}).seize() }
	ended := func(s *State, leader events.NodeName, after time.Duration) {
		seize(s)
		s.Store.View.Sync.Leader = leader
		s.forgetTakeover()
		s.Now = s.Now.Add(after)
	}
	stopped := func(d events.DataDir) func(*State, peer) {
		return func(s *State, _ peer) { s.Postgres.State, s.Failsafe.OffSince = events.PostgresState{Data: d}, s.Now }
	}
	wiped := func(read events.Instant, leader events.NodeName) func(*State, peer) {
		return func(s *State, p peer) {
			stopped(events.DataDir{})(s, p)
			s.Store.Read, s.Store.View.Leader.Name = read, leader
		}
	}
	vote := func(s *State, stage VoteStage, upstream string) {
		s.Vote.Stage, s.Postgres.State.ConfiguredUpstream = stage, upstream
	}
	raceCases{
		"promoted by hand, or has missed an upgrade": {raceUnchanged, false},

		"started within a ttl":        {func(s *State, _ peer) { s.Failsafe.OffSince++ }, true},
		"a new leader within a ttl":   {func(s *State, _ peer) { s.Memory.Since++ }, true},
		"stopped on a's timeline":     {stopped(events.DataDir{CheckpointTimeline: 1}), false},
		"stopped after a promotion":   {stopped(events.DataDir{CheckpointTimeline: 2}), true},
		"crashed before a checkpoint": {stopped(events.DataDir{CheckpointTimeline: 1, MinRecoveryTL: 2}), true},
		"wiped":                       {wiped(0, "a"), true},
		"wiped, and the lock is free": {wiped(1, ""), true},
		"wiped, and c leads":          {wiped(1, "c"), true},
		"being cloned from a":         {wiped(1, "a"), false},
		"a takeover is sent":          {func(s *State, _ peer) { seize(s) }, true},
		"against another leader":      {func(s *State, _ peer) { s.Store.View.Leader.Name = "c"; seize(s) }, false},
		"the failsafe key defeats it": {func(s *State, _ peer) { seize(s); s.Takeover.Sent.Failsafe = 0 }, false},
		"a has defeated it":           {func(s *State, _ peer) { ended(s, "a", 0) }, false},
		"won, and not read yet":       {func(s *State, _ peer) { s.gainLock(12); ended(s, "a", 0) }, true},
		"another has led since":       {func(s *State, _ peer) { ended(s, "c", s.Settings.TTL-1) }, true},
		"a ttl ago":                   {func(s *State, _ peer) { ended(s, "c", s.Settings.TTL) }, false},
		"before failsafe mode":        {func(s *State, _ peer) { s.Store.View.Failsafe.Version = 0; ended(s, "c", 0) }, false},
		"b is voting":                 {func(s *State, _ peer) { vote(s, takeover.Leaving, "a:5432") }, true},
		"its last run has voted":      {func(s *State, _ peer) { vote(s, takeover.Assumed, "") }, true},
		"its last run has not":        {func(s *State, _ peer) { vote(s, takeover.Assumed, "a:5432") }, false},
		"a vote, and no store":        {func(s *State, _ peer) { vote(s, takeover.Given, ""); s.Store.DownSince = s.Now }, false},
		"a vote, and no leader":       {func(s *State, _ peer) { vote(s, takeover.Given, ""); s.Store.View.Leader = events.Leader{} }, true},
		"an assumed one, no leader":   {func(s *State, _ peer) { vote(s, takeover.Assumed, ""); s.Store.View.Leader = events.Leader{} }, false},
		"a vote without the setting":  {func(s *State, _ peer) { vote(s, takeover.Given, ""); s.Settings.TakeoverInFailsafe = false }, false},
	}.check(t, takeoverDueInFailsafe, "b refuses", func(s *State) bool {
		return s.takeoverBarsPromise(events.FailsafeAsked{From: "a", Timeline: 1}) != ""
	})
}

func TestWhenAPrimarySendsItsTimeline(t *testing.T) {
	e := failsafePrimary()
	want := func(when string, tl events.Timeline) {
		t.Helper()
		if got := e.timelineToCheck(); got != tl {
			t.Errorf("%s: %d, want %d", when, got, tl)
		}
	}
	e.Postgres.State.Timeline = 3
	want("without the setting", 0)
	e.Store.View.Members[0].TakeoverInFailsafe = true
	want("a member still has it", 3)
	e.Store.View.Members, e.Settings.TakeoverInFailsafe, e.Postgres = nil, true, Postgres{Led: 4}
	want("the server is down", 4)
	e.Postgres.Led = 0
	want("the timeline is unknown", 1)
	e = failsafeCarried()
	e.Settings.TakeoverInFailsafe = true
	want("all have promised", 0)
}

func TestAPromiseRulesOutAVoteAndATakeover(t *testing.T) {
	for _, promised := range []bool{false, true} {
		s := takeoverDueInFailsafe()
		if promised {
			s.Failsafe.Give("a", s.Now, time.Second)
		}
		forbidden := slices.ContainsFunc(Forbids(s, s, SeizeLeader{}), func(why string) bool { return strings.Contains(why, "promise") })
		if s.voteNeeded() == promised || forbidden != promised {
			t.Errorf("promised: %t, votes: %t, a takeover is forbidden: %t", promised, s.voteNeeded(), forbidden)
		}
	}
}

func TestHowLongAPromiseDelaysATakeover(t *testing.T) {
	s := takeoverDueInFailsafe()
	want := func(when string, confirmed, alone time.Duration) {
		t.Helper()
		if c, a := s.TakeoverWaits(); c != confirmed*time.Second || a != alone*time.Second {
			t.Errorf("%s: %s and %s", when, c, a)
		}
	}
	s.Settings.TTL, s.Failsafe.Started = 30*time.Second, s.Now
	s.Failsafe.Give("a", s.Now, 4100*time.Millisecond)
	want("after a promise", 4, 5)
	s.Failsafe.Unproven = true
	want("after a reboot", 30, 30)
	s.Failsafe.Give("a", s.Now.Add(time.Second), s.Settings.TTL)
	want("after both", 31, 31)
	s.Settings.TakeoverInFailsafe = false
	want("without the setting", 0, 0)
	s.Failsafe.EndPromise()
	s.Settings.Failsafe, s.Store.View.Failsafe = false, events.Failsafe{}
	want("after a reboot without failsafe mode", 3, 5)
}

func TestAStandbyWakesWhenAForgottenPromiseWouldEnd(t *testing.T) {
	raceCases{
		"the leader is missed": {raceUnchanged, true},
		"it is heard":          {func(s *State, _ *events.Peer) { s.Takeover.Heard = nil }, false},
		"without the setting":  {func(s *State, _ *events.Peer) { s.Settings.TakeoverInFailsafe = false }, false},
	}.check(t, takeoverDueInFailsafe, "a timer is set", func(s *State) bool {
		return slices.Contains(s.failsafeDeadlines(), SetTimer{"unproven", s.Failsafe.Started.Add(s.Settings.TTL)})
	})
}
