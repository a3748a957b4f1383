package fsm

import (
	"fmt"

	"github.com/pgregent/regent/fsm/succession"
)

// Each rule in this file belongs to several phases, and to no mechanism.

// shutdownRule is at the top of every phase that a shutdown of the agent interrupts.
func shutdownRule() rule {
	return rule{
		id: "shutdown-asked", trigger: ShutdownAsked,
		when: func(s *State) (bool, string) {
			if s.Shutdown == "" {
				return false, "the agent was not asked to shut down"
			}
			return true, "the agent was asked to shut down by " + s.Shutdown
		},
		do: func(e *effects) { e.beginStop(0, "") },
	}
}

func unresponsiveRule() rule {
	status := unresponsiveStatus("Error communicating with PostgreSQL. Will try again later")
	return rule{id: "unresponsive", when: (*State).postgresUnresponsive, status: status}
}

func postgresLostRule() rule {
	return rule{
		id: "postgres-lost", trigger: PostgresLost,
		when: func(s *State) (bool, string) {
			if s.pg().Running || s.operationRuns() {
				return false, "PostgreSQL runs"
			}
			return true, s.downText()
		},
		status: says("starting as a secondary"),
	}
}

// adoptRule applies when a primary runs here and this member holds the lease. An agent finds its primary like that when
// it starts, or after an operation with an unknown outcome.
func adoptRule() rule {
	return rule{
		id: "adopt-primary", trigger: PrimaryAdopted,
		when: func(s *State) (bool, string) {
			switch {
			case !s.primaryUp() || s.observationOutdated():
				return false, "no primary runs here"
			case !s.mayActAsLeader():
				return false, "this member does not hold a confirmed leader lock"
			case s.Phase != Joining && !s.Postgres.Promoted:
				return false, "this agent did not promote it"
			}
			// An armed primary was admitted when its agent made it writable.
			if verdict, why := s.mayLead(succession.Adopting); verdict != succession.Admit && !s.Keeper.Armed {
				return false, why
			}
			return true, "a primary is running here, and this member holds the confirmed leader lock"
		},
		do: func(e *effects) {
			e.resetWork()
			e.arm()
		},
		status: leaderStatus,
	}
}

// rogueRule stops a primary that this agent did not promote.
func rogueRule() rule {
	return rule{
		id: "rogue-primary", trigger: RoguePrimary,
		when: func(s *State) (bool, string) {
			switch {
			case !s.primaryUp():
				return false, "PostgreSQL is not a primary"
			case s.Postgres.Promoted && s.mayActAsLeader():
				return false, "this agent promoted it"
			default:
				return true, fmt.Sprintf("PostgreSQL was promoted to timeline %d, but not by the agent", s.pg().Timeline)
			}
		},
		do: func(e *effects) {
			// A checkpoint puts the rogue timeline into the control file. Without that, pg_rewind before PostgreSQL 16 sees no
			// divergence (S23). It must not delay the fence, so it is left to the fast shutdown.
			e.beginDemotion(DemoteWork{Why: "PostgreSQL was promoted, but not by the agent", Mode: "fast"})
		},
		status: says("demoting self because I do not have the lock and I was a leader"),
	}
}

// postgresUnresponsive reports whether the server runs and has not answered the monitoring query.
func (s *State) postgresUnresponsive() (bool, string) {
	return reasonFor(s.pg().Running && !s.pg().Ready, "PostgreSQL is running but does not answer: "+orNone(s.pg().Why),
		"PostgreSQL answers, or is down")
}

// postgresHangs is like unresponsive, but false if the server refuses the agent, for example for a wrong password. Such a
// server may be serving all other clients, and another member's server would refuse its agent too.
func (s *State) postgresHangs() (bool, string) {
	if s.postgresRefusesAgent() {
		return false, "PostgreSQL is running but refuses the agent: " + s.pg().Why
	}
	return s.postgresUnresponsive()
}

func (s *State) postgresRefusesAgent() bool { return s.pg().Running && s.pg().Refused }

// unresponsiveStatus returns the log line for a server that runs and doesn't answer: the cause if it is known, and
// otherwise Patroni's words.
func unresponsiveStatus(words string) func(*State) string {
	return func(s *State) string {
		if s.postgresRefusesAgent() {
			return "PostgreSQL refuses the agent: " + s.pg().Why
		}
		return words
	}
}

func (s *State) downText() string {
	if d := s.Postgres.Down; d != nil {
		return fmt.Sprintf("PostgreSQL is down (exit code %d, signal %d)", d.Code, d.Signal)
	}
	return "PostgreSQL is down"
}

func (s *State) pausesAfterFailure() (bool, string) {
	return reasonFor(s.Now < s.Rejoin.NotBefore, "pausing after a failed attempt: "+s.Rejoin.Why, "no attempt has just failed")
}
