package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// This file has what a leader does when its primary has crashed or hangs: start it again, or give up the leader lock.

func (e *effects) beginRevival() {
	limit := e.Settings.PrimaryStartTimeout
	if limit <= 0 {
		limit = 24 * time.Hour // no replica can take over: keep trying
	}
	e.Revive.begin(e.Now, e.Now.Add(limit))
	e.startPrimary()
}

// reviveTries is how many consecutive starts may fail before a replica takes over. Most causes, such as a full disk or
// a broken configuration, don't go away by themselves. Those that do, such as memory or a port that is not free yet, go
// away within these attempts.
const reviveTries = 3

// hungAtLeast is the lower limit of hungTimeout. Single probes can fail on a busy host.
const hungAtLeast = 10 * time.Second

// hungTimeout returns how long a primary may hang before another member replaces it.
func (s *State) hungTimeout() time.Duration {
	return max(s.Settings.PrimaryStartTimeout, s.Settings.TTL, hungAtLeast)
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

func (e *effects) outcomeRevival(ev events.ActionFinished) {
	starts := ev.Action == (StartPrimary{}).Kind() || ev.Action == (StartStandby{}).Kind()
	if starts && ev.Class != events.Done && e.Phase == Reviving {
		e.Revive.startFailed(e.Now, ev)
	}
}
