package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// This file compares a standby's history with the leader's, and applies the outcomes of following, rewinding and cloning.

// These limits say how often a step of rejoining is tried against one timeline of the upstream, before the next step
// is. A server may fail to start because of its configuration, which a new copy doesn't fix, so the starts are spread
// over two minutes. Failing to start or to stream is never enough for a new copy: the data must have diverged, or its
// WAL must be gone (S45).
const (
	maxStarts  = 8
	maxRewinds = 2
	maxStalls  = 3
)

const walGone = "the WAL that this replica needs is gone from the primary"

// verdict returns the result of the last comparison, if that was with the current leader since it last took the leader
// lock.
func (s *State) verdict() events.Verdict {
	if s.Rejoin.Verdict == nil || !s.comparedWithThisLeader() {
		return ""
	}
	return s.Rejoin.Verdict.Verdict
}

// rewindMayHelp reports whether the verdict asks for a rewind, and one may still help. A delayed replica that has not
// replayed the diverged WAL is always rewound, never replaced.
func (s *State) rewindMayHelp() bool {
	if s.verdict() != events.VerdictRewind {
		return false
	}
	mayRunPgRewind := s.Settings.UsePgRewind && s.pg().Data.CanRewind && s.Rejoin.Rewinds < maxRewinds
	return s.Rejoin.Verdict.Unreplayed || mayRunPgRewind
}

// awaitsCheckpoint reports that a rewind must wait for the leader's first checkpoint, which can take an hour. The leader's
// member key tells when it is over, so the histories need not be compared again and again.
func (s *State) awaitsCheckpoint() bool {
	m := s.leaderMember()
	return m.CheckpointPending && (s.rewindMayHelp() || s.verdict() == events.VerdictWait)
}

// compareHistory starts a comparison. It is with the leader, since a cascading upstream may itself still be rejoining.
// While that fails, every other attempt goes to the member that can answer in its place.
func (e *effects) compareHistory() {
	up := e.leaderAddress()
	if up == nil {
		return
	}
	m := e.leaderMember()
	e.Rejoin.beginComparison(e.leader().Name, e.Store.LeaderSince, m.Timeline)
	up.Recovering = e.ReadOnly()
	if other := e.standIn(); other != nil && e.Rejoin.Unanswered%2 == 1 {
		up, other.Recovering = other, true
	}
	e.operate(Judge{Upstream: *up})
}

func (e *effects) outcomeRejoin(ev events.ActionFinished) {
	e.endRefusedReinit(ev)
	if e.Phase == Relaying {
		e.outcomeRelay(ev)
		return
	}
	done := ev.Class == events.Done
	if !done {
		e.Rejoin.explain(ev.Why)
	}
	switch ev.Action {
	case Judge{}.Kind():
		if d, counts := e.fromStandIn(ev.Result.Divergence); done && counts {
			e.Rejoin.comparisonAnswered()
			e.Rejoin.setVerdict(e.Now, e.adjustVerdict(d))
			switch e.verdict() {
			case events.VerdictWait:
				if !e.awaitsCheckpoint() {
					e.Rejoin.holdUntil(e.Now.Add(e.pollPause(200*time.Millisecond, e.Since)))
					e.Rejoin.explain(e.Rejoin.Verdict.Why)
				}
			case events.VerdictFollow:
				e.Postgres.historyConfirmed(e.Rejoin.Since)
			}
		} else {
			e.Rejoin.comparisonFailed(e.Now, e.Settings.LoopWait)
		}
	case Rewind{}.Kind():
		// Whatever pg_rewind says, the histories are compared again (S23).
		e.Rejoin.endStage()
		if done {
			e.Rejoin.rewound()
		} else {
			e.Rejoin.rewindFailed(e.Now, ev)
		}
		if e.Phase == Stopping && e.Demote.Stage == demoteStop {
			e.afterStop(0, 0) // the shutdown has waited for it in place of a stop
		}
	case Clone{}.Kind():
		if done {
			e.Rejoin.cloned(ev.Result.Method)
			e.Postgres.hasNoOwnWAL()
		} else {
			e.Rejoin.cloneFailed()
		}
	case StartStandby{}.Kind():
		if !done {
			e.Rejoin.endStage()
			e.startFailed(ev.Result)
		}
	}
}

// startFailed counts a standby that waited in vain for WAL like one that doesn't stream. A start that the archive's
// backlog prevented doesn't count, since a new copy would not help.
func (e *effects) startFailed(result events.Result) {
	e.Rejoin.holdUntil(e.Now.Add(backoff(e.Rejoin.Starts)))
	if result.Obstacle {
		e.Rejoin.excuseStart()
	}
	switch {
	case result.Backlog:
		e.Rejoin.startPutOff(e.Now)
	case result.Stalled && e.Rejoin.Via != "":
		e.noteIdleUpstream(e.Rejoin.Via) // the leader may have the WAL that this member lacks
	case result.Gone:
		e.Rejoin.walRemoved()
	case result.Stalled:
		e.Rejoin.countStall()
	}
}

// backoff grows with the number of failures, up to a minute.
func backoff(failures int) time.Duration {
	return min(500*time.Millisecond<<min(max(failures-1, 0), 7), time.Minute)
}

// pollPause is the pause between attempts that each cost a login. It grows with the length of the wait, up to loop_wait.
func (s *State) pollPause(least time.Duration, since events.Instant) time.Duration {
	return max(least, min(s.Now.Sub(since)/20, s.Settings.LoopWait))
}

// comparedWithThisLeader reports whether the last comparison was with the current leader, since it last took the leader lock.
func (s *State) comparedWithThisLeader() bool {
	return s.Rejoin.isAgainst(s.leader().Name, s.Store.LeaderSince)
}
