package fsm

// demotingRules carry a demotion out. The phase Rejoining decides what comes next.
func demotingRules() []rule {
	return append(append([]rule{shutdownRule()}, giveUpRules()...), rule{
		id: "demoted", trigger: Demoted,
		when: func(s *State) (bool, string) {
			if s.Demote.Keep && s.holdsLock() {
				return true, "PostgreSQL is down, and the leader lock is kept"
			}
			return true, "PostgreSQL is down, and this member no longer holds the leader lock"
		},
		do:     (*effects).endDemotion,
		status: says("demoted self"),
	})
}
