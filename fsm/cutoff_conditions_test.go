package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// cutOffPrimary has heard nothing from the store, b or c for just takeover_after. Its commits wait for any one of b and c.
func cutOffPrimary() *effects {
	e := leasedPrimary()
	e.Settings.Sync, e.Settings.TakeoverAfter = true, 3*time.Second
	e.Now = leasedAt.Add(e.Settings.TakeoverAfter)
	e.Store.View.Members = []events.Member{
		{Name: "a", Role: "primary", Takeover: true}, {Name: "b", Takeover: true}, {Name: "c", Takeover: true},
	}
	e.Store.View.Sync = events.Sync{Version: 8, Leader: "a", Standbys: []events.NodeName{"b", "c"}, Quorum: 1}
	for _, n := range e.Store.View.Sync.Standbys {
		e.Takeover.Heard = append(e.Takeover.Heard,
			Heard{Last: events.PulseChanged{Member: n, Pulse: events.PulseSilent}, Since: leasedAt, Once: true})
	}
	return e
}

func cutOffHearsC(s *State) {
	s.absorbHeartbeat(events.PulseChanged{Member: "c", Pulse: events.PulseBeats})
}

// S37.
func TestWhenAPrimaryMayHaveBeenReplaced(t *testing.T) {
	leasedCases[bool]{
		"nobody has answered for takeover_after": {func(*State) {}, true},
		"the store answered a moment later":      {func(s *State) { s.Store.Read++ }, false},
		"c answered a moment later":              {func(s *State) { s.Takeover.Heard[1].Since++ }, false},
		"c confirmed WAL a moment later":         {func(s *State) { s.Takeover.Heard[1].Confirmed = leasedAt + 1 }, false},
		"c answers, and b alone is no quorum":    {func(s *State) { cutOffHearsC(s); s.Now = leasedAt.Add(10 * time.Second) }, false},
		"maintenance mode allows no takeover":    {leasedPause, false},
		"it does not lead any more":              {func(s *State) { s.lose(events.LossExpired) }, false},
	}.check(t, cutOffPrimary, func(e *effects) bool { return e.CutOff(e.Now) })
}

func TestOnlySynchronousStandbysCountAsUnreachable(t *testing.T) {
	e := cutOffPrimary()
	e.Store.View.Sync.Standbys, e.Store.View.Sync.Quorum = []events.NodeName{"b"}, 0
	if got := e.unreached(e.Now, 0); !slices.Equal(got, []events.NodeName{"b"}) {
		t.Errorf("the sync key names b, and %v count", got)
	}
}

// The primary is at position 100, and looks at pg_stat_replication twice.
func TestWhatShowsThatAnUnreachableStandbyStillStreams(t *testing.T) {
	at := func(flushed events.LSN) []events.StandbyState {
		return []events.StandbyState{{Name: "b", State: "streaming", Flushed: flushed}}
	}
	unreachable, neverReached, answers := Heard{Since: leasedAt, Once: true}, Heard{Since: leasedAt}, Heard{Once: true}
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
		e := cutOffPrimary()
		c.heard.Last.Member = "b"
		e.Takeover.Heard = []Heard{c.heard}
		e.Postgres.State.Position, e.Postgres.State.Standbys = 100, c.after
		e.Postgres.State.Running, e.Postgres.State.Ready = true, true
		if e.noteFlow(events.PostgresState{Standbys: c.before}, e.Now); (e.Hears("b").Confirmed == e.Now) != c.noted {
			t.Errorf("%s: a confirmation is noted: %v", name, !c.noted)
		}
	}
}

func TestAPrimaryWithoutItsStandbysReadsTheStoreEveryThirdOfTakeoverAfter(t *testing.T) {
	leasedCases[string]{
		"just before a third":  {func(s *State) { s.Now = leasedAt.Add(2*time.Second - 1) }, ""},
		"after a third":        {func(s *State) { s.Now = leasedAt.Add(2 * time.Second) }, "refresh-view"},
		"not while it demotes": {func(s *State) { s.Phase = Demoting }, ""},
	}.check(t, cutOffPrimary, func(e *effects) string {
		e.Store.Read = leasedAt.Add(time.Second)
		e.keepContact()
		return leasedOrders(e)
	})
}

func TestAStandbyThatIsHeardAgainGetsTimeToStream(t *testing.T) {
	returned := func() *effects {
		e := cutOffPrimary()
		e.checkOwnLink()
		cutOffHearsC(e.State)
		return e
	}
	stream := func(state string, flushed events.LSN) func(*State) {
		return func(s *State) {
			s.Postgres.State.Standbys = []events.StandbyState{{Name: "c", State: state, Flushed: flushed}}
		}
	}
	leasedCases[bool]{
		"it has just returned":  {func(*State) {}, true},
		"almost 2 s ago":        {func(s *State) { s.Now = s.Now.Add(2*time.Second - 1) }, true},
		"2 s ago":               {func(s *State) { s.Now = s.Now.Add(2 * time.Second) }, false},
		"it streams":            {stream("streaming", 1), false},
		"it catches up":         {stream("catchup", 1), true},
		"it confirmed nothing":  {stream("streaming", 0), true},
		"it was never silent":   {func(s *State) { s.Takeover.Heard[1].Sure = 0 }, false},
		"it is not synchronous": {func(s *State) { s.Store.View.Sync.Standbys = []events.NodeName{"b"} }, false},
	}.check(t, returned, (*effects).streamsMayReturn)
}

func TestASilentStandbyIsLostOnlyAfterTheStoreHasAnswered(t *testing.T) {
	answered := func(ago time.Duration) func(*State) {
		return func(s *State) {
			e := effects{State: s}
			e.checkOwnLink()
			e.Store.Read = leasedAt.Add(events.PulseLate)
			e.checkOwnLink()
			s.Now = s.Now.Add(ago)
		}
	}
	byDefault := func(ago time.Duration) func(*State) {
		return func(s *State) {
			s.Settings.TakeoverAfter, s.Now = 10*time.Second, leasedAt.Add(8*time.Second)
			answered(ago)(s)
		}
	}
	leasedCases[int]{
		"the store is silent too":         {func(*State) {}, 0},
		"it answered an earlier read":     {func(s *State) { s.Store.Read = leasedAt.Add(events.PulseLate - 1) }, 0},
		"it has answered all along":       {func(s *State) { s.Store.Read = s.Now }, 2},
		"b refuses connections":           {func(s *State) { s.Takeover.Heard[0].Last.Pulse = events.PulseGone }, 1},
		"only a leader asks":              {func(s *State) { s.Phase = Following }, 2},
		"it answered a moment ago":        {answered(500*time.Millisecond - 1), 0},
		"it answered long enough ago":     {answered(500 * time.Millisecond), 2},
		"heartbeats may be connecting":    {byDefault(reconnectWithin - 1), 0},
		"heartbeats would have been back": {byDefault(reconnectWithin), 2},
	}.check(t, cutOffPrimary, func(e *effects) int {
		e.checkOwnLink()
		return len(e.lostStandbys())
	})
}

func TestAPrimaryWakesWhenItsLastStandbyHasBeenUnreachableForLongEnough(t *testing.T) {
	leasedCases[events.Instant]{
		"c confirmed WAL a second later":       {func(*State) {}, leasedAt.Add(4 * time.Second)},
		"not while it demotes":                 {func(s *State) { s.Phase = Demoting }, 0},
		"not when b alone could not take over": {cutOffHearsC, 0},
	}.check(t, cutOffPrimary, func(e *effects) (last events.Instant) {
		e.Takeover.Heard[1].Confirmed = leasedAt.Add(time.Second)
		for _, d := range e.cutOffDeadlines() {
			last = max(last, d.At)
		}
		return last
	})
}

// The primary hears both standbys, and has led since revision 7.
func TestAPrimaryStopsWhenItHearsOfASuccessor(t *testing.T) {
	leads := func(rev events.Revision) func(*State) {
		return func(s *State) {
			s.absorbHeartbeat(events.PulseChanged{Member: "b", Pulse: events.PulseBeats, Leads: rev})
		}
	}
	leasedCases[string]{
		"b took the key later":                  {leads(12), "the heartbeats of b say that it has taken over"},
		"b still believes in an earlier key":    {leads(5), ""},
		"the same revision is of another store": {leads(7), ""},
		"maintenance mode allows no takeover":   {func(s *State) { leads(12)(s); leasedPause(s) }, ""},
		"it has given the key up itself":        {func(s *State) { leads(12)(s); s.lose(events.LossTaken) }, ""},
	}.check(t, cutOffPrimary, func(e *effects) string {
		cutOffHearsC(e.State)
		rule := cutOffRule()
		stops, why := rule.when(e.State)
		if stops != rule.only(e.State) || stops != e.CutOff(e.Now) {
			t.Errorf("the rule and the health checks disagree: %s", why)
		}
		if !stops {
			return ""
		}
		return why
	})
}
