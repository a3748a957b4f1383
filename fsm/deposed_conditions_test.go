package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// b has taken the leader key from a, whose member key is gone. z led before a, and has not been seen since.
func TestWhichFormerLeadersAreTold(t *testing.T) {
	remembers := func(s *State) {
		s.Memory = Memory{Leader: "a", Version: 2, Members: []events.Member{trioMember("d", "replica")},
			Departed: []events.Member{trioMember("a", "primary")}, Deposed: []Deposed{{Leader: events.Leader{Name: "z"}, At: s.Now}}}
	}
	registered := func(role string) func(*State) {
		return func(s *State) { s.Store.View.Members = append(s.view().Members, trioMember("a", role)) }
	}
	trioCases[string]{
		"both":                         {trioAsIs, "za"},
		"a still has a primary's key":  {registered("primary"), "za"},
		"a is back as a replica":       {registered("replica"), "z"},
		"a is a Patroni":               {func(s *State) { s.Memory.Departed[0].Regent = "" }, "z"},
		"a leads again":                {func(s *State) { s.Store.View.Leader.Name = "a" }, "z"},
		"a's key was no older":         {func(s *State) { s.Memory.Version = 8 }, "z"},
		"a's key was in another store": {func(s *State) { s.Memory.Version = 0 }, "z"},
		"z was replaced a day ago":     {func(s *State) { s.Memory.Deposed[0].At = s.Now.Add(-tellDeposedFor) }, "a"},
		"b's own lease is over":        {func(s *State) { s.Now = s.fenceAt() }, ""},
	}.check(t, trioWith(trioLocked, trioWithout("a"), remembers), func(s *State) (names string) {
		s.Memory.noteDeposed(s.view(), s.Now)
		for _, d := range s.Tells() {
			names += string(d.Leader.Name)
		}
		return names
	})
}

func TestOnlyAMemberThatHoldsTheNamedKeyIsDeposed(t *testing.T) {
	leasedCases[bool]{
		"it holds that key":      {func(*State) {}, true},
		"it has given it up too": {func(s *State) { s.Holder = Holder{} }, false},
	}.check(t, cutOffPrimary, func(e *effects) bool {
		e.order(RenewLease{Lease: e.Lease.ID})
		e.absorbDeposed(events.LeaseLost{Cause: events.LossTaken, Lease: e.leader().Lease, Version: e.keyVersion()})
		if forgot := !e.InFlight(RenewLease{}); forgot != (e.Holder.Lost == events.LossTaken) {
			t.Errorf("the renewal is forgotten: %v, and the lock is lost by %q", forgot, e.Holder.Lost)
		}
		return e.Holder.Lost == events.LossTaken
	})
}
