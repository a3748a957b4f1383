package fsm

import (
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
