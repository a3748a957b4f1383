package takeover

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const then = events.Instant(time.Hour)

// cutOffPrimary is a. It has heard nothing from the store, b or c for just takeover_after. Its commits wait for any one of b and c.
func cutOffPrimary() *Situation {
	k := events.Sync{Version: 8, Leader: "a", Standbys: []events.NodeName{"b", "c"}, Quorum: 1}
	s := &Situation{
		Self: "a", Now: then.Add(3 * time.Second), Sync: k, Contact: then, Holds: 7, Leading: true, Postgres: &events.PostgresState{},
		Settings: &events.Settings{Sync: true, TakeoverAfter: 3 * time.Second},
		View: &events.ClusterView{Leader: events.Leader{Name: "a"}, Sync: k, Members: []events.Member{
			{Name: "a", Role: "primary", Takeover: true, ConnURL: "postgres://a:5432/postgres"},
			{Name: "b", Takeover: true}, {Name: "c", Takeover: true, ConnURL: "postgres://c:5432/postgres"},
		}},
	}
	for _, n := range k.Standbys {
		s.Heard = append(s.Heard, Heard{Last: events.PulseChanged{Member: n, Pulse: events.PulseSilent}, Since: then, Once: true})
	}
	return s
}

// abandonedStandby is b in the same cluster. Neither it nor c has heard of a for just takeover_after, and its question is open.
func abandonedStandby() *Situation {
	s := cutOffPrimary()
	s.Self, s.Holds, s.Leading, s.Heard[0].Last.Member = "b", 0, false, "a"
	s.Absorb(events.PulseChanged{Member: "c", Pulse: events.PulseBeats, Misses: "a"})
	s.Heard[0].Question, s.View.Members[1].LeaderCheck = Question{Sync: 8, Open: true, Posted: then.Add(1500 * time.Millisecond)}, 8
	return s
}

func hearsC(s *Situation) { s.Absorb(events.PulseChanged{Member: "c", Pulse: events.PulseBeats}) }

func losesC(s *Situation) { s.Absorb(events.PulseChanged{Member: "c", Pulse: events.PulseSilent}) }

type cases[T comparable] map[string]struct {
	change func(*Situation)
	want   T
}

func (all cases[T]) check(t *testing.T, start func() *Situation, result func(*Situation) T) {
	t.Helper()
	for name, c := range all {
		s := start()
		c.change(s)
		if got := result(s); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWhyAStandbyTakesOverOrWaits(t *testing.T) {
	cases[string]{
		"c confirms it":        {func(*Situation) {}, "no member has heard of a for 3s"},
		"c hears the leader":   {hearsC, "c may still reach a"},
		"c is unreachable too": {losesC, "a has not been unreachable for long enough"},
		"WAL still arrives":    {func(s *Situation) { s.Heard[0].Confirmed = s.Now }, "the leader is not known to be unreachable"},
		"b itself was frozen":  {(*Situation).AfterFreeze, "the leader is not known to be unreachable"},
		"the store is down":    {func(s *Situation) { s.StoreDown = true }, "the DCS does not answer"},
		"a was stopping":       {func(s *Situation) { s.View.Members[0].Role = "demoted" }, "no member has heard of a for 3s"},
		"a was not promoted yet": {func(s *Situation) { s.View.Members[0].Role = "replica" },
			"waiting for the leader's lease to expire: no primary has written the sync key"},
		"there is no sync key": {func(s *Situation) { s.View.Sync = events.Sync{} },
			"waiting for the leader's lease to expire: synchronous mode is off"},
	}.check(t, abandonedStandby, func(s *Situation) string {
		_, why := s.LeaderDead()
		return why
	})
}

func TestWhatEndsAVote(t *testing.T) {
	follows := func(s *Situation) { s.Postgres.Running, s.Postgres.ConfiguredUpstream = true, "a:5432" }
	stopped := func(upstream string) func(*Situation) {
		return func(s *Situation) {
			s.View.Leader, *s.Postgres = events.Leader{}, events.PostgresState{Data: events.DataDir{Upstream: upstream}}
		}
	}
	cases[[2]Stage]{
		"time does not":                         {func(s *Situation) { s.Now = s.Now.Add(time.Hour) }, [2]Stage{Assumed, Given}},
		"another version of the key ends both":  {func(s *Situation) { s.View.Sync.Version++ }, [2]Stage{}},
		"an upstream ends only an assumed one":  {follows, [2]Stage{"", Given}},
		"also without a leader lock":            {func(s *Situation) { follows(s); s.View.Leader = events.Leader{} }, [2]Stage{"", Given}},
		"also in the files of a stopped server": {stopped("a:5432"), [2]Stage{"", Given}},
		"not if they name another standby":      {stopped("c:5432"), [2]Stage{Assumed, Given}},
		"not if they name none":                 {stopped(""), [2]Stage{Assumed, Given}},
	}.check(t, abandonedStandby, func(s *Situation) [2]Stage {
		assumed, given := Vote{Stage: Assumed, Sync: 8}, Vote{Stage: Given, Sync: 8}
		assumed.Review(s)
		given.Review(s)
		return [2]Stage{assumed.Stage, given.Stage}
	})
}

// The minor releases of May 2025 were the first in which commits wait before the checkpointer has read synchronous_standby_names.
func TestWhichServersWaitForStandbysFromTheirStart(t *testing.T) {
	for _, first := range []int{130021, 140018, 150013, 160009, 170005} {
		if WaitsFromTheStart(first-1) || !WaitsFromTheStart(first) {
			t.Errorf("%d is not the first of its major version", first)
		}
	}
	if WaitsFromTheStart(120022) || !WaitsFromTheStart(180000) {
		t.Error("no release of 12 does, and every release of 18")
	}
}

func TestOnlySynchronousStandbysCountAsUnreachable(t *testing.T) {
	s := cutOffPrimary()
	s.Sync.Standbys, s.Sync.Quorum = []events.NodeName{"b"}, 0
	if got := s.unreachedStandbys(0); !slices.Equal(got, []events.NodeName{"b"}) {
		t.Errorf("the sync key names b, and %v count", got)
	}
}

// The primary is at position 100, and looks at pg_stat_replication twice.
func TestWhatShowsThatAnUnreachableStandbyStillStreams(t *testing.T) {
	at := func(flushed events.LSN) []events.StandbyState {
		return []events.StandbyState{{Name: "b", State: "streaming", Flushed: flushed}}
	}
	unreachable, neverReached, answers := Heard{Since: then, Once: true}, Heard{Since: then}, Heard{Once: true}
	for name, c := range map[string]struct {
		heard         Heard
		before, after []events.StandbyState
		noted         bool
	}{
		"it has flushed more":                 {unreachable, at(80), at(90), true},
		"it has everything, as before":        {unreachable, at(100), at(100), false},
		"it has only just connected":          {unreachable, nil, at(90), false},
		"it has disconnected":                 {unreachable, at(80), nil, false},
		"never reached, with nothing to do":   {neverReached, at(100), at(100), true},
		"never reached, and stuck behind":     {neverReached, at(99), at(99), false},
		"one that answers needs no such sign": {answers, at(80), at(90), false},
	} {
		s := cutOffPrimary()
		c.heard.Last.Member = "b"
		s.Heard = []Heard{c.heard}
		s.Postgres.Position, s.Postgres.Standbys = 100, c.after
		s.PrimaryUp = true
		s.NoteFlow(events.PostgresState{Standbys: c.before}, s.Now)
		if (s.Heard[0].Confirmed == s.Now) != c.noted {
			t.Errorf("%s: a confirmation is noted: %v", name, !c.noted)
		}
	}
}

func TestASilentStandbyIsLostOnlyAfterTheStoreHasAnswered(t *testing.T) {
	answered := func(ago time.Duration) func(*Situation) {
		return func(s *Situation) {
			s.CheckOwnLink()
			s.Contact = then.Add(events.PulseLate)
			s.CheckOwnLink()
			s.Now = s.Now.Add(ago)
		}
	}
	byDefault := func(ago time.Duration) func(*Situation) {
		return func(s *Situation) {
			s.Settings.TakeoverAfter, s.Now = 10*time.Second, then.Add(8*time.Second)
			answered(ago)(s)
		}
	}
	cases[int]{
		"the store is silent too":         {func(*Situation) {}, 0},
		"it answered an earlier read":     {func(s *Situation) { s.Contact = then.Add(events.PulseLate - 1) }, 0},
		"it has answered all along":       {func(s *Situation) { s.Contact = s.Now }, 2},
		"b refuses connections":           {func(s *Situation) { s.Heard[0].Last.Pulse = events.PulseGone }, 1},
		"only a leader asks":              {func(s *Situation) { s.Leading = false }, 2},
		"it answered a moment ago":        {answered(500*time.Millisecond - 1), 0},
		"it answered long enough ago":     {answered(500 * time.Millisecond), 2},
		"heartbeats may be connecting":    {byDefault(reconnectWithin - 1), 0},
		"heartbeats would have been back": {byDefault(reconnectWithin), 2},
	}.check(t, cutOffPrimary, func(s *Situation) int {
		s.CheckOwnLink()
		return len(s.LostStandbys())
	})
}

func TestAPrimaryWakesWhenItsLastStandbyHasBeenUnreachableForLongEnough(t *testing.T) {
	cases[events.Instant]{
		"c confirmed WAL a second later":       {func(*Situation) {}, then.Add(4 * time.Second)},
		"not while it demotes":                 {func(s *Situation) { s.Leading = false }, 0},
		"not when b alone could not take over": {hearsC, 0},
	}.check(t, cutOffPrimary, func(s *Situation) (last events.Instant) {
		s.Heard[1].Confirmed = then.Add(time.Second)
		for _, d := range s.CutOffDue() {
			last = max(last, d)
		}
		return last
	})
}

func TestHowLongAStandbyExpectsToWait(t *testing.T) {
	cases[[2]time.Duration]{
		"in the sync key":     {func(*Situation) {}, [2]time.Duration{3 * time.Second, 5 * time.Second}},
		"outside of it":       {func(s *Situation) { s.View.Sync.Standbys = nil }, [2]time.Duration{}},
		"in maintenance mode": {func(s *Situation) { s.Settings.Pause = true }, [2]time.Duration{}},
	}.check(t, abandonedStandby, func(s *Situation) (waits [2]time.Duration) {
		waits[0], waits[1] = s.Waits()
		return waits
	})
}

func TestAPrimaryWaitsAsLongAsItsOnlyStandbyWould(t *testing.T) {
	s := cutOffPrimary()
	s.Sync.Quorum, s.Heard, s.Contact = 0, s.Heard[:1], then.Add(time.Second)
	if due := s.CutOffDue(); !s.AtRisk() || !slices.Equal(due, []events.Instant{then.Add(6 * time.Second), then.Add(5 * time.Second)}) {
		t.Errorf("at risk: %t, due: %v", s.AtRisk(), due)
	}
}

func TestALeaderThatWasJustRefusedLooksForAQuestion(t *testing.T) {
	refused := func(ago time.Duration) func(*Situation) {
		return func(s *Situation) { s.Heard[0].Last.Pulse, s.Now = events.PulseGone, then.Add(ago) }
	}
	cases[events.Instant]{
		"while an answer may be in time":    {refused(2*answerWithin - 1), then.Add(answerRetry)},
		"afterwards":                        {refused(2 * answerWithin), then.Add(time.Second)},
		"b alone could not take over":       {func(s *Situation) { refused(0)(s); hearsC(s) }, 0},
		"both have only just fallen silent": {func(s *Situation) { s.Now = then }, 0},
	}.check(t, cutOffPrimary, (*Situation).ContactDue)
}

func cutOffInFailsafe() *Situation {
	s := cutOffPrimary()
	s.Settings.Failsafe, s.Settings.TakeoverInFailsafe = true, true
	s.View.Failsafe = events.Failsafe{Version: 4, Members: []events.FailsafeMember{{Name: "a"}}}
	for i := range s.View.Members {
		s.View.Members[i].TakeoverInFailsafe = true
	}
	return s
}

func TestWhenFailsafeModeAllowsATakeover(t *testing.T) {
	cases[bool]{
		"all have the setting":     {func(*Situation) {}, true},
		"this member lacks it":     {func(s *Situation) { s.Settings.TakeoverInFailsafe = false }, false},
		"another lacks it":         {func(s *Situation) { s.View.Members[2].TakeoverInFailsafe = false }, false},
		"there is no key yet":      {func(s *Situation) { s.View.Failsafe = events.Failsafe{} }, false},
		"a key is left without it": {func(s *Situation) { s.Self, s.Settings.Failsafe = "b", false }, false},
	}.check(t, cutOffInFailsafe, func(s *Situation) bool { return s.Bars() == "" })
}

func TestInFailsafeModeOnlyASuccessorStopsAPrimary(t *testing.T) {
	cases[[3]bool]{
		"silence":     {func(*Situation) {}, [3]bool{true, false, false}},
		"a successor": {func(s *Situation) { s.Heard[0].Last.Leads = 9 }, [3]bool{true, true, false}},
	}.check(t, cutOffInFailsafe, func(s *Situation) [3]bool {
		cutOff, _ := s.CutOff()
		return [3]bool{cutOff, s.AtRisk(), s.CutOffDue() != nil}
	})
}
