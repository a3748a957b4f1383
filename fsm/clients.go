package fsm

import "github.com/pgregent/regent/events"

// Serves reports whether the cluster's clients belong here at that time: the member leads, its server is up in the
// role that goes with that, and no stop has been decided.
func (s *State) Serves(now events.Instant) bool {
	up := s.Phase == Leading && s.primaryUp() || s.Phase == Relaying && s.standbyUp()
	return up && s.Leads(now) && !s.doing(Stop{})
}

// AtLeisure reports whether a stop of the leader's server may wait for its clients at that time: it works, and nothing
// asks for it to be fenced (S2).
func (s *State) AtLeisure(now events.Instant) bool {
	return s.holds() && now.Before(s.fenceAt()) && !s.Keeper.Fencing && s.pg().Running && s.pg().Ready
}
