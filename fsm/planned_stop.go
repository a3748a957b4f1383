package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// A planned stop of the primary (a switchover, a restart, the agent's shutdown) is prepared while the primary still
// serves: the successor catches up in replay, and dirty buffers are written out. On a large database that may take an
// hour. So it happens in the phase Leading, where the leader's other work goes on.

// PrepareStop runs checkpoints until one is short. It fails if the checkpointer makes no progress for Timeout.
type PrepareStop struct {
	Timeout time.Duration `json:"timeout"`
}

func (PrepareStop) Kind() string   { return "prepare-stop" }
func (PrepareStop) traits() traits { return traits{laneFree, anyMember, noStore} }

// UnblockReplay terminates the sessions on this standby that replay waits for.
type UnblockReplay struct{}

func (UnblockReplay) Kind() string   { return "unblock-replay" }
func (UnblockReplay) traits() traits { return traits{laneFree, anyMember, noStore} }

// PrepareWork is how far the preparation of a planned stop is.
type PrepareWork struct {
	// Since is when the stop was first requested, or 0 if none is.
	Since events.Instant `json:"since,omitempty"`
	// Rounds counts the PrepareStop actions. Done is when the last one ended, and Failed is set if it failed.
	Done   events.Instant `json:"done,omitempty"`
	Rounds int            `json:"rounds,omitempty"`
	Failed bool           `json:"failed,omitempty"`
	// LeastLag is the smallest replay lag of the successor so far, in bytes, and Gained when that was seen.
	LeastLag int64          `json:"least_lag,omitempty"`
	Gained   events.Instant `json:"gained,omitempty"`
	// Before is the primary's position at the observation before the last.
	Before events.LSN `json:"before,omitempty"`
	// Scheduled is the time of a scheduled stop that has begun. It outlasts an interruption of the other work.
	Scheduled string `json:"scheduled,omitempty"`
}

const (
	// checkpointCounts is how long after a PrepareStop the number of dirty buffers is assumed to be small.
	checkpointCounts = time.Second
	// prepareRounds limits how often a checkpoint and the successor's catching up after it may alternate.
	prepareRounds = 3
)

// plannedStop reports whether a stop of the working primary is due, and returns the successor if there is one.
func (s *State) plannedStop() (due bool, successor events.NodeName) {
	if s.Phase != Leading || !s.primaryUp() || !s.mayActAsLeader() {
		return false, ""
	}
	if s.Shutdown != "" {
		if able := s.handover(s.pg().Standbys).Candidates(); len(able) > 0 {
			successor = able[0]
		}
		return !s.mayLeaveServer(s.Phase), successor
	}
	if s.view().Failover.Pending() {
		if ok, _, to := s.checkSwitchover(); ok {
			return true, to
		}
	}
	due, _ = s.restartAsked()
	return due, ""
}

// Preparing reports whether a planned stop of the primary is held back, and for what.
func (s *State) Preparing() (bool, string) {
	due, successor := s.plannedStop()
	switch lag := s.replayLag(successor); {
	case !due:
		return false, "no stop of the primary is due"
	case s.mustStopServing():
		return false, graceHalfOver
	case s.Stall.Cause == events.StallVolume && !s.Stall.Failed:
		return true, "a clean shutdown is not possible while " + s.Stall.Why
	case s.changesSyncStandbys():
		return true, "finishing a change of the synchronous standbys, which commits may be waiting for"
	case s.pg().Data.RedoLSN == 0 || s.Stall.Failed:
		return false, "nothing can be prepared"
	case s.Prepare.Since == 0 || s.Postgres.At <= s.Prepare.Since:
		return true, "checking PostgreSQL and its standbys before the stop"
	case s.InFlight(PrepareStop{}):
		return true, "running a checkpoint while PostgreSQL still serves, to keep the shutdown short"
	case s.successorCatchingUp(lag):
		return true, fmt.Sprintf("waiting for %s to replay %s of WAL while PostgreSQL still serves", successor, events.Size(lag))
	case s.needsCheckpoint():
		return true, "running a checkpoint while PostgreSQL still serves, to keep the shutdown short"
	case s.awaitsBypass(successor):
		return true, fmt.Sprintf("waiting for %s to check the WAL archive while PostgreSQL still serves", s.yetToBypass(successor))
	default:
		return false, "the stop is prepared"
	}
}

// changesSyncStandbys reports whether a stop now could leave commits blocked. Their clients would get an error, although the
// commits are made. An action that runs is awaited for stop_wait, and further steps only that long into the preparation.
func (s *State) changesSyncStandbys() bool {
	step := s.nextSyncStep()
	early := s.Prepare.Since != 0 && s.Now.Sub(s.Prepare.Since) < s.Settings.StopWait
	return s.doing(SetSyncNames{}) && s.Now.Sub(s.Op.Since) < s.Settings.StopWait ||
		early && (step.Set != nil || step.Write || s.InFlight(WriteSync{}))
}

// whenPrepared makes a rule that stops the primary wait for the preparation.
func whenPrepared(r rule) rule {
	when := r.when
	r.when = func(s *State) (bool, string) {
		applies, text := when(s)
		if !applies {
			return false, text
		}
		if waits, why := s.Preparing(); waits {
			return false, why
		}
		return true, text
	}
	return r
}

// preparingRule says what a planned stop waits for. keepPreparing does the work.
func preparingRule() rule {
	return rule{
		id: "preparing", only: func(s *State) bool { due, _ := s.plannedStop(); return due },
		when: (*State).Preparing,
		status: func(s *State) string {
			switch _, successor := s.plannedStop(); {
			case s.InFlight(PrepareStop{}):
				return "preparing to stop PostgreSQL: checkpoint"
			case s.replayLag(successor) > 0:
				return "preparing to stop PostgreSQL: waiting for " + string(successor) + " to catch up"
			default:
				return "preparing to stop PostgreSQL"
			}
		},
	}
}

// replayLag returns how many bytes of the primary's WAL a standby has yet to replay. It is 0 if the standby keeps up,
// or the lag isn't known.
func (s *State) replayLag(name events.NodeName) int64 {
	i := slices.IndexFunc(s.pg().Standbys, func(st events.StandbyState) bool { return quorum.Same(st.Name, name) })
	if name == "" || i < 0 || s.pg().Standbys[i].Replayed == 0 {
		return 0
	}
	m := s.memberKey(name)
	replayed := max(s.pg().Standbys[i].Replayed, m.ReplayLSN)
	lag := int64(s.pg().Position) - int64(replayed)
	if lag <= succession.LittleWAL || s.Prepare.Before != 0 && replayed >= s.Prepare.Before {
		return 0 // under heavy load a megabyte is a matter of milliseconds
	}
	return lag
}

// successorCatchingUp reports whether the lag is still shrinking, and so is worth waiting for. A standby of an idle primary
// reports its replay position only once per loop_wait.
func (s *State) successorCatchingUp(lag int64) bool {
	w := s.Prepare
	shrinks := w.LeastLag == 0 || lag < w.LeastLag
	mayReportYet := s.Now.Sub(w.Gained) < s.Settings.StopWait+s.Settings.LoopWait
	return lag > 0 && (shrinks || mayReportYet)
}

func (s *State) needsCheckpoint() bool {
	p := s.pg()
	return int64(p.Position)-int64(p.Data.RedoLSN) > succession.LittleWAL && !s.stopCheckpointed() && s.Prepare.Rounds < prepareRounds
}

// stopCheckpointed reports whether the stop can skip its checkpoint, because one has just been run or has failed.
func (s *State) stopCheckpointed() bool {
	return s.Prepare.Failed || s.Prepare.Done != 0 && s.Now.Sub(s.Prepare.Done) < checkpointCounts
}

// keepPreparing prepares a planned stop, and discards the progress when no stop is due any more.
func (e *effects) keepPreparing() {
	due, successor := e.plannedStop()
	w := &e.Prepare
	w.Scheduled = e.scheduledStop()
	switch lag := e.replayLag(successor); {
	case !due && e.awaitsSuccessor():
	case !due || e.pg().Data.RedoLSN == 0:
		*w = PrepareWork{Scheduled: w.Scheduled}
	case w.Since == 0:
		w.Since = e.Now
		e.order(ObservePostgres{})
	case e.Postgres.At <= w.Since:
	case e.successorCatchingUp(lag):
		if w.LeastLag == 0 || lag < w.LeastLag {
			w.LeastLag, w.Gained = lag, e.Now
		}
	case e.needsCheckpoint():
		e.once(PrepareStop{Timeout: e.stopTimeout(true)})
	}
	if e.namedSuccessor() && e.pg().ReplayBlockedBy != "" && e.Postgres.At == e.Now {
		e.once(UnblockReplay{})
	}
}

func (e *effects) outcomePrepare(ev events.ActionFinished) {
	w := &e.Prepare
	w.Done, w.Rounds, w.Failed, w.LeastLag = e.Now, w.Rounds+1, ev.Class != events.Done, 0
}

// namedSuccessor reports whether an operator wants this standby to take over now. The leader waits for its replay then.
func (s *State) namedSuccessor() bool {
	if f := s.view().Failover; s.Phase != Following || !f.Pending() || f.Candidate != s.Self {
		return false
	}
	later, _ := s.requestPostponed()
	return !later
}

// notePosition takes the primary's position from the observation before the last, if that was made during the preparation.
func (w *PrepareWork) notePosition(at events.LSN, observed events.Instant) {
	if w.Since != 0 && observed > w.Since {
		w.Before = at
	}
}
