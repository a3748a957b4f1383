package fsm

import "github.com/pgregent/regent/events"

// Serves reports whether clients should connect to this member at that time: it leads, its server is up in the leader's
// role, and no stop has been ordered.
func (s *State) Serves(now events.Instant) bool {
	up := s.Phase == Leading && s.primaryUp() || s.Phase == Relaying && s.standbyUp()
	return up && s.Leads(now) && !s.doing(Stop{})
}

// AtLeisure reports whether a stop of the leader's server may wait for its clients at that time. That is so while the
// server works and does not have to be fenced (S2).
func (s *State) AtLeisure(now events.Instant) bool {
	return s.holds() && now.Before(s.fenceAt()) && !s.Keeper.Fencing && s.pg().Running && s.pg().Ready
}
