package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

// raceQuorum is election with a clock, a lease and addresses. The leader key has just become free, and b may take it.
func raceQuorum() *State {
	s := election()
	s.Now = events.Instant(time.Hour)
	s.Settings.TTL, s.Settings.LoopWait, s.Settings.MaximumLagOnFailover = 10*time.Second, 2*time.Second, 1000
	s.Since, s.Memory.Free, s.Store.Read, s.Race.Began, s.Race.Stage = s.Now, s.Now, s.Now, s.Now, raceCompare
	s.Lease = Lease{ID: "L", TTL: s.Settings.TTL, Sent: s.Now}
	s.Store.View.Members = []events.Member{raceMember("a"), raceMember("c")}
	s.Store.View.Initialize, s.Postgres.State.Data.SystemID = events.Initialize{Version: 1, SystemID: testSystemID}, testSystemID
	return s
}

// raceSync is the same race where commits waited for both b and c, so that no votes are needed.
func raceSync() *State {
	s := raceQuorum()
	s.Store.View.Sync.Quorum, s.Vote, s.Race.Peers[0].Detached = 0, Vote{}, nil
	return s
}

// raceAsync is the same race without synchronous mode.
func raceAsync() *State {
	s := raceSync()
	s.Settings.Sync, s.Store.View.Sync, s.Race.Sync, s.Race.Peers[0].SyncSeen = false, events.Sync{}, 0, 0
	return s
}

func raceMember(n events.NodeName) events.Member {
	return events.Member{Name: n, APIURL: "http://" + string(n), ConnURL: "postgres://" + string(n) + ":5432/postgres", Regent: "test"}
}

// raceStandby is the answer of a standby on the first timeline.
func raceStandby(n events.NodeName, at events.LSN) events.Peer {
	return events.Peer{Name: n, Reachable: true, Answered: true, Timeline: 1, Position: at, DataID: events.DataID(strings.ToUpper(string(n)))}
}

// raceRequest writes the failover key: a switchover if it names the leader, else a failover.
func raceRequest(s *State, leader, candidate events.NodeName) {
	s.Store.View.Failover, s.Store.AskedAt = events.FailoverRequest{Version: 3, Leader: leader, Candidate: candidate}, s.Now
}

// raceCases are changes of a state and of its first peer's answer, each with the answer that a question must get afterwards.
type raceCases map[string]struct {
	change func(s *State, c *events.Peer)
	want   bool
}

func (cases raceCases) check(t *testing.T, base func() *State, question string, ask func(*State) bool) {
	t.Helper()
	for name, c := range cases {
		s := base()
		c.change(s, &s.Race.Peers[0])
		if got := ask(s); got != c.want {
			t.Errorf("%s: %s: %v, want %v", name, question, got, c.want)
		}
	}
}

func raceUnchanged(*State, *events.Peer) {}

// raceAnswer leaves out the reason that comes with an answer.
func raceAnswer(ask func(*State) (bool, string)) func(*State) bool {
	return func(s *State) bool {
		yes, _ := ask(s)
		return yes
	}
}

// raceOfPeer asks about the first peer.
func raceOfPeer(ask func(*succession.Race, events.Peer) bool) func(*State) bool {
	return func(s *State) bool { return ask(s.race(), s.Race.Peers[0]) }
}

// raceHolds asks package succession about the race.
func raceHolds(ask func(*succession.Race) bool) func(*State) bool {
	return func(s *State) bool { return ask(s.race()) }
}

// raceVerdict is raceAnswer for a question to package succession.
func raceVerdict(ask func(*succession.Race) (bool, string)) func(*State) bool {
	return raceAnswer(func(s *State) (bool, string) { return ask(s.race()) })
}

// raceOrders returns the actions of one type that do orders.
func raceOrders[A Action](s *State, do func(*effects)) (out []A) {
	e := &effects{State: s}
	do(e)
	for _, o := range e.out {
		if a, ok := o.Action.(A); ok {
			out = append(out, a)
		}
	}
	return out
}

func raceRule(id string) rule {
	rules := racingRules()
	return rules[slices.IndexFunc(rules, func(r rule) bool { return r.id == id })]
}

func raceUnderWay(s *State, a Action) { (&effects{State: s}).operate(a) }

func TestARaceIsNotLostWhileItsTakeoverMayStillSucceed(t *testing.T) {
	raceCases{
		"the leader is heard again": {func(s *State, _ *events.Peer) { s.Takeover.Heard = nil }, true},
		"the same, after the takeover was sent": {func(s *State, _ *events.Peer) {
			s.Takeover.Heard, s.Flight = nil, []Flight{{Kind: SeizeLeader{}.Kind()}}
		}, false},
	}.check(t, takeoverDue, "the race is lost", raceAnswer(raceRule("lost").when))
}

func TestARaceGoesOnWhileTheStandbyStreamsFromSomebody(t *testing.T) {
	raceCases{
		"from a primary without an agent": {func(s *State, _ *events.Peer) { s.Race.Kept = true }, false},
		"from a member that is ahead":     {func(s *State, _ *events.Peer) { s.Race.Source = "c" }, false},
		"the upstream is being changed":   {func(s *State, _ *events.Peer) { s.Race.Source = "c"; raceUnderWay(s, Follow{}) }, true},
	}.check(t, raceAsync, "the race waits", raceAnswer(raceRule("asking").when))
}

func TestARoundOfARaceReadsTheStoreOnce(t *testing.T) {
	raceCases{
		"the last read is older than the round": {func(s *State, _ *events.Peer) { s.Store.Read-- }, true},
		"it was sent as the round began":        {raceUnchanged, false},
	}.check(t, raceAsync, "the store is read", func(s *State) bool { return len(raceOrders[RefreshView](s, raceRule("asking").do)) > 0 })
}

func TestMissingVotesAreAskedForQuicklyAtTheBeginningOfARace(t *testing.T) {
	for name, c := range map[string]struct {
		base       func() *State
		age, retry time.Duration
	}{
		"a vote is missing at the beginning": {raceQuorum, raceRetry - 1, voteRetry},
		"it is still missing later":          {raceQuorum, raceRetry, raceRetry},
		"no votes are needed":                {raceAsync, 0, raceRetry},
	} {
		s := c.base()
		s.Now, s.Race.Peers[0].Position = s.Now.Add(c.age), 200
		raceRule("defer").do(&effects{State: s})
		if got := s.Race.RetryAt.Sub(s.Now); got != c.retry {
			t.Errorf("%s: the next round is in %s, want %s", name, got, c.retry)
		}
	}
}

func TestTheTimeBehindAPeerCountsOnlyWhileNothingElseIsWaitedFor(t *testing.T) {
	s := raceAsync()
	s.Race.Peers[0].Position = 150
	first := s.Now
	for range 2 {
		raceRule("defer").do(&effects{State: s})
		if s.Race.Waits || s.Race.Ahead != first {
			t.Errorf("behind c since %d, want %d; it waits for somebody else: %v", s.Race.Ahead, first, s.Race.Waits)
		}
		s.Now = s.Now.Add(time.Second)
	}
	s.Store.View.Status.Final = plannedStop().Store.View.Status.Final
	raceRule("defer").do(&effects{State: s})
	if !s.Race.Waits || s.Race.Ahead != 0 {
		t.Errorf("without the end of a planned stop it waits: %v, and counts from %d", s.Race.Waits, s.Race.Ahead)
	}
}

func TestARaceRemembersTheUpstreamThatItFirstLeft(t *testing.T) {
	for name, c := range map[string]struct {
		race     RaceWork
		upstream string
	}{
		"the first time":                     {RaceWork{}, "a:5432"},
		"after catching up from c":           {RaceWork{Former: "a:5432", Source: "c"}, "c:5432"},
		"after following a again has failed": {RaceWork{Former: "a:5432", Kept: true}, ""},
	} {
		e := &effects{State: raceAsync()}
		e.Race, e.Postgres.State.ConfiguredUpstream = c.race, c.upstream
		e.beginRace()
		if e.Race.Former != "a:5432" {
			t.Errorf("%s: it has left %q", name, e.Race.Former)
		}
	}
}

func TestOnlyItsOwnLivingPrimaryIsFollowedAgainAfterMaintenanceMode(t *testing.T) {
	base := func() *State {
		s := raceSync()
		s.Pause.Left, s.Race.Orphan, s.Race.Former = new(raceMember("a")), "a", "a:5432"
		return s
	}
	raceCases{
		"it has answered as a primary":        {raceUnchanged, true},
		"no primary has answered":             {func(s *State, _ *events.Peer) { s.Race.Orphan = "" }, false},
		"another primary has answered":        {func(s *State, _ *events.Peer) { s.Race.Orphan = "c" }, false},
		"this standby had another upstream":   {func(s *State, _ *events.Peer) { s.Race.Former = "c:5432" }, false},
		"this standby has voted":              {func(s *State, _ *events.Peer) { s.Vote = Vote{Stage: takeover.Given, Sync: 9} }, false},
		"a vote was assumed, and never given": {func(s *State, _ *events.Peer) { s.Vote = Vote{Stage: takeover.Assumed, Sync: 9} }, true},
	}.check(t, base, "a is followed", func(s *State) bool { return len(raceOrders[Follow](s, (*effects).keepOrphan)) > 0 })
}

func TestAFreezeBeginsNoRace(t *testing.T) {
	e := &effects{State: raceAsync()}
	e.Phase, e.Race = Following, RaceWork{}
	e.staleRace()
	if !reflect.DeepEqual(e.Race, RaceWork{}) {
		t.Errorf("a following standby has the race %+v", e.Race)
	}
}

func TestWhomARaceAsks(t *testing.T) {
	for name, c := range map[string]struct {
		base   func() *State
		change func(*State)
		asked  []events.NodeName
	}{
		"a member that has left": {raceAsync, func(s *State) { s.Memory.Departed = []events.Member{raceMember("d")} },
			[]events.NodeName{"a", "c", "d"}},
		"a takeover asks neither that nor the silent leader": {takeoverDue,
			func(s *State) { s.Memory.Departed = []events.Member{raceMember("d")} }, []events.NodeName{"c"}},
		"a leader whose keys were removed": {raceAsync, func(s *State) {
			s.Store.Ousted, s.Store.View.Members = new(raceMember("a")), s.Store.View.Members[1:]
		}, []events.NodeName{"c", "a"}},
		"the same is asked once if it is remembered": {raceAsync, func(s *State) {
			s.Store.Ousted, s.Store.View.Members, s.Memory.Members = new(raceMember("a")), nil, []events.Member{raceMember("a")}
		}, []events.NodeName{"a"}},
		"the same without a REST API": {raceAsync, func(s *State) {
			s.Store.Ousted, s.Store.View.Members = &events.Member{Name: "a"}, s.Store.View.Members[1:]
		}, []events.NodeName{"c"}},
	} {
		s := c.base()
		c.change(s)
		var asked []events.NodeName
		for _, p := range raceOrders[ProbePeers](s, (*effects).probe)[0].Peers {
			asked = append(asked, p.Name)
		}
		if !slices.Equal(asked, c.asked) {
			t.Errorf("%s: it asks %v, want %v", name, asked, c.asked)
		}
	}
}

func TestASynchronousStandbyDoesNotWaitLongForAnswers(t *testing.T) {
	if got := raceOrders[ProbePeers](raceSync(), (*effects).probe)[0].Timeout; got != probeTimeout {
		t.Errorf("a synchronous standby waits %s", got)
	}
	if got := raceOrders[ProbePeers](raceAsync(), (*effects).probe)[0].Timeout; got != slowProbeTimeout {
		t.Errorf("a standby that may lack commits waits %s", got)
	}
}

func TestALongRaceWaitsForASlowVoter(t *testing.T) {
	s := raceQuorum()
	s.Now = s.Since.Add(time.Minute)
	if got := raceOrders[ProbePeers](s, (*effects).probe)[0].Timeout; got != slowestProbeTimeout {
		t.Errorf("after a minute, the peers get %s", got)
	}
}

func TestAStandbyThatCatchesUpChecksItsOwnPositionInEachRound(t *testing.T) {
	raceCases{
		"it is detached":    {raceUnchanged, false},
		"it streams from c": {func(s *State, _ *events.Peer) { s.Race.Source = "c" }, true},
	}.check(t, raceAsync, "PostgreSQL is observed", func(s *State) bool { return len(raceOrders[ObservePostgres](s, (*effects).probe)) > 0 })
}

// raceDefers checks in which cases b leaves the leader key to others.
func raceDefers(t *testing.T, base func() *State, cases raceCases) {
	t.Helper()
	cases.check(t, base, "b stands back", raceVerdict((*succession.Race).MustDefer))
}

func TestARequestedCandidateGoesFirstUnlessASwitchoverWouldLoseCommits(t *testing.T) {
	raceDefers(t, raceAsync, raceCases{
		"no request":                         {raceUnchanged, false},
		"a switchover to one with the same":  {func(s *State, _ *events.Peer) { raceRequest(s, "a", "c") }, true},
		"a switchover to one that is behind": {func(s *State, c *events.Peer) { raceRequest(s, "a", "c"); c.Position-- }, false},
		"a switchover to an older timeline": {func(s *State, _ *events.Peer) { raceRequest(s, "a", "c"); s.Postgres.State.Timeline = 2 },
			false},
		"a failover to one that is behind":    {func(s *State, c *events.Peer) { raceRequest(s, "", "c"); c.Position-- }, true},
		"a failover to one tagged nofailover": {func(s *State, c *events.Peer) { raceRequest(s, "", "c"); c.Tags.NoFailover = true }, false},
	})
	onlyB := func(s *State) { s.Store.View.Sync.Standbys = []events.NodeName{"b"} }
	raceDefers(t, raceSync, raceCases{
		"a switchover to a synchronous standby":   {func(s *State, _ *events.Peer) { raceRequest(s, "a", "c") }, true},
		"a switchover to an asynchronous standby": {func(s *State, _ *events.Peer) { raceRequest(s, "a", "c"); onlyB(s) }, false},
		"a failover to an asynchronous standby":   {func(s *State, _ *events.Peer) { raceRequest(s, "", "c"); onlyB(s) }, true},
	})
	raceDefers(t, raceQuorum, raceCases{
		"a switchover to a timeline that gets no votes": {func(s *State, c *events.Peer) {
			raceRequest(s, "a", "c")
			d := raceStandby("d", 100)
			c.Timeline, d.Detached = 2, c.Detached
			s.Store.View.Sync.Standbys, s.Race.Peers = []events.NodeName{"b", "c", "d"}, append(s.Race.Peers, d)
		}, false},
	})
}

func TestAFormerLeaderStandsBackForAnyoneWhoHasEverything(t *testing.T) {
	raceDefers(t, raceAsync, raceCases{
		"c has the same":            {func(s *State, _ *events.Peer) { raceRequest(s, "b", "") }, true},
		"c is behind":               {func(s *State, c *events.Peer) { raceRequest(s, "b", ""); c.Position-- }, false},
		"c is on an older timeline": {func(s *State, _ *events.Peer) { raceRequest(s, "b", ""); s.Postgres.State.Timeline = 2 }, false},
		"only d was asked for":      {func(s *State, _ *events.Peer) { raceRequest(s, "b", "d") }, false},
	})
}

func TestAFailoverEndsTheCandidatesWaitsAndASwitchoverDoesNot(t *testing.T) {
	silent := func(c *events.Peer) { *c = events.Peer{Name: "c"} }
	raceDefers(t, raceAsync, raceCases{
		"a switchover while c does not answer": {func(s *State, c *events.Peer) { raceRequest(s, "a", "b"); silent(c) }, true},
		"a failover while c does not answer":   {func(s *State, c *events.Peer) { raceRequest(s, "", "b"); silent(c) }, false},
		"a failover while c is ahead and tagged nofailover": {func(s *State, c *events.Peer) {
			raceRequest(s, "", "b")
			c.Position, c.Tags.NoFailover = 200, true
		}, false},
	})
	raceDefers(t, forgottenUpstream, raceCases{
		"a switchover while the upstream may be a primary": {func(s *State, _ *events.Peer) { raceRequest(s, "a", "b") }, true},
		"a failover while the upstream may be a primary":   {func(s *State, _ *events.Peer) { raceRequest(s, "", "b") }, false},
	})
	raceDefers(t, raceSync, raceCases{
		"a failover in synchronous mode, with nothing to fetch": {func(s *State, _ *events.Peer) { raceRequest(s, "", "b") }, false},
	})
}

// That takes a journal that was written under another name, and remembers this name as the last leader's.
func TestAMemberDoesNotStandBackForItsOwnAnswer(t *testing.T) {
	s := raceAsync()
	s.Race.Peers[0].Name = "b"
	if first, why := s.race().Outranked(); first {
		t.Error(why)
	}
	raceRequest(s, "", "b")
	if better, why := s.race().MustDefer(); better {
		t.Error(why)
	}
}

func TestWhoseWALKeepsAMemberFromLeading(t *testing.T) {
	raceDefers(t, raceAsync, raceCases{
		"c is ahead":               {func(_ *State, c *events.Peer) { c.Position++ }, true},
		"c is on a newer timeline": {func(_ *State, c *events.Peer) { c.Timeline++ }, true},
		"the same, but it lags too far to lead": {func(s *State, c *events.Peer) {
			c.Timeline, c.Position, s.Store.View.Status.Optime = 2, 99, 1100
		}, false},
		"c is ahead, and has not led for a ttl": {func(s *State, c *events.Peer) {
			c.Position, s.Race.Ahead = 101, s.Now.Add(-s.Settings.TTL)
		}, false},
		"b's timeline is not known": {func(s *State, _ *events.Peer) { s.Postgres.State.Timeline = 0 }, false},
	})
	raceDefers(t, raceSync, raceCases{
		"a synchronous standby is ahead": {func(_ *State, c *events.Peer) { c.Position++ }, true},
		"the same, with restored data":   {func(_ *State, c *events.Peer) { c.Position, c.DataID = 101, "restored" }, false},
		"the former leader is ahead":     {func(s *State, c *events.Peer) { s.Postgres.StreamEnd = s.Now; *c = raceStandby("a", 101) }, false},
		"a member outside the sync key":  {func(_ *State, c *events.Peer) { *c = raceStandby("d", 101) }, false},
		"the same, running as a primary": {func(_ *State, c *events.Peer) { *c = raceStandby("d", 101); c.Primary = true }, true},
	})
}

func TestCheckTimelineBarsAMemberOnAnOlderTimeline(t *testing.T) {
	base := func() *State {
		s := raceAsync()
		s.Settings.CheckTimeline, s.Store.View.History = true, events.History{Version: 4, Lines: []events.HistoryLine{{Timeline: 1, LSN: 100}}}
		return s
	}
	raceDefers(t, base, raceCases{
		"on an older timeline":      {raceUnchanged, true},
		"on the cluster's timeline": {func(s *State, _ *events.Peer) { s.Postgres.State.Timeline = 2 }, false},
		"on an unknown timeline":    {func(s *State, _ *events.Peer) { s.Postgres.State.Timeline = 0 }, false},
		"check_timeline is off":     {func(s *State, _ *events.Peer) { s.Settings.CheckTimeline = false }, false},
		"in a standby cluster":      {func(s *State, _ *events.Peer) { s.Settings.Standby = &events.StandbyCluster{} }, false},
	})
}

func TestWhomMaximumLagOnFailoverBars(t *testing.T) {
	base := func() *State {
		s := raceSync()
		s.Store.View.Status.Optime = 1101
		return s
	}
	raceCases{
		"a synchronous standby":     {raceUnchanged, false},
		"an asynchronous standby":   {func(s *State, _ *events.Peer) { s.Store.View.Sync.Standbys = []events.NodeName{"c"} }, true},
		"synchronous mode is off":   {func(s *State, _ *events.Peer) { s.Settings.Sync = false }, true},
		"it lags by just the limit": {func(s *State, _ *events.Peer) { s.Settings.Sync, s.Store.View.Status.Optime = false, 1100 }, false},
		"in a standby cluster": {func(s *State, _ *events.Peer) { s.Settings.Sync, s.Settings.Standby = false, &events.StandbyCluster{} },
			false},
	}.check(t, base, "b lags too far", func(s *State) bool { return s.situation().TooFarBehind("b", 100) })
}

func TestOnlyASynchronousStandbyDisregardsWhatItsFormerLeaderHasMore(t *testing.T) {
	base := func() *State {
		s := raceSync()
		s.Race.Peers[0] = raceStandby("a", 101)
		return s
	}
	raceCases{
		"the former leader is ahead":    {raceUnchanged, true},
		"it is not ahead":               {func(_ *State, a *events.Peer) { a.Position = 100 }, false},
		"it is on an older timeline":    {func(s *State, _ *events.Peer) { s.Postgres.State.Timeline = 2 }, false},
		"another standby is ahead":      {func(_ *State, p *events.Peer) { *p = raceStandby("c", 101) }, false},
		"synchronous mode is off":       {func(s *State, _ *events.Peer) { s.Settings.Sync = false }, false},
		"b was an asynchronous standby": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Standbys = []events.NodeName{"c"} }, false},
	}.check(t, base, "its further WAL was never acknowledged", raceOfPeer((*succession.Race).FormerLeader))
}

func TestOnlyAPeerThatCanLeadGetsAHeadStart(t *testing.T) {
	base := func() *State {
		s := raceSync()
		s.Race.Peers[0].Tags.FailoverPriority = 5
		return s
	}
	raceCases{
		"a higher failover_priority": {raceUnchanged, true},
		"it is a primary":            {func(_ *State, c *events.Peer) { c.Primary = true }, false},
		"it is not in the sync key":  {func(s *State, _ *events.Peer) { s.Store.View.Sync.Standbys = []events.NodeName{"b"} }, false},
		"its data was restored":      {func(_ *State, c *events.Peer) { c.DataID = "restored" }, false},
		"it is on an older timeline": {func(s *State, _ *events.Peer) { s.Postgres.State.Timeline = 2 }, false},
		"its promotion has failed":   {func(s *State, _ *events.Peer) { s.Store.View.Members[1].Unfit = "failed" }, false},
		"so has b's":                 {func(s *State, _ *events.Peer) { s.Store.View.Members[1].Unfit, s.Unfit.Count = "failed", 1 }, true},
	}.check(t, base, "c goes first", raceVerdict((*succession.Race).Outranked))
}

func TestTheWinnerOfARaceKeepsAScheduledSwitchover(t *testing.T) {
	raceCases{
		"a request for now": {func(s *State, _ *events.Peer) { raceRequest(s, "a", "c") }, true},
		"a scheduled one": {func(s *State, _ *events.Peer) {
			raceRequest(s, "a", "c")
			s.Store.View.Failover.ScheduledAt = "2030-01-01T00:00:00Z"
		}, false},
	}.check(t, raceAsync, "the failover key is cleared",
		func(s *State) bool { return len(raceOrders[ClearFailover](s, (*effects).answerRequest)) > 0 })
}

func TestTheStatusOfARaceTellsMissingVotesFromABetterPeer(t *testing.T) {
	for name, c := range map[string]struct {
		base          func() *State
		at            events.LSN
		verdict, want string
	}{
		"before the first verdict":    {raceQuorum, 100, "", "comparing with"},
		"a vote is missing":           {raceQuorum, 100, "why", "not promoting yet: why"},
		"the missing voter is ahead":  {raceQuorum, 101, "why", "following a different leader"},
		"a peer is given first place": {raceAsync, 100, "why", "comparing with"},
		"a peer is ahead":             {raceAsync, 101, "why", "following a different leader"},
	} {
		s := c.base()
		s.Race.Peers[0], s.Race.Verdict = raceStandby("c", c.at), c.verdict
		s.Race.Stage, s.Race.Holdup = raceWait, s.race().Holdup()
		if got := raceStatus(s); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
