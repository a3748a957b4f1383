package fsm

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// trioReplica is b in a healthy cluster of three: a has led on timeline 1 for a minute, and b and c stream from it.
func trioReplica() *State {
	now := events.Instant(2 * time.Hour)
	began := now.Add(-time.Minute)
	s := &State{Self: "b", Phase: Following, Now: now, Since: began, Lease: Lease{ID: "lease-b"}}
	s.Settings = events.Settings{TTL: 30 * time.Second, LoopWait: 10 * time.Second, PrimaryStartTimeout: 5 * time.Minute}
	s.Store = StoreState{Known: true, Read: began, LeaderSince: began, ResumedAt: began, View: events.ClusterView{
		Revision:   10,
		Initialize: events.Initialize{Version: 1, SystemID: "7000000000000000001"},
		Leader:     events.Leader{Name: "a", Lease: "lease-a", Version: 2},
		Members:    []events.Member{trioMember("a", "primary"), trioMember("b", "replica"), trioMember("c", "replica")},
	}}
	s.Postgres = Postgres{Known: true, At: now, UpAt: began, Judged: began, StreamEnd: now, StreamedAt: now, Lasts: true}
	s.Postgres.State = events.PostgresState{
		Running: true, Ready: true, InRecovery: true, PID: 700, Timeline: 1, Received: 100, Replayed: 100,
		Streaming: true, Upstream: "a:5432", ConfiguredUpstream: "a:5432",
		Data: events.DataDir{
			Content: events.DataCluster, SystemID: "7000000000000000001", ID: "B", Standby: true, ControlState: "in archive recovery",
		},
	}
	return s
}

func trioMember(name, role string) events.Member {
	m := events.Member{
		Name: events.NodeName(name), Role: role, State: "running", Regent: "test", Timeline: 1,
		APIURL: "http://" + name + ":8008", ConnURL: "postgres://" + name + ":5432/postgres", DataID: events.DataID(strings.ToUpper(name)),
	}
	if role == "replica" {
		m.ReplicationState = "streaming"
	}
	return m
}

// trioWith is trioReplica after these changes.
func trioWith(changes ...func(*State)) func() *State {
	return func() *State {
		s := trioReplica()
		for _, change := range changes {
			change(s)
		}
		return s
	}
}

func trioAsIs(*State) {}

func trioNoLeader(s *State) { s.Store.View.Leader = events.Leader{} }

func trioPaused(s *State) { s.Settings.Pause, s.Pause.Revision = true, 3 }

func trioNoAnswer(s *State) { s.Postgres.State.Ready = false }

func trioStopped(s *State) {
	s.serverGone()
	s.Postgres.State.Data.ControlState = "shut down in recovery"
}

func trioEmptied(s *State) {
	s.Postgres.State = events.PostgresState{Data: events.DataDir{Content: events.DataEmpty}}
}

// trioNoStream makes the stream have ended a minute ago.
func trioNoStream(s *State) {
	s.Postgres.State.Streaming, s.Postgres.State.Upstream = false, ""
	s.Postgres.Lasts, s.Postgres.StreamEnd, s.Postgres.StreamedAt = false, s.Since, s.Since
}

// trioLocked gives b the leader lock, under a lease that was renewed just now.
func trioLocked(s *State) {
	s.Store.View.Leader = events.Leader{Name: "b", Lease: "lease-b", Version: 8}
	s.Holder, s.Lease = Holder{Revision: 8, Since: s.Since}, Lease{ID: "lease-b", TTL: s.Settings.TTL, Sent: s.Now, Leads: true}
}

// trioSynchronous makes b the synchronous standby of a.
func trioSynchronous(s *State) {
	s.Settings.Sync, s.Settings.TakeoverAfter = true, 3*time.Second
	s.Store.View.Sync = events.Sync{Version: 9, Leader: "a", Standbys: []events.NodeName{"b"},
		Data: []events.SyncData{{Member: "a", ID: "A", LSN: 80}, {Member: "b", ID: "B", LSN: 80}}}
}

// trioLeaderSilent makes b the synchronous standby, and ends a's heartbeats.
func trioLeaderSilent(s *State) {
	trioSynchronous(s)
	s.absorbHeartbeat(events.PulseChanged{Member: "a", Pulse: events.PulseSilent})
}

func trioVoted(s *State) {
	trioSynchronous(s)
	s.Vote = Vote{Stage: takeover.Given, Sync: 9}
}

// trioChosen is an operator's failover to b.
func trioChosen(s *State) {
	s.Store.View.Failover = events.FailoverRequest{Version: 10, Candidate: "b"}
}

// trioWithout removes a member's key from the store.
func trioWithout(name events.NodeName) func(*State) {
	return func(s *State) {
		s.Store.View.Members = slices.DeleteFunc(s.Store.View.Members, func(m events.Member) bool { return m.Name == name })
	}
}

// trioDoing has an operation under way.
func trioDoing(a Action) func(*State) {
	return func(s *State) { (&effects{State: s}).operate(a) }
}

// trioForkAt has a promoted to timeline 2 at that position.
func trioForkAt(at events.LSN) func(*State) {
	return func(s *State) {
		s.Store.View.History = events.History{Version: 5, Lines: []events.HistoryLine{{Timeline: 1, LSN: at}}}
		s.Store.View.Members[0].Timeline = 2
	}
}

// trioCases are changes to a state, each with the answer that is right after it.
type trioCases[T comparable] map[string]struct {
	change func(*State)
	want   T
}

func (cases trioCases[T]) check(t *testing.T, begin func() *State, ask func(*State) T) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		s := begin()
		cases[name].change(s)
		if got := ask(s); got != cases[name].want {
			t.Errorf("%s: got %+v, want %+v", name, got, cases[name].want)
		}
	}
}

// trioYes leaves out the reason of an answer.
func trioYes(ask func(*State) (bool, string)) func(*State) bool {
	return func(s *State) bool {
		yes, _ := ask(s)
		return yes
	}
}

// trioRule is the rule of that name in the state's phase.
func trioRule(s *State, id string) rule {
	rules := phaseRules(s.Phase)
	return rules[slices.IndexFunc(rules, func(r rule) bool { return r.id == id })]
}

func trioApplies(id string) func(*State) bool {
	return func(s *State) bool {
		r := trioRule(s, id)
		return (r.only == nil || r.only(s)) && trioYes(r.when)(s)
	}
}

func trioReason(id string) func(*State) string {
	return func(s *State) string {
		_, why := trioRule(s, id).when(s)
		return why
	}
}

func trioStatus(id string) func(*State) string {
	return func(s *State) string { return trioRule(s, id).status(s) }
}

// trioCarryOut does what the rule does, and returns its actions.
func trioCarryOut(s *State, id string) []Ordered {
	e := &effects{State: s}
	trioRule(s, id).do(e)
	return e.out
}

func TestAReplicaSaysThatItMayNotLeadOnlyIfThatIsSo(t *testing.T) {
	trioCases[bool]{
		"it may lead":          {trioAsIs, false},
		"it is nofailover too": {func(s *State) { s.Settings.Tags.NoFailover = true }, true},
	}.check(t, trioWith(trioNoLeader), func(s *State) bool { return strings.Contains(trioReason("following")(s), "may not") })
}

func TestAReplicaThatMayNotLeadHasTheUsualStatusUnderALeader(t *testing.T) {
	const usual = "no action. I am (b), a secondary, and following a leader (a)"
	trioCases[string]{
		"tagged nofailover":                 {func(s *State) { s.Settings.Tags.NoFailover = true }, usual},
		"not the synchronous standby":       {func(s *State) { trioSynchronous(s); s.Store.View.Sync.Standbys[0] = "c" }, usual},
		"the cluster may be a standby copy": {func(s *State) { s.Memory.Kind = kindStandby }, usual},
	}.check(t, trioReplica, trioStatus("following"))
}

func TestAStandbyThatAnOperationRestartsIsNotLost(t *testing.T) {
	trioCases[bool]{
		"it is down":                     {trioAsIs, true},
		"it is restarted to be detached": {trioDoing(Follow{Certain: true}), false},
	}.check(t, trioWith(trioStopped), trioApplies("postgres-lost"))
}

func TestAStandbyThatWasPromotedUnseenIsDetached(t *testing.T) {
	promoted := func(s *State) { s.Postgres.Wrote, s.Postgres.Judged = true, 0 }
	trioCases[bool]{
		"it has an upstream":              {trioAsIs, true},
		"it never was a primary":          {func(s *State) { s.Postgres.Wrote = false }, false},
		"its history was compared since":  {func(s *State) { s.Postgres.Judged = s.Store.LeaderSince }, false},
		"maintenance mode":                {trioPaused, false},
		"a standby cluster":               {func(s *State) { s.Settings.Standby = &events.StandbyCluster{} }, false},
		"PostgreSQL does not answer":      {trioNoAnswer, false},
		"an attempt has just failed":      {func(s *State) { s.Rejoin.NotBefore = s.Now + 1 }, false},
		"the pause after that just ended": {func(s *State) { s.Rejoin.NotBefore = s.Now }, true},
	}.check(t, trioWith(trioNoStream, promoted), trioApplies("promoted-meanwhile"))
}

func TestAStandbyBeyondTheForkHasItsHistoryCompared(t *testing.T) {
	trioCases[bool]{
		"it is beyond the fork":      {trioAsIs, true},
		"it is at the fork":          {trioForkAt(100), false},
		"it is before the fork":      {trioForkAt(101), false},
		"nobody leads":               {trioNoLeader, false},
		"PostgreSQL does not answer": {trioNoAnswer, false},
		"maintenance mode":           {trioPaused, false},
		"it may have to take over":   {trioLeaderSilent, false},
	}.check(t, trioWith(trioForkAt(99)), trioApplies("history-unsure"))
}

func TestHistoriesAreComparedBeforeANewLeaderIsFollowed(t *testing.T) {
	newLeader := func(s *State) { s.Postgres.State.ConfiguredUpstream, s.Postgres.Judged = "c:5432", s.Since-1 }
	notPromoted := func(s *State) { s.Store.View.Members[0].Role = "replica" }
	trioCases[bool]{
		"a primary with the same timeline number": {trioAsIs, true},
		"it was compared with this leader":        {func(s *State) { s.Postgres.Judged = s.Store.LeaderSince }, false},
		"the leader is still a standby":           {notPromoted, false},
		"the same, and b has never streamed":      {func(s *State) { notPromoted(s); s.Postgres.StreamEnd = 0 }, true},
		"the leader is the upstream already":      {func(s *State) { s.Postgres.State.ConfiguredUpstream = "a:5432" }, false},
		"PostgreSQL does not answer":              {trioNoAnswer, false},
		"it may have to take over":                {trioLeaderSilent, false},
	}.check(t, trioWith(trioNoStream, newLeader), trioApplies("history-unsure"))
}

func TestOnlyAFormerUpstreamIsLeftBeforeAComparison(t *testing.T) {
	trioCases[bool]{
		"the upstream is the leader":             {trioAsIs, false},
		"it may be: no address is published yet": {func(s *State) { s.Store.View.Members[0].ConnURL = "" }, false},
		"the upstream is another member":         {func(s *State) { s.Postgres.State.ConfiguredUpstream = "c:5432" }, true},
	}.check(t, trioWith(trioNoStream, trioForkAt(99)), func(s *State) bool {
		trioCarryOut(s, "history-unsure")
		return s.doing(Follow{})
	})
}

func TestWhenAStandbyGetsAnotherUpstream(t *testing.T) {
	trioCases[bool]{
		"another member leads":            {trioAsIs, true},
		"an attempt has just failed":      {func(s *State) { s.Rejoin.NotBefore = s.Now + 1 }, false},
		"the pause after that just ended": {func(s *State) { s.Rejoin.NotBefore = s.Now }, true},
		"tagged nostream":                 {func(s *State) { s.Settings.Tags.NoStream = true }, true},
		"the same, while nobody leads":    {func(s *State) { s.Settings.Tags.NoStream = true; trioNoLeader(s) }, false},
	}.check(t, trioWith(func(s *State) { s.Postgres.State.ConfiguredUpstream = "c:5432" }), trioApplies("leader-changed"))
}

func TestTheTagNostreamRestartsOnlyAServerThatCannotReloadItsUpstream(t *testing.T) {
	version := func(v int, nostream bool) func(*State) {
		return func(s *State) { s.Postgres.State.ServerVersion, s.Settings.Tags.NoStream = v, nostream }
	}
	trioCases[bool]{
		"PostgreSQL 12":                  {version(120022, true), true},
		"PostgreSQL 13":                  {version(130000, true), false},
		"PostgreSQL 12, without the tag": {version(120022, false), false},
		"PostgreSQL 12, in maintenance":  {func(s *State) { version(120022, true)(s); s.Settings.Pause = true }, false},
	}.check(t, trioReplica, func(s *State) bool { return trioCarryOut(s, "leader-changed")[0].Action.(Follow).Certain })
}

func TestWhenAMissingStreamIsLookedInto(t *testing.T) {
	trioCases[bool]{
		"no stream for a minute":         {trioAsIs, true},
		"a stream has just begun":        {func(s *State) { s.Postgres.State.Streaming = true }, false},
		"nobody leads":                   {trioNoLeader, false},
		"maintenance mode":               {trioPaused, false},
		"tagged nostream":                {func(s *State) { s.Settings.Tags.NoStream = true }, false},
		"the leader has no member key":   {trioWithout("a"), false},
		"the leader is not promoted yet": {func(s *State) { s.Store.View.Members[0].Role = "replica" }, false},
		"a query blocks replay":          {func(s *State) { s.Postgres.State.ReplayBlockedBy = "pid 12" }, false},
		"recovery_min_apply_delay":       {func(s *State) { s.Postgres.State.ReplayDelayed = true }, false},
		"a user has paused replay":       {func(s *State) { s.Postgres.State.ReplayPaused = true }, false},
		"PostgreSQL has paused it": {func(s *State) { s.Postgres.State.ReplayPaused, s.Postgres.State.Outgrown = true, "max_connections" },
			true},
	}.check(t, trioWith(trioNoStream), trioApplies("not-streaming"))
}

func TestWhenAStreamFromTheLeaderSparesAComparison(t *testing.T) {
	trioCases[bool]{
		"it streams from the leader":       {trioAsIs, true},
		"the walreceiver is only starting": {func(s *State) { s.Postgres.State.Streaming = false }, false},
		"it streams from another member":   {func(s *State) { s.Postgres.State.Upstream = "c:5432" }, false},
		"it has been a primary":            {func(s *State) { s.Postgres.Wrote = true }, false},
	}.check(t, trioReplica, (*State).streamsFromLeader)
}

func TestRemovedWALIsReportedOfARunningStandbyAndItsLeader(t *testing.T) {
	trioCases[bool]{
		"the leader has removed it": {trioAsIs, true},
		"a former leader had":       {func(s *State) { s.Rejoin.Leader = "c" }, false},
		"PostgreSQL is down":        {trioStopped, false},
	}.check(t, trioWith(trioNoStream, func(s *State) { s.Rejoin = RejoinWork{Gone: true, Leader: "a"} }), (*State).neededWALGone)
}

func TestNoRaceForATTLWhileAnotherMemberMayStillBePaused(t *testing.T) {
	resumed := trioReplica().Store.ResumedAt
	trioCases[events.Instant]{
		"all have resumed":             {trioAsIs, 0},
		"another one has not":          {func(s *State) { s.Store.View.Members[2].Pause = true }, resumed.Add(30 * time.Second)},
		"only b's own key is outdated": {func(s *State) { s.Store.View.Members[1].Pause = true }, 0},
		"no end of the mode was seen": {func(s *State) {
			s.Store.ResumedAt, s.Store.View.Members[2].Pause, s.Pause.Left = 0, true, &events.Member{Name: "a"}
		}, 0},
	}.check(t, trioWith(trioNoLeader), (*State).resumedEnd)
}

func TestAPromotionAvoidsTheTimelinesThatOthersHaveBegun(t *testing.T) {
	lines := []events.HistoryLine{{Timeline: 1, LSN: 50}, {Timeline: 2, LSN: 70}}
	for timeline, want := range map[events.Timeline][]events.HistoryLine{1: lines, 2: lines[1:], 3: nil} {
		s := trioReplica()
		s.Store.View.History, s.Postgres.State.Timeline = events.History{Version: 5, Lines: lines}, timeline
		if got := s.takenTimelines(); !slices.Equal(got, want) {
			t.Errorf("from timeline %d: got %v, want %v", timeline, got, want)
		}
	}
}
