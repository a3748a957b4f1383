package fsm

import (
	"time"
)

// Some parameters must be as high on a standby as they were on the primary that wrote the WAL. When they were raised, and
// the primary was restarted first, PostgreSQL 14 and later pause the replay until the standby is restarted too, and
// can't promote it; earlier ones shut down. Each start of a standby takes the values that the WAL asks for.

// outgrownRule restarts a standby whose replay stands still for that, before anything is made of it. A pause that a person
// made stays. It also restarts one for the logical slots that it has fetched.
func outgrownRule() rule {
	return rule{
		id: "outgrown", trigger: ParametersOutgrown,
		when: func(s *State) (bool, string) {
			outgrown, text := s.outgrown()
			switch {
			case !outgrown:
				return false, text
			case s.busy() || s.unseen():
				return false, "an operation is under way, or what it left has not been seen"
			default:
				return true, text
			}
		},
		do: func(e *effects) {
			e.countCopyRestart()
			e.beginRestart()
		},
		status: func(*State) string { return "restart initiated" },
	}
}

func (s *State) outgrown() (bool, string) {
	switch why := s.pg().Outgrown; {
	case s.outlivedPin():
		return true, "PostgreSQL was pinned to a timeline, and follows the leader's later one only after a restart"
	case why == "" && s.standbyUp() && len(s.pg().SlotCopies) > 0:
		return s.copyRestart()
	case why == "" || !s.standbyUp():
		return false, "replay isn't held up by parameters"
	case s.Settings.Pause && !s.believes(): // else somebody wants it to lead
		return false, "maintenance mode is on, and replay stands still until somebody restarts PostgreSQL: " + why
	default:
		return true, "the primary's parameters were raised, and replay stands still until PostgreSQL is restarted: " + why
	}
}

// outgrownWithin is how long after the start of the primary its standbys are looked at more often: whether it has outgrown
// them shows when they have replayed the first of its WAL.
const outgrownWithin = 5 * time.Second

// mayOutgrow reports whether the primary was restarted just now.
func (s *State) mayOutgrow() bool {
	return s.standbyUp() && s.Postgres.Absent != 0 && s.Now < s.Postgres.Absent.Add(outgrownWithin)
}

// noteAbsence notes when the leader's PostgreSQL was last seen not to run.
func (s *State) noteAbsence() {
	if m, ok := s.view().Member(s.leader().Name); ok && s.otherLeads() && m.State != "running" {
		s.Postgres.Absent = s.Now
	}
}
