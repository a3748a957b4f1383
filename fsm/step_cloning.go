package fsm

import (
	"fmt"
)

func cloningRules() []rule {
	return []rule{
		shutdownRule(),
		{
			id: "source-gone", trigger: CloneFailed,
			when: func(s *State) (bool, string) {
				_, there := s.view().Member(s.Rejoin.Source)
				leaderGone := s.Rejoin.Source == s.Rejoin.Leader && !there
				succeeded := s.otherLeads() && s.leader().Name != s.Rejoin.Source
				switch {
				case !s.doing(Clone{}):
					return false, "no copy is under way"
				case s.Rejoin.Source == "":
					return false, "the copy's source is a backup"
				case !leaderGone || !succeeded:
					return false, "the copy's source has not been replaced"
				default:
					// A connection to a dead host can hang for hours. Only a leader's missing key counts: that a replica's agent is
					// gone says nothing about its PostgreSQL.
					return true, fmt.Sprintf("the copy's source %s is gone, and %s leads", s.Rejoin.Source, s.leader().Name)
				}
			},
			do: func(e *effects) {
				e.abandon()
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(0)
			},
			status: cloneFailedStatus,
		},
		{
			id: "copying", when: func(s *State) (bool, string) {
				if !s.doing(Clone{}) {
					return false, "no copy is under way"
				}
				if s.Rejoin.Source == "" {
					return true, "restoring a backup"
				}
				return true, "copying from " + string(s.Rejoin.Source)
			},
			status: func(s *State) string { return "bootstrap " + cloneSourceText(s) + " in progress" },
		},
		{
			id: "cloned", trigger: Cloned,
			when: func(s *State) (bool, string) {
				return reasonFor(s.Rejoin.Stage == rejoinCloned, "the copy is complete", "the copy is not complete")
			},
			do: func(e *effects) {
				e.Rejoin.enter(rejoinStart)
				e.operate(StartStandby{Upstream: e.firstUpstream()})
			},
			status: func(s *State) string {
				if s.Rejoin.Method == "" { // in the journal of an earlier release
					return "replica has been created using basebackup"
				}
				return "replica has been created using " + s.Rejoin.Method
			},
		},
		{
			id: "failed", trigger: CloneFailed,
			when: func(s *State) (bool, string) { return true, "the copy failed: " + s.Rejoin.Why },
			do: func(e *effects) {
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(e.Now.Add(backoff(e.Rejoin.Clones)))
			},
			status: cloneFailedStatus,
		},
	}
}

func cloneFailedStatus(s *State) string {
	return "failed to bootstrap " + cloneSourceText(s)
}
