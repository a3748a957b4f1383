package fsm

import (
	"reflect"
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
		"it does not lead any more":              {func(s *State) { s.loseLock(events.LossExpired) }, false},
	}.check(t, cutOffPrimary, func(e *effects) bool { return e.CutOff(e.Now) })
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
		"it has given the key up itself":        {func(s *State) { leads(12)(s); s.loseLock(events.LossTaken) }, ""},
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

func TestAPrimaryThatIsCutOffStopsAndKeepsTheLeaderKey(t *testing.T) {
	e := cutOffPrimary()
	if e.CutOff(e.Now - 1) {
		t.Error("it was cut off a moment earlier")
	}
	trioCarryOut(e.State, "cut-off")
	if d := e.Demote; d.Mode != "fast" || !d.Keep || !d.CutOff || d.Why == "" || e.Holder.Lost != events.LossExpired {
		t.Errorf("%+v, %+v", d, e.Holder)
	}
	if got := trioStatus("cut-off")(e.State); got != "demoted self because DCS is not accessible and I was a leader" {
		t.Error(got)
	}
}

// questionedPrimary is cutOffPrimary after a renewal. b waits for its answer, and b's connection is still listed.
func questionedPrimary() *effects {
	e := cutOffPrimary()
	e.Lease.Sent, e.Sync.TriedAt, e.Takeover.Checked, e.Store.View.Members[1].LeaderCheck = e.Now, e.Now, e.Now, 8
	e.Postgres.State.Position, e.Postgres.State.Standbys = 100, []events.StandbyState{{Name: "b", Flushed: 90}}
	return e
}

func TestALeaderAnswersWithTheSyncKeyAsItIs(t *testing.T) {
	due := func(s *State) { s.Now = s.Now.Add(200 * time.Millisecond) }
	leasedCases[bool]{
		"it has just tried":           {func(*State) {}, false},
		"a moment later":              {due, true},
		"also after a failed call":    {func(s *State) { due(s); s.Store.RetryAt = s.Now + 1 }, true},
		"not at the end of its lease": {func(s *State) { s.Now = s.fenceAt() }, false},
	}.check(t, questionedPrimary, func(e *effects) bool {
		e.Store.View.Sync.Data = []events.SyncData{{Member: "a", ID: "A", LSN: 80}}
		e.keepAnswering()
		e.Sync.Writing.Version = 8
		return reflect.DeepEqual(e.Sync.Writing, e.syncKey())
	})
}

func TestWhatALeaderWithoutItsStandbysLooksAt(t *testing.T) {
	type looks struct {
		orders string
		unsure bool
	}
	leasedCases[looks]{
		"it has just looked":       {func(*State) {}, looks{}},
		"the stream is due":        {func(s *State) { s.Now = s.Now.Add(375 * time.Millisecond) }, looks{ObservePostgres{}.Kind(), false}},
		"its own link may be down": {func(s *State) { cutOffHearsC(s); s.Lease.Sent = leasedAt }, looks{"refresh-view", true}},
	}.check(t, questionedPrimary, func(e *effects) looks {
		e.keepContact()
		e.keepContact() // orders nothing twice
		return looks{leasedOrders(e), e.Hears("b").Unsure}
	})
}

func TestWhenALeaderWithoutItsStandbysWakes(t *testing.T) {
	e := questionedPrimary()
	for name, ms := range map[string]time.Duration{"answer": 200, "flow": 375, "contact": 1000, "cut_off": 3000} {
		if d := e.takeoverDeadlines(); !slices.Contains(d, SetTimer{name, e.Now.Add(ms * time.Millisecond)}) {
			t.Errorf("no %s in %d ms: %v", name, ms, d)
		}
	}
}

// Neither has ever been reached. c has all WAL, and b confirms no more.
func TestAnObservationShowsWhichStreamsWork(t *testing.T) {
	e := questionedPrimary()
	e.Takeover.Heard[0].Once, e.Takeover.Heard[1].Once = false, false
	e.Postgres.State.Standbys = append(e.pg().Standbys, events.StandbyState{Name: "c", Flushed: 100, Replayed: 1})
	e.Postgres.State.Standbys[0].Replayed = 1
	e.entry.Event = events.PostgresObserved{State: e.Postgres.State, Began: e.Now}
	absorb(e)
	if len(e.Takeover.Stalls) != 1 || e.Hears("b").Confirmed != 0 || e.Hears("c").Confirmed != e.Now {
		t.Errorf("%+v", e.Takeover)
	}
}
