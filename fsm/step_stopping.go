package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// stoppingRules shut the agent down: they demote it, revoke the lease, and end the process.
func stoppingRules() []rule {
	return append(append([]rule{leavingRule(), rewindEndingRule(), storeDownRule()}, giveUpRules()...),
		rule{
			id: "revoking", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Leave:
					return false, "the lease is left to expire"
				case s.Demote.Expire:
					return false, "the lease is left to expire: a Patroni would lead at once, and no member has all WAL"
				case s.Lease.ID == "" && !s.lockOnFormerLease():
					return false, "there is no lease to revoke"
				case s.storeDown() || s.Now < s.Store.RetryAt:
					return false, "the DCS does not answer; the lease will expire by itself"
				default:
					return true, "revoking the lease, and the member key with it"
				}
			},
			do: (*effects).revokeLease,
		},
		callingRule(),
		rule{
			id: "ended", trigger: ShutDown,
			when: func(s *State) (bool, string) {
				if s.Demote.Leave {
					return true, "maintenance mode is on: PostgreSQL and the leader lock are left as they are"
				}
				if s.Demote.Expire {
					return true, "PostgreSQL is down, and the leader lock is left to expire: a Patroni would take a free lock without waiting for " +
						"the missing WAL"
				}
				return true, "PostgreSQL is down, and this member no longer holds the leader lock"
			},
			do: func(e *effects) { e.order(Exit{Code: e.Demote.Exit, Text: e.Demote.ExitText, Last: e.stopsLast()}) },
			status: func(s *State) string {
				if s.Demote.Leave {
					return "Leader key is not deleted and Postgresql is not stopped due paused state"
				}
				return "stopped"
			},
		},
	)
}

// rewindEndingRule waits for a rewind that was cancelled in an orderly way. One that makes no progress ends by itself (S44),
// unless it waits for the local disk, which may only be slow.
func rewindEndingRule() rule {
	return rule{
		id: "rewind-ending", only: func(s *State) bool { return s.doing(Rewind{}) },
		when: always("pg_rewind must not be interrupted while it changes the data"),
		status: says("waiting for pg_rewind to end before the agent exits; if it hangs, `kill -9` the agent, " +
			"and run `regent reinit` after its next start"),
	}
}

// stopsLast reports whether this member has shut its primary down by plan, and no other member is there to succeed it.
func (s *State) stopsLast() bool {
	stays := func(m events.Member) bool { return m.Name != s.Self && m.State != "stopping" && m.State != "stopped" }
	return s.Demote.Planned && !s.otherLeads() && !s.someMember(stays)
}

func stoppedRules() []rule {
	return []rule{{id: "ended", when: always("the agent has ended"), status: says("stopped")}}
}

// leaveAfter limits how long an exiting agent tries to release the leader key in an unreachable store.
const leaveAfter = 10 * time.Second

// storeDownRule lets the agent exit without releasing the leader key. The last voter of the embedded store to be
// stopped has no majority, and its lease may last for an hour. PostgreSQL is down, so there is no need to wait for
// that. The final LSN is not published then, so the other members can't tell this stop from a failure (S27).
func storeDownRule() rule {
	return rule{
		id: "store-silent", when: func(s *State) (bool, string) {
			if at := s.leaveAt(); at == 0 || s.Now < at {
				return false, "the leader lock can be released, or the DCS may still answer"
			}
			why := "the DCS does not answer; the leader lock is left to expire"
			if f := s.finalPosition(); f != nil && len(f.Holders) == 1 {
				why += ". No standby is known to have this member's last WAL: start this member first, or its last commits may be lost"
			}
			return true, why
		},
		do: func(e *effects) {
			e.Demote.finish()
			e.order(ObservePostgres{})
		},
	}
}

// leaveAt returns when an exiting agent stops trying to release the leader key, or 0.
func (s *State) leaveAt() events.Instant {
	// The agent must not leave while PostgreSQL may still run.
	onlyLockLeft := s.Demote.Stage != demoteStop && s.Demote.Stage != demoteDone && !s.pg().Running && !s.operationRuns()
	if s.Phase != Stopping || !onlyLockLeft || !s.storeDown() {
		return 0
	}
	return max(s.Store.DownSince, s.Demote.StageAt).Add(leaveAfter)
}
