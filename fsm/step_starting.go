package fsm

func startingRules() []rule {
	return []rule{
		shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(), rogueRule(), adoptRule(), reinitRule(),
		{
			id: "up", trigger: ReplicaStarted,
			when: func(s *State) (bool, string) {
				if !s.standbyUp() || s.observationOutdated() {
					return false, "PostgreSQL does not answer in recovery yet"
				}
				return true, "PostgreSQL answers, in recovery"
			},
			do:     func(e *effects) { e.Rejoin.started() },
			status: secondaryStatus,
		},
		leaderAppearedRule(),
		wrongUpstreamRule(),
		{
			id: "coming-up", when: func(s *State) (bool, string) {
				return reasonFor(s.observationOutdated() || s.pg().Running, "PostgreSQL is starting", "PostgreSQL is down, and no start is under way")
			},
			status: says("starting as a secondary"),
		},
		{
			id: "failed", trigger: StartFailed,
			when: always("PostgreSQL did not come up"),
			do: func(e *effects) {
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(e.Now.Add(backoff(e.Rejoin.Starts)))
			},
			status: says("failed to start postgres"),
		},
	}
}
