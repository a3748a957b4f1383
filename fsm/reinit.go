package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// An operator can have a member reinitialized: its server is stopped, and a new copy replaces its data. The request
// survives a restart of the agent (RejoinWork, S21), so an agent that is killed between the two steps continues.

func (e *effects) absorbReinit(ev events.ReinitRequested) {
	if text := e.refuseReinit(ev.Force); text != "" {
		e.order(Respond{ID: ev.ID, Text: text})
		return
	}
	if e.Op != nil {
		e.abandon()
	}
	e.Rejoin.askReinit(ev.FromLeader)
	e.order(Respond{ID: ev.ID, OK: true, Text: "reinitialize started"})
}

func (s *State) refuseReinit(force bool) string {
	switch {
	case s.holds() || s.leader().Name == s.Self:
		return "I am the leader, can not reinitialize"
	case !s.otherLeads():
		return "Cluster has no leader, can not reinitialize"
	case s.Phase == Restarting:
		return "restart already in progress"
	case !reinitable(s.Phase):
		return fmt.Sprintf("PostgreSQL can't be reinitialized while the member is %s", s.Phase)
	case force:
		return ""
	case s.Rejoin.Reinit || s.Phase == Cloning:
		return "reinitialize already in progress"
	case s.doing(Rewind{}):
		return "pg_rewind already in progress"
	case s.doing(StartStandby{}):
		return "start already in progress"
	default:
		return ""
	}
}

func reinitable(p Phase) bool {
	switch p {
	case Joining, Cloning, Starting, Following, Rejoining:
		return true
	default:
		return false
	}
}

// reinitRule leaves a phase in which the server would keep running. The clone rules of the phase Rejoining do the rest.
func reinitRule() rule {
	return rule{
		id: "reinitialize", trigger: ReinitAccepted,
		when: func(s *State) (bool, string) {
			switch {
			case !s.Rejoin.Reinit:
				return false, "no reinitialization was requested"
			case !s.otherLeads():
				return false, "a reinitialization was requested, but there is no leader to copy from"
			default:
				return true, "an operator asked for a reinitialization"
			}
		},
		status: says("reinitialize in progress"),
	}
}

// reinitWaitingRule keeps the other rejoin steps from running while there is no member to copy from.
func reinitWaitingRule() rule {
	return rule{
		id: "reinitialize-waiting", when: func(s *State) (bool, string) {
			if !s.Rejoin.Reinit {
				return false, "no reinitialization was requested"
			}
			_, text := s.cloneable()
			return true, "an operator asked for a reinitialization: " + text
		},
		status: says("reinitialize in progress"),
	}
}
