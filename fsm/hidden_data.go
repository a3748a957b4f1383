package fsm

import (
	"cmp"
	"time"
)

// hiddenRule stops a standby whose data directory was mounted over, replaced or deleted, so that it rejoins with the visible data.
// PostgreSQL would otherwise overwrite that data's control file. Without a leader it keeps running, because it may have
// the only copy of some commits.
func hiddenRule() rule {
	return rule{
		id: "data-hidden", only: func(s *State) bool { return (s.pg().Hidden != "" || s.runsWithoutData()) && !s.observationOutdated() },
		when: func(s *State) (bool, string) {
			why := cmp.Or(s.pg().Hidden, "the data directory was deleted while PostgreSQL ran")
			return reasonFor(s.otherLeads() && !s.Settings.Pause, why, "there is no leader, or maintenance mode is on")
		},
		do:     func(e *effects) { e.operate(Stop{Mode: "immediate", Patience: 5 * time.Second}) },
		status: says("stopping PostgreSQL, to start it on the data that is now in data_dir"),
	}
}

// runsWithoutData reports whether the data was deleted under a server, which no longer answers. PostgreSQL itself takes up to
// a minute to notice that.
func (s *State) runsWithoutData() bool {
	p := s.pg()
	deleted := dataDirEmpty(s) && p.Hidden == "" && p.Data.Problem == ""
	return p.Running && !p.Ready && deleted
}
