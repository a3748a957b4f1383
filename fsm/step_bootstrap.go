package fsm

// bootstrappingRules create a cluster: run initdb, take the leader key, start the primary under the lease (S3), create
// the roles, and record the system identifier. The lease comes before the first writable start, so that the server is
// fenced even if the bootstrapping agent hangs.
func bootstrappingRules() []rule {
	writable := func(s *State) bool {
		switch s.Boots.Stage {
		case bootStart, bootRoles, bootRecord:
			return true
		default:
			return s.primaryUp() // this agent did not start it
		}
	}
	rules := append([]rule{shutdownRule(), overtakenRule(), foreignRule()}, mustHold(writable)...)
	return append(rules,
		rule{
			id: "failed", trigger: BootstrapFailed,
			when: func(s *State) (bool, string) {
				switch {
				case s.Boots.Why == "":
					return false, "no step has failed"
				case s.observationOutdated():
					return false, "checking the state of PostgreSQL after the failed step"
				}
				return true, s.Boots.Stage.words() + " failed: " + s.Boots.Why
			},
			do: func(e *effects) {
				e.beginStop(1, "Failed to bootstrap cluster: "+e.Boots.Stage.words()+": "+e.Boots.Why)
			},
			status: func(s *State) string {
				if !dataDirEmpty(s) {
					return "failed to bootstrap the cluster; the next start goes on with the data that is there"
				}
				return "removing initialize key after failed attempt to bootstrap the cluster"
			},
		},
		rule{
			id: "recorded", trigger: Bootstrapped,
			when: func(s *State) (bool, string) {
				mine := s.pg().Data.SystemID
				recorded := s.Boots.Stage == bootRecord && mine.Valid() && s.view().Initialize.SystemID == mine
				return reasonFor(s.Boots.Stage == bootDone || recorded, "step: "+string(s.Boots.Stage),
					"the cluster is still being created, step: "+string(s.Boots.Stage))
			},
			do:     func(e *effects) { e.Boots.finish() },
			status: says("initialized a new cluster"),
		},
		rule{
			id: "working", when: func(s *State) (bool, string) {
				return true, "creating the cluster, step: " + string(s.Boots.Stage)
			},
			do:     (*effects).advanceBootstrap,
			status: says("bootstrap in progress"),
		},
	)
}
