package fsm

import "github.com/pgregent/regent/events"

// promotingRules wait until the server has left recovery, or the promotion has failed.
func promotingRules() []rule {
	rules := append([]rule{stalledRule(), shutdownRule()}, mustHold(fromTheStart)...)
	rules = append(rules,
		rule{
			id: "promoted", trigger: Promoted,
			when: func(s *State) (bool, string) {
				if !s.leftRecovery() {
					return false, "PostgreSQL has not been seen as a primary yet"
				}
				return true, "PostgreSQL has left recovery"
			},
			do: func(e *effects) {
				e.Race.reset()
				e.Unfit.reset()
				e.extendFence() // in case it was promoted by hand
				e.readStore()
			},
			status: leaderStatus,
		},
		outgrownRule(),
		archiveHangsRule(), stuckRule(),
		rule{
			id: "promoting", when: func(s *State) (bool, string) {
				if !s.observationOutdated() {
					return false, "the promotion has ended"
				}
				return true, s.withArchiveWait("PostgreSQL is leaving recovery")
			},
			status: says("promoted self to leader by acquiring session lock"),
		},
	)
	return append(append(rules, openPromotionRules()...),
		rule{
			id: "failed", trigger: PromoteFailed,
			when: always("the promotion ended, but PostgreSQL is not a primary"),
			do: func(e *effects) {
				e.promotionFailed()
				e.beginDemotion(DemoteWork{Why: "the promotion failed", Mode: "fast"})
			},
			status: says("not promoting because failed to promote"),
		},
	)
}

// A promotion has failed only if PostgreSQL is down, or is known to stay in recovery. Clients can overrun a new primary so that it
// gives its agent no answer, and the call that awaits the promotion can fail while that goes on.

// leftRecovery reports whether the server is known to have become a primary.
func (s *State) leftRecovery() bool {
	unanswered := s.pg().Running && !s.pg().Ready && s.Promotion.Outcome == events.Done
	return !s.observationOutdated() && (s.primaryUp() || unanswered)
}

// openPromotionRules go on with a promotion whose call has ended without deciding it.
func openPromotionRules() []rule {
	open := func(s *State) bool { return s.Promotion.Again && s.pg().Running }
	status := says("promoted self to leader by acquiring session lock")
	claim := claimRule((*State).standbyUp)
	claim.only = open
	return []rule{
		claim,
		{
			id: "promote-again", only: open, do: (*effects).promote, status: status,
			when: func(s *State) (bool, string) {
				return reasonFor(s.standbyUp(), "PostgreSQL is still in recovery: "+s.Unfit.Why, "PostgreSQL does not answer")
			},
		},
		{
			id: "promotion-unanswered", status: status,
			only: func(s *State) bool { return s.Promotion.Signaled && s.pg().Running && !s.pg().Ready },
			when: func(s *State) (bool, string) {
				const text = "PostgreSQL may have left recovery, and does not answer"
				// One that refuses the agent may well serve clients.
				hung := s.Now.Sub(s.Postgres.After) >= s.hungTimeout() && (!s.postgresRefusesAgent() || s.pg().Data.Standby)
				return reasonFor(!hung || s.Settings.Pause || !s.othersCanLead(), text, text+" within primary_start_timeout")
			},
		},
	}
}
