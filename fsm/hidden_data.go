package fsm

import (
	"time"
)

// hiddenRule stops a standby whose data directory was mounted over or replaced, so that it rejoins with the visible data.
// PostgreSQL would otherwise overwrite that data's control file. Without a leader it keeps running, because it may have
// the only copy of some commits.
func hiddenRule() rule {
	return rule{
		id: "data-hidden", only: func(s *State) bool { return s.pg().Hidden != "" && !s.unseen() },
		when: func(s *State) (bool, string) {
			return reasonFor(s.otherLeads() && !s.Settings.Pause, s.pg().Hidden, "there is no leader, or maintenance mode is on")
		},
		do:     func(e *effects) { e.operate(Stop{Mode: "immediate", Patience: 5 * time.Second}) },
		status: says("stopping PostgreSQL, to start it on the data that is now in data_dir"),
	}
}
