package fsm

import "github.com/pgregent/regent/events"

// This file has the two ways in which the leader's server becomes writable: a promotion, and a start as a primary.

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
	e.Postgres.mayHaveOwnWAL(true)
	e.armWithOperation()
	names, verify := e.beforePromotion()
	e.operate(Promote{Fence: e.fence(), Sync: names, Verify: verify, Taken: e.takenTimelines(), Above: e.usedTimeline()})
}

// resetWork forgets how far a race, a rejoin or a restart after a crash had come: this member leads now.
func (s *State) resetWork() {
	s.Race.reset()
	s.Rejoin.reset()
	s.Revive.reset()
}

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
	// PostgreSQL could not prove that its first commits will wait for standbys. The next call is made under a sync key without any.
	unverified := ev.Class == events.Refused && ev.Result.Obstacle
	if unverified {
		e.Sync.failVerification()
	}
	w := &e.Promotion
	w.Outcome, w.Calls, w.Signaled = ev.Class, w.Calls+1, w.Signaled || ev.Class == events.Unknown
	// PostgreSQL may be leaving recovery. Giving up now would stop a new primary that may already have commits.
	undecided := w.Signaled && ev.Class != events.Refused
	w.Again = (unverified || undecided) && w.Calls < promoteCalls
	e.Unfit.explain(ev.Why)
	e.noteMadeWritable(ev.Class)
}

// startPrimary starts PostgreSQL writable under the lease, if this member may lead (S61). If not, the phase sees a start
// that failed.
func (e *effects) startPrimary() {
	if !e.mayLeadBy(e.wayToServe()) {
		return
	}
	e.armWithOperation()
	data := e.dataToServe()
	e.operate(StartPrimary{Fence: e.fence(), Data: data.ID, Reach: data.LSN})
}
