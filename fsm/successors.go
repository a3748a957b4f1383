package fsm

import "github.com/pgregent/regent/events"

// Successors returns the members to which this leader would hand over in a switchover without a candidate, the best
// first. The map says why each other member is not among them.
func (s *State) Successors() ([]events.NodeName, map[events.NodeName]string) {
	standbys, excluded := s.pg().Standbys, map[events.NodeName]string{}
	for _, m := range s.view().Members {
		switch why := s.handover(standbys).Obstacle(m); {
		case m.Name == s.Self:
		case why != "":
			excluded[m.Name] = why
		case s.situation().Outsider(m.Name):
			excluded[m.Name] = "is not a synchronous standby"
		}
	}
	return s.handover(standbys).Candidates(), excluded
}
