package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/fsm/succession"
)

// fromTheStart is for mustHold in a phase that needs the lease from its first moment.
func fromTheStart(*State) bool { return true }

func leadingRules() []rule {
	rules := append([]rule{stalledRule(), stayRule(), whenPrepared(shutdownRule()), foreignRule()}, pausedLeadingRules()...)
	rules = append(append(rules, resumedRule()), mustHold(fromTheStart)...)
	rules = append(rules,
		cutOffRule(), dataLostRule(), crashFailoverRule(),
		rule{
			id: "crashed", trigger: PostgresCrashed,
			when: func(s *State) (bool, string) {
				if s.pg().Running {
					return false, "PostgreSQL runs"
				}
				return true, s.downText()
			},
			do:     func(e *effects) { e.beginRevival() },
			status: says("starting primary after failure"),
		},
		claimRule(func(s *State) bool { return s.standbyUp() && !s.operationRuns() }),
		rule{
			id: "not-primary", trigger: NotPrimary,
			when: func(s *State) (bool, string) {
				if !s.standbyUp() || s.operationRuns() {
					return false, "PostgreSQL is not a standby"
				}
				return true, "PostgreSQL is in recovery, and this member holds the leader lock"
			},
			do:     func(e *effects) { e.promote() },
			status: says("promoted self to leader because I had the session lock"),
		},
		keyMissingRule(),
		whenPrepared(switchoverRule()), checkRequestRule(), refuseSwitchoverRule(), dropScheduleRule(),
		whenPrepared(restartRule()),
	)
	rules = append(append(rules, syncRules()...), failsafeRule())
	return append(rules, lingeringRule(), hungRule(), preparingRule(), stallingRule(),
		unresponsiveRule(),
		rule{
			id: "leading", when: func(s *State) (bool, string) {
				return true, fmt.Sprintf("this member holds the leader lock; the local lease deadline is in %s",
					s.leaseDeadline().Sub(s.Now).Round(time.Millisecond))
			},
			status: leaderStatus,
		},
	)
}

// hungAtLeast is the lower limit of hungTimeout. Single probes can fail on a busy host.
const hungAtLeast = 10 * time.Second

// hungTimeout returns how long a primary may hang before another member replaces it.
func (s *State) hungTimeout() time.Duration {
	return max(s.Settings.PrimaryStartTimeout, s.Settings.TTL, hungAtLeast)
}

// hungRule demotes a primary that runs and has not answered for as long as a start may take, for example because its
// disk hangs.
func hungRule() rule {
	return rule{
		id: "hung", trigger: StartTimedOut,
		when: func(s *State) (bool, string) {
			silent, text := s.postgresHangs()
			if !silent || s.Postgres.Silent == 0 {
				return false, text
			}
			left := s.hungTimeout() - s.Now.Sub(s.Postgres.Silent)
			switch {
			case left > 0:
				return false, fmt.Sprintf("%s, %d seconds until timeout", text, int(left/time.Second))
			case s.Settings.Pause:
				return false, text + ", but maintenance mode is on"
			case !s.hasCandidate():
				return false, text + ", but no replica can take over"
			default:
				return true, text + ", for longer than primary_start_timeout, and a replica can take over"
			}
		},
		do:     demotes("kill", "the primary does not answer"),
		status: says("stopped PostgreSQL because of startup timeout"),
	}
}

// keyMissingRule takes the leader key back when it has gone and no other member leads: it was deleted,
// or promises carried the leadership beyond the end of its lease (S12).
func keyMissingRule() rule {
	return rule{id: "key-missing", when: func(s *State) (bool, string) { return s.keyMissing() }, do: func(e *effects) { e.takeBack() }}
}

func (s *State) keyMissing() (bool, string) {
	if !s.holdsLock() || !s.lockFree() || s.Store.View.Revision < s.Store.Floor {
		return false, "the leader lock exists"
	}
	if verdict, why := s.mayLead(succession.Keeping); verdict == succession.Refuse {
		return false, "the leader lock is not taken back: " + why
	}
	if s.Lease.ID == "" {
		return true, "the leader lock has expired with its lease, and no other member leads; waiting for a new lease"
	}
	return true, "the leader lock is gone, and no other member leads; taking it back"
}

func (e *effects) takeBack() {
	if e.Lease.ID != "" && !e.InFlight(RefreshView{}) { // a refused attempt is followed by a read
		e.acquire()
	}
}

// lingerLimit is how long a primary that was stopped from outside may wait for its standbys and its archiver. They get
// the remaining WAL from the next server.
const lingerLimit = 2 * time.Second

// lingeringRule stops a server that accepts no connections and doesn't exit. An unreachable standby delays the shutdown
// for wal_sender_timeout, which is a minute by default.
func lingeringRule() rule {
	return rule{
		id: "lingering", when: func(s *State) (bool, string) {
			switch {
			case s.Postgres.Lingers == 0 || s.operationRuns() || s.Settings.Pause:
				return false, "PostgreSQL is not stuck in a shutdown"
			case s.Now < s.Postgres.Lingers.Add(lingerLimit):
				return false, "PostgreSQL is shutting down, and may finish by itself"
			default:
				return true, "PostgreSQL was stopped from outside and has written its shutdown checkpoint, but still waits for a standby or the " +
					"archiver; stopping it immediately, to start it again"
			}
		},
		do:     func(e *effects) { e.operate(Stop{Mode: "immediate", Restart: true, Patience: e.stopTimeout(true)}) },
		status: says("starting primary after failure"),
	}
}

func dataLostRule() rule {
	return rule{
		id: "data-lost", trigger: DataLost,
		when: func(s *State) (bool, string) {
			// Without a successor it keeps running: its open files may be all that is left.
			replaceable := s.runsWithoutData() && !s.Settings.Pause && s.hasCandidate()
			keepsRunning := s.pg().Running && !replaceable
			if keepsRunning || s.observationOutdated() || !dataDirEmpty(s) {
				return false, "there is a server, or data to start one from"
			}
			return true, "this member holds the leader lock, but its data directory is empty"
		},
		do:     demotes("kill", "the data directory is empty"),
		status: says("released leader key voluntarily as data dir empty and currently leader"),
	}
}

// crashFailoverRule implements primary_start_timeout 0: a crashed primary is not restarted if a replica can take over.
// While none can, the restart is tried, and the rule keeps being checked.
func crashFailoverRule() rule {
	return rule{
		id: "crash-failover", trigger: CrashFailover,
		when: func(s *State) (bool, string) {
			switch {
			case s.pg().Ready || (s.Phase == Leading && s.pg().Running):
				return false, "PostgreSQL runs"
			case s.Settings.Pause:
				return false, "maintenance mode is on"
			case s.Settings.PrimaryStartTimeout > 0:
				return false, "primary_start_timeout is not 0"
			case !s.hasCandidate():
				return false, "no replica can take over"
			default:
				return true, "PostgreSQL is down, and primary_start_timeout is 0"
			}
		},
		do:     demotes("kill", "the primary crashed, primary_start_timeout is 0"),
		status: says("stopped PostgreSQL to fail over after a crash"),
	}
}
