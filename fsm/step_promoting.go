package fsm

import "github.com/pgregent/regent/events"

// promote leaves recovery under the lease, if this member may lead (S61). If not, the phase sees a promotion that failed.
func (e *effects) promote() {
	if e.from != Promoting {
		e.Promotion = PromotionWork{}
	}
	e.Promotion.Outcome, e.Promotion.Again = "", false
	if !e.mayLeadBy(e.wayToServe()) {
		return
	}
	e.resetWork()
	e.Failsafe.EndPromise() // it has expired, or the leader that got it has handed over
	e.Postgres.Promoted, e.Postgres.Wrote, e.Keeper.Armed = true, true, true
	e.Keeper.Sent, e.Keeper.Revision = e.leaseDeadline(), e.fence().Revision
	names, verify := e.beforePromotion()
	e.operate(Promote{Fence: e.fence(), Sync: names, Verify: verify, Taken: e.takenTimelines(), Above: e.usedTimeline()})
}

// resetWork forgets how far a race, a rejoin or a restart after a crash had come: this member leads now.
func (s *State) resetWork() {
	s.Race.reset()
	s.Rejoin.reset()
	s.Revive.reset()
}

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

// PromotionWork is what came of the calls for the current promotion.
type PromotionWork struct {
	// Outcome is that of the last call. Again is set if another call may do better.
	Outcome events.Class `json:"outcome,omitempty"`
	Again   bool         `json:"again,omitempty"`
	Calls   int          `json:"calls,omitempty"`
	// Signaled is set if one of them may have reached PostgreSQL, and has not seen the end.
	Signaled bool `json:"signaled,omitempty"`
}

// promoteCalls limits the calls for one promotion.
const promoteCalls = 4

func (e *effects) outcomePromote(ev events.ActionFinished) {
	unverified := ev.Class == events.Refused && ev.Result.Obstacle
	if unverified {
		e.Sync.failVerification()
	}
	w := &e.Promotion
	w.Outcome, w.Calls, w.Signaled = ev.Class, w.Calls+1, w.Signaled || ev.Class == events.Unknown
	undecided := w.Signaled && ev.Class != events.Refused
	w.Again = (unverified || undecided) && w.Calls < promoteCalls
	e.Unfit.explain(ev.Why)
	e.noteMadeWritable(ev.Class)
}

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
