package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// giveUpRules are the stages of a demotion, in order.
func giveUpRules() []rule {
	return []rule{
		{
			id: "stopping-postgres", when: func(s *State) (bool, string) {
				if s.Demote.Stage != demoteStop {
					return false, "the stop is over"
				}
				return true, "stopping PostgreSQL: " + s.Demote.Why
			},
			do:     (*effects).keepStopping,
			status: func(s *State) string { return "Demoting self (" + s.Demote.Mode + ")" },
		},
		{
			id: "running-again", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Leave:
					return false, "PostgreSQL is left as it is"
				case !s.pg().Running || s.operationRuns():
					return false, "PostgreSQL is down"
				case s.Demote.Stage == demoteDone && s.Phase != Stopping:
					return false, "the leader lock is no longer held" // the phase Rejoining stops a rogue
				}
				return true, "PostgreSQL was started from outside; stopping it again before the leader lock is released"
			},
			do:     (*effects).stopAgain,
			status: func(s *State) string { return "Demoting self (" + s.Demote.Mode + ")" },
		},
		{
			// The store may have lost its keys while this leader was stopping. Without its final LSN, the others would wait for
			// this member no longer than for a dead one.
			id: "leaving-word", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demotePublish, "the leader lock was already gone; publishing the final LSN",
					"there is no final LSN to publish")
			},
			do: func(e *effects) {
				switch {
				case e.Phase == Demoting && e.storeDown():
					e.Demote.finish() // PostgreSQL is to serve reads again, whatever becomes of the store
				case e.Store.Read <= e.Demote.StageAt:
					e.readStore()
				case e.lockFree() && e.view().Status.Version == 0:
					e.once(ReleaseLeader{Optime: e.Demote.End, Final: e.finalPosition(), Forgotten: true})
				default:
					e.Demote.finish() // another member has led since
				}
			},
		},
		{
			id: "lease-over", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Stage == demoteDone:
					return false, "the leader lock is no longer held"
				case !s.holdsLock():
					return true, "this member no longer holds the leader lock"
				case s.Now < s.leaseDeadline():
					return false, "the lease is still valid"
				default:
					return true, "the lease expired before the leader lock was handed over"
				}
			},
			do: func(e *effects) {
				e.Demote.finish()
				e.loseLock(events.LossExpired)
				e.order(ObservePostgres{})
			},
		},
		{
			id: "nobody-has-it-all", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Stage != demoteAsk:
					return false, "no candidate is to be asked"
				case s.InFlight(AskPosition{}):
					return false, "a candidate is being asked"
				case s.candidateLeft() != "":
					return false, "a candidate is left to be asked"
				default:
					return true, s.expectedLoss()
				}
			},
			do: func(e *effects) {
				if e.patroniMayRace() {
					e.Demote.leaveLockToExpire()
					return
				}
				e.release()
			},
		},
		{
			id: "asking-candidate", when: func(s *State) (bool, string) {
				if s.Demote.Stage != demoteAsk {
					return false, "no candidate is to be asked"
				}
				return true, fmt.Sprintf("asking the candidates whether they have all WAL up to %s", s.Demote.End)
			},
			do: (*effects).askCandidate,
		},
		{
			id: "moving-key", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteMove, "hand-over to "+orNone(string(s.Demote.To)), "no hand-over is under way")
			},
			do: (*effects).moveKey,
		},
		{
			id: "verifying", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteVerify, "checking whether the leader lock was handed over",
					"no hand-over has an unknown outcome")
			},
			do: func(e *effects) {
				switch {
				case e.Store.Read <= e.Demote.StageAt:
					e.readStore()
				case e.lockNamesSelf():
					e.release()
				default:
					e.Demote.finish()
					e.loseLock(events.LossTaken)
				}
			},
		},
		archiverRule("", (*effects).release),
		{
			id: "last-processes", when: func(s *State) (bool, string) {
				releases := s.Demote.Stage == demoteRelease && s.stopAllowsRelease()
				return reasonFor(s.doing(Stop{}) && !releases, "the last processes of PostgreSQL are ending", "no stop is under way")
			},
		},
		unclaimRule(),
		{
			id: "releasing", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteRelease, "releasing the leader lock", "the leader lock is not being released now")
			},
			do: func(e *effects) { e.releaseKey(e.Demote.End, e.finalPosition()) },
		},
	}
}
