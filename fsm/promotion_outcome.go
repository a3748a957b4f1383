package fsm

import "github.com/pgregent/regent/events"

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
	return !s.unseen() && (s.primaryUp() || unanswered)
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
				hung := s.Now.Sub(s.Postgres.After) >= s.hungTimeout() && (!s.refusing() || s.pg().Data.Standby)
				return reasonFor(!hung || s.Settings.Pause || !s.othersCanLead(), text, text+" within primary_start_timeout")
			},
		},
	}
}
