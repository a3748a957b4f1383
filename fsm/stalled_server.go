package fsm

import "github.com/pgregent/regent/events"

// whyServerCannotWork returns why this member's server can't work although it runs, or "" if no such cause is known.
func (s *State) whyServerCannotWork() string {
	if s.Stall.Cause == events.StallFull || s.Stall.Cause == events.StallBlocked {
		return ""
	}
	return s.Stall.Why
}

// stalledRule replaces a primary that runs and can't work. One that accepts no new session can still be shut down
// cleanly, so nothing is lost. One whose volume hangs has to be killed.
func stalledRule() rule {
	return rule{
		id: "stalled", trigger: PrimaryStalled,
		only: func(s *State) bool {
			restartsStandby := s.Phase == Restarting && !s.Restart.Primary
			return s.whyServerCannotWork() != "" && s.mayActAsLeader() && !restartsStandby
		},
		when: func(s *State) (bool, string) {
			why := s.Stall.Why
			switch {
			case !s.Stall.Failed:
				return false, why + ", for less than regent.stall_timeout"
			case s.Settings.Pause:
				return false, why + ", but maintenance mode is on"
			case len(s.handover(s.pg().Standbys).Candidates()) == 0 && (s.Phase != Promoting || !s.othersCanLead()):
				return false, why + ", but no replica can take over"
			default:
				return true, why + ", for regent.stall_timeout, and a replica can take over"
			}
		},
		do: func(e *effects) {
			w := DemoteWork{Why: e.Stall.Why, Mode: "kill"}
			if e.Stall.Cause == events.StallSessions && e.primaryUp() {
				w.Mode, w.HandOff = "fast", true
			}
			e.beginDemotion(w)
		},
		status: says("demoting self because PostgreSQL cannot work"),
	}
}

func stallingRule() rule {
	return rule{
		id: "stalling", only: func(s *State) bool { return s.whyServerCannotWork() != "" },
		when: func(s *State) (bool, string) {
			_, text := stalledRule().when(s)
			return true, text
		},
		status: func(s *State) string { return "PostgreSQL cannot work: " + s.Stall.Why },
	}
}
