package fsm

func initRules() []rule {
	return []rule{
		shutdownRule(),
		{
			id: "world-observed", trigger: WorldObserved,
			when: func(s *State) (bool, string) {
				switch {
				case !s.Postgres.Known:
					return false, "PostgreSQL has not been observed yet"
				case !s.Keeper.Up:
					return false, "the keeper is not connected yet"
				case !s.storeWasRead():
					// A watch's first view may be this node's own stale copy of the store. The member's role must follow from the
					// current state.
					return false, "the DCS has not answered a linearizable read yet"
				default:
					return true, "the DCS and PostgreSQL have been observed"
				}
			},
			do: func(e *effects) {
				e.suspectUpstream()
				e.assumeVote()
			},
		},
		{
			// The keeper stops an armed primary in time. One that is neither armed nor confirmed by the store may be a second
			// primary.
			id: "unclaimed-primary", trigger: PrimaryUnclaimed,
			when: func(s *State) (bool, string) {
				switch {
				case !s.Postgres.Known || !s.Keeper.Up || !s.primaryUp():
					return false, "no primary is known to run here"
				case s.pauseConfirmed():
					return false, "the keeper was disarmed for maintenance mode"
				case s.Keeper.Armed:
					return false, "the keeper has a deadline"
				case s.phaseAge() < s.Settings.TTL:
					return false, "the agent has waited for the DCS for less than a ttl"
				default:
					return true, "PostgreSQL accepts writes, and for a whole ttl the DCS has not confirmed that this member leads"
				}
			},
			do:     demotes("fast", "the DCS has not confirmed that this primary leads"),
			status: says("demoted self because DCS is not accessible and I was a leader"),
		},
		{
			id: "waiting", when: func(s *State) (bool, string) {
				if s.Store.Why != "" {
					return true, "waiting for the DCS: " + s.Store.Why
				}
				return true, "waiting for the first observations"
			},
			do: func(e *effects) {
				if !e.storeWasRead() {
					e.readStore() // no read is needed while only PostgreSQL or the keeper is missing
				}
			},
			status: says("waiting for the DCS"),
		},
	}
}
