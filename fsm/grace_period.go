package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// Some hosts kill a member a fixed time after they have asked it to shut down: see events.Member.Grace. A leader then
// cuts each stage of its shutdown short, so that it hands over before that. These are the percentages of the grace period at
// which the stages end.
const (
	graceServing  = 50 // waiting for a successor, and the checkpoint while PostgreSQL still serves
	graceStopping = 80 // the fast shutdown; an immediate one follows
	graceAsking   = 90 // the search for a member with all WAL; the lock is then released with the final LSN
)

// graceAt returns when that much of the grace period is over, or 0 if none is running.
func (s *State) graceAt(percent time.Duration) events.Instant {
	if s.Shutdown == "" || s.Shutdown == events.ByChangeover {
		return 0
	}
	if m := s.memberKey(s.Self); m.Grace > 0 {
		return s.ShutdownAt.Add(m.Grace / 100 * percent)
	}
	return 0
}

// mustStopServing reports whether the rest of the grace period is needed for the stop and the hand-over.
func (s *State) mustStopServing() bool {
	at := s.graceAt(graceServing)
	return at != 0 && s.Now >= at
}

const graceHalfOver = "half of the grace period is over"

// withinGrace limits a planned stop. If nobody can take over, all the time is better spent on a clean shutdown.
func (s *State) withinGrace(stop Stop) Stop {
	at := s.graceAt(graceStopping)
	if at == 0 || !stop.Checkpoint {
		return stop
	}
	stop.Prepared = stop.Prepared || s.mustStopServing()
	// Lag doesn't count here, because it shrinks once the clients are gone.
	if s.someMember(func(m events.Member) bool {
		mayLead := m.Barred == "" && !m.Tags.NoFailover
		return m.Name != s.Self && m.State == "running" && mayLead
	}) {
		stop.Within = max(at.Sub(s.Now), time.Second)
	}
	return stop
}

// askUntil returns when the search for a successor ends, if it begins now.
func (s *State) askUntil() events.Instant {
	until := s.Now.Add(s.Settings.StopWait)
	if at := s.graceAt(graceAsking); at != 0 {
		return min(until, max(at, s.Now.Add(offerWait)))
	}
	return until
}
