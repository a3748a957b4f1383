package fsm

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// takeoverDue is raceQuorum while a still has the leader key. Neither b nor c has heard of it for exactly takeover_after,
// and b's question in the store is unanswered.
func takeoverDue() *State {
	s := raceQuorum()
	s.Settings.TakeoverAfter, s.Memory.Free = 3*time.Second, 0
	v := &s.Store.View
	v.Leader = events.Leader{Name: "a", Version: 2, Lease: "A"}
	v.Members[0].Role, v.Members[0].Takeover, v.Members[1].Takeover = "primary", true, true
	s.Takeover.Heard = []Heard{
		{Last: events.PulseChanged{Member: "a", Pulse: events.PulseSilent}, Since: s.Now.Add(-s.Settings.TakeoverAfter), Once: true},
		{Last: events.PulseChanged{Member: "c", Pulse: events.PulseBeats, Misses: "a"}, Once: true},
	}
	s.Takeover.Heard[0].Question = takeover.Question{Sync: v.Sync.Version, Open: true, Posted: s.Now.Add(-1500 * time.Millisecond)}
	return s
}

// takeoverDone is the state right after b has taken both keys from a.
func takeoverDone() *State {
	e := &effects{State: takeoverDue()}
	e.seize()
	e.gainLock(12)
	v := &e.Store.View
	v.Revision, v.Leader = 12, events.Leader{Name: "b", Version: 12, Lease: "L"}
	v.Sync = events.Sync{Version: 12, Leader: "b", Standbys: []events.NodeName{"a", "c"}, Quorum: 1}
	e.Flight = nil
	return e.State
}

func TestWhoTakesPartInTakeovers(t *testing.T) {
	raceCases{
		"a standby of any version": {raceUnchanged, true},
		"a recent primary":         {func(s *State, _ *events.Peer) { s.Postgres.State.InRecovery, s.Takeover.Waits = false, true }, true},
		"an old primary":           {func(s *State, _ *events.Peer) { s.Postgres.State.InRecovery = false }, false},
		"one that is stopping":     {func(s *State, _ *events.Peer) { s.Phase, s.Holder.Revision = Demoting, 5 }, false},
		"synchronous mode is off":  {func(s *State, _ *events.Peer) { s.Settings.Sync = false }, false},
		"takeovers are off":        {func(s *State, _ *events.Peer) { s.Settings.TakeoverAfter = 0 }, false},
		"fencing is off":           {func(s *State, _ *events.Peer) { s.Settings.FencingOff = true }, false},
	}.check(t, takeoverDue, "b takes part", (*State).supportsTakeover)
}

func TestWhenASilentLeaderIsGivenUpBeforeItsLeaseEnds(t *testing.T) {
	raceCases{
		"after takeover_after": {raceUnchanged, true},
		"just before":          {func(s *State, _ *events.Peer) { s.Now-- }, false},
		"it is heard again": {func(s *State, _ *events.Peer) {
			s.absorbHeartbeat(events.PulseChanged{Member: "a", Pulse: events.PulseBeats})
		}, false},
		"commits don't wait for b": {func(s *State, _ *events.Peer) {
			s.Store.View.Sync.Standbys[0], s.Now = "d", s.Now.Add(5*time.Second)
		}, false},
		"the store does not answer": {func(s *State, _ *events.Peer) { s.Store.DownSince = s.Now }, false},
		"c still hears it":          {func(s *State, _ *events.Peer) { s.Takeover.Heard[1].Last.Misses = "" }, false},
		"it refuses connections": {func(s *State, _ *events.Peer) {
			s.Takeover.Heard[0].Last.Pulse, s.Takeover.Heard[0].Since = events.PulseGone, s.Now
		}, true},
		"failsafe mode is on":    {func(s *State, _ *events.Peer) { s.Settings.Failsafe = true }, false},
		"a failsafe key is left": {func(s *State, _ *events.Peer) { s.Store.View.Failsafe.Version = 4 }, false},
		"the store is being changed": {func(s *State, _ *events.Peer) { s.Store.View.Move = &events.StoreMove{Phase: events.MoveBoth} },
			false},
		"it is not promoted yet":         {func(s *State, _ *events.Peer) { s.Store.View.Members[0].Role = "replica" }, false},
		"the sync key is another's work": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Leader = "d" }, false},
	}.check(t, takeoverDue, "the leader counts as dead", leaderIsDead)
}

// strictSites is takeoverDue in strict mode with remote_only. a is in the east, and b and c are in the west.
func strictSites() *State {
	s := takeoverDue()
	s.Settings.SyncStrict, s.Settings.CrossSite, s.Settings.Site = true, events.CrossSiteRemoteOnly, "west"
	s.Store.View.Members[0].Site, s.Store.View.Members[1].Site = "east", "west"
	return s
}

func TestNobodyTakesOverEarlyWhoseCommitsWouldBlockForWantOfAnotherSite(t *testing.T) {
	raceCases{
		"only its own site is reachable": {raceUnchanged, false},
		"c is in another site":           {func(s *State, _ *events.Peer) { s.Store.View.Members[1].Site = "east" }, true},
		"c is there, and unreachable": {func(s *State, _ *events.Peer) {
			s.Store.View.Members[1].Site, s.Now = "east", s.Now.Add(5*time.Second)
			s.absorbHeartbeat(events.PulseChanged{Member: "c", Pulse: events.PulseSilent})
		}, false},
		"strict mode is off":             {func(s *State, _ *events.Peer) { s.Settings.SyncStrict = false }, true},
		"a local standby will do":        {func(s *State, _ *events.Peer) { s.Settings.CrossSite = events.CrossSitePreferRemote }, true},
		"b has no site":                  {func(s *State, _ *events.Peer) { s.Settings.Site = "" }, true},
		"the leader refuses connections": {func(s *State, _ *events.Peer) { s.Takeover.Heard[0].Last.Pulse = events.PulseGone }, true},
	}.check(t, strictSites, "the leader counts as dead", leaderIsDead)

	s := strictSites()
	s.absorbHeartbeat(events.PulseChanged{Member: "a", Pulse: events.PulseBeats})
	if confirmed, alone := s.TakeoverWaits(); confirmed != 0 || alone != 0 {
		t.Errorf("b says that it will take over after %s or %s, although only the leader is in another site", confirmed, alone)
	}
}

func TestWhatBarsEveryTakeover(t *testing.T) {
	raceCases{
		"nothing does":            {raceUnchanged, false},
		"synchronous mode is off": {func(s *State, _ *events.Peer) { s.Settings.Sync = false }, true},
		"takeovers are off":       {func(s *State, _ *events.Peer) { s.Settings.TakeoverAfter = 0 }, true},
		"maintenance mode is on":  {func(s *State, _ *events.Peer) { s.Settings.Pause = true }, true},
		"the store is behind":     {func(s *State, _ *events.Peer) { s.Store.View.Term.Behind = true }, true},
		"c does not support them": {func(s *State, _ *events.Peer) { s.Store.View.Members[1].Takeover = false }, true},
	}.check(t, takeoverDue, "takeovers are barred", func(s *State) bool { return s.takeover().Bars() != "" })
}

func TestAStandbyThatHearsNobodyWaitsLonger(t *testing.T) {
	alone := func() *State {
		s := takeoverDue()
		s.Takeover.Heard[1].Last = events.PulseChanged{Member: "c", Pulse: events.PulseSilent}
		s.Now = s.Takeover.Heard[0].Since.Add(5 * time.Second)
		return s
	}
	raceCases{
		"after 5/3 of takeover_after": {raceUnchanged, true},
		"just before":                 {func(s *State, _ *events.Peer) { s.Now-- }, false},
		"nothing is known of c yet":   {func(s *State, _ *events.Peer) { s.Takeover.Heard = s.Takeover.Heard[:1] }, false},
	}.check(t, alone, "the leader counts as dead", leaderIsDead)
}

func TestWhoKeepsItsDataAsItIsForASuccessor(t *testing.T) {
	raceCases{
		"a voter, even if it hears the leader":   {func(s *State, _ *events.Peer) { s.Takeover.Heard = nil }, true},
		"a synchronous standby that misses it":   {func(s *State, _ *events.Peer) { s.Vote = Vote{} }, true},
		"a synchronous standby that hears it":    {func(s *State, _ *events.Peer) { s.Vote, s.Takeover.Heard = Vote{}, nil }, false},
		"an asynchronous standby that misses it": {func(s *State, _ *events.Peer) { s.Vote, s.Store.View.Sync.Standbys[0] = Vote{}, "d" }, false},
	}.check(t, takeoverDue, "b does not follow the leader", (*State).avoidsLeader)
}

func TestATakeoverIsRememberedOnlyIfItWasSent(t *testing.T) {
	raceCases{
		"it is sent":                          {raceUnchanged, true},
		"a call to the store has just failed": {func(s *State, _ *events.Peer) { s.Store.RetryAt = s.Now + 1 }, false},
	}.check(t, takeoverDue, "it is remembered", func(s *State) bool { (&effects{State: s}).seize(); return s.Takeover.Sent != nil })
}

func TestWhatATakeoverRequiresAndWrites(t *testing.T) {
	s := takeoverDue()
	s.Store.View.Config.Version = 4
	want := SeizeLeader{From: s.leader(), Lease: "L", Config: 4, Sync: events.Sync{
		Version: 9, Leader: "b", Standbys: []events.NodeName{"a", "c"}, Quorum: 1,
		Data: []events.SyncData{{Member: "a", ID: "A", LSN: 80}, {Member: "b", ID: "B", LSN: 100}, {Member: "c", ID: "C", LSN: 80}},
	}}
	if got := raceOrders[SeizeLeader](s, (*effects).seize); !reflect.DeepEqual(got, []SeizeLeader{want}) {
		t.Errorf("it sends %+v, want %+v", got, want)
	}
}

func TestALateConfirmationOfASupersededTakeoverMakesNoLeader(t *testing.T) {
	e := &effects{State: takeoverDue()}
	e.seize()
	e.Store.View.Leader, e.Store.View.Sync = events.Leader{Name: "c", Version: 14}, events.Sync{Version: 15, Leader: "c"}
	e.keepTakeover()
	e.outcomeSeize(events.ActionFinished{Class: events.Done, Result: events.Result{Revision: 12}})
	if e.holdsLock() {
		t.Error("b holds the leader key that c has taken since")
	}
}

func TestTheDeposedLeadersLeaseIsRevokedUntilItIsOver(t *testing.T) {
	superseded := func(s *State) { s.Holder, s.Store.View.Sync = Holder{}, events.Sync{Version: 15, Leader: "c"} }
	for name, c := range map[string]struct {
		change             func(*State)
		revokes, remembers bool
	}{
		"right after the takeover":        {func(*State) {}, true, true},
		"an attempt has just failed":      {func(s *State) { s.Takeover.Again = s.Now + 1 }, false, true},
		"the next attempt is due":         {func(s *State) { s.Takeover.Again = s.Now }, true, true},
		"b's own lease is not confirmed":  {func(s *State) { s.Lease.Sent = s.Now.Add(-s.Settings.TTL) }, false, true},
		"almost a ttl later":              {func(s *State) { s.Holder.Since = s.Now.Add(1 - s.Settings.TTL) }, true, true},
		"a ttl later":                     {func(s *State) { s.Holder.Since = s.Now.Add(-s.Settings.TTL) }, false, false},
		"the transaction may yet arrive":  {func(s *State) { s.Holder, s.Store = Holder{}, takeoverDue().Store }, false, true},
		"it has arrived, unconfirmed":     {func(s *State) { s.Holder = Holder{} }, false, true},
		"a restarted agent has not read":  {func(s *State) { s.Holder, s.Store = Holder{}, StoreState{} }, false, true},
		"another member has the sync key": {superseded, false, false},
		"the same, right after a reboot":  {func(s *State) { superseded(s); s.Now = events.Instant(time.Second) }, false, false},
	} {
		s := takeoverDone()
		c.change(s)
		revokes := slices.Contains(raceOrders[RevokeDeposed](s, (*effects).keepTakeover), RevokeDeposed{Lease: "A"})
		if remembers := s.Takeover.Sent != nil; revokes != c.revokes || remembers != c.remembers {
			t.Errorf("%s: it revokes the lease: %v, and remembers the takeover: %v", name, revokes, remembers)
		}
	}
}

func TestOnlyAConfirmedRevocationEndsATakeover(t *testing.T) {
	for _, class := range []events.Class{events.Done, events.Refused, events.Unavailable, events.Unknown} {
		e := &effects{State: takeoverDone()}
		e.outcomeRevokeDeposed(events.ActionFinished{Class: class})
		if e.deposedLeaseMayLive() == (class == events.Done) {
			t.Errorf("after the outcome %q the deposed leader may have its lease: %v", class, e.deposedLeaseMayLive())
		}
		if pauses := e.Takeover.Again > e.Now; pauses == (class == events.Done) {
			t.Errorf("after the outcome %q the next revocation is delayed: %v", class, pauses)
		}
	}
}

func TestATakeoverBeginsWithADetachment(t *testing.T) {
	s := takeoverDue()
	s.Phase = Following
	if got := trioStatus("leader-dead")(s); got != "the leader is dead, taking over before its lease ends" {
		t.Errorf("the status is %q", got)
	}
	if got := raceOrders[Follow](s, leaderDeadRule().do); len(got) != 1 || got[0].Upstream != nil {
		t.Errorf("it orders %+v", got)
	}
}

func TestAStandbyWakesUpWhenATakeoverIsDue(t *testing.T) {
	s := takeoverDue()
	due := SetTimer{"takeover", s.Now}
	s.Now = s.Now.Add(-time.Second)
	if !slices.Contains(s.takeoverDeadlines(), due) {
		t.Errorf("the deadlines %v lack %v", s.takeoverDeadlines(), due)
	}
}

func leaderIsDead(s *State) bool {
	dead, _ := s.takeover().LeaderDead()
	return dead
}

func TestWhereAStandbyListens(t *testing.T) {
	s := takeoverDue()
	s.SiteUpstream, s.Store.View.Members[1].Takeover = "c", false
	var want []PeerAddr
	for _, m := range s.view().Members {
		up, _ := m.Upstream()
		want = append(want, PeerAddr{Name: m.Name, APIURL: m.APIURL, Postgres: &up})
	}
	if got := s.Listens(); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}

func TestAStandbySaysWhetherTheLeaderRefusesIt(t *testing.T) {
	for refuses, want := range map[events.NodeName]bool{"a": true, "c": false} {
		s := takeoverDue()
		s.absorbHeartbeat(events.PulseChanged{Member: refuses, Pulse: events.PulseGone})
		if s.Refused() != want {
			t.Errorf("when %s does: %t", refuses, !want)
		}
	}
}

func TestOnlyAMemberThatMayLeadBeginsATakeover(t *testing.T) {
	s := takeoverDue()
	if begins, why := leaderDeadRule().when(s); !begins {
		t.Error(why)
	}
	s.Settings.Tags.NoFailover = true
	if begins, why := leaderDeadRule().when(s); begins || why != "tagged nofailover" {
		t.Error(why)
	}
}

func TestWhatTheOutcomeOfATakeoverLeaves(t *testing.T) {
	type left struct {
		leader  events.NodeName
		mayLand bool
	}
	for class, want := range map[events.Class]left{events.Done: {"b", false}, events.Refused: {"a", false}, events.Unknown: {"a", true}} {
		e := &effects{State: takeoverDue()}
		e.seize()
		e.outcomeSeize(events.ActionFinished{Class: class, Result: events.Result{Revision: 12}})
		if got := (left{e.syncKey().Leader, e.Failsafe.Landing != 0}); got != want {
			t.Errorf("%s: %+v", class, got)
		}
	}
}
