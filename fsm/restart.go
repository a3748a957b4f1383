package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// This file restarts PostgreSQL in its role, at an operator's request or because a standby needs that.

// RestartWork is an operator's restart.
type RestartWork struct {
	Stage   RestartStage `json:"stage,omitempty"`
	ID      string       `json:"id,omitempty"`
	Primary bool         `json:"primary,omitempty"`
	// Started is when PostgreSQL was started again; 0: not yet.
	Started events.Instant `json:"started,omitempty"`
	// Timeout of the start; 0: primary_start_timeout.
	Timeout time.Duration `json:"timeout,omitempty"`
}

func restartRule() rule {
	return rule{
		id: "restart", trigger: RestartAccepted, when: (*State).restartAsked, do: (*effects).beginRestart, status: says("restart initiated"),
	}
}

func (s *State) restartAsked() (bool, string) {
	if s.operationRuns() || !s.pg().Ready || !s.serverRestartable() {
		return false, "PostgreSQL can't be restarted now"
	}
	for _, r := range s.Requests {
		if r.Kind == "restart" {
			return true, "an operator asked for a restart"
		}
	}
	if due, _, text := s.scheduledRestart(); due || s.Schedule != nil {
		return due, text
	}
	return false, "no restart was requested"
}

// serverRestartable is false for a primary that could not be started again, for example without the lease (S3).
func (s *State) serverRestartable() bool {
	if !s.primaryUp() {
		return true
	}
	return s.mayActAsLeader() && !s.dataOfOtherCluster() && !s.ReadOnly()
}

// beginRestart stops PostgreSQL, checkpoint first.
func (e *effects) beginRestart() {
	w := RestartWork{Stage: restartStop, ID: "scheduled", Primary: e.primaryUp()}
	if due, _, _ := e.scheduledRestart(); due {
		w.Timeout = e.Schedule.Timeout
		e.dropSchedule()
	}
	for _, r := range e.Requests {
		if r.Kind == "restart" {
			w.ID, w.Timeout = r.ID, r.Timeout
		}
	}
	e.Restart = w
	stop := Stop{Mode: "fast", Checkpoint: true, Patience: time.Minute}
	if w.Primary {
		// primary_stop_timeout makes way for a successor. Here it would only add a crash recovery, and empty the unlogged tables.
		stop = e.stop("fast", true)
		stop.Restart, stop.Limit, stop.Patience = true, 0, max(stop.Patience, e.Settings.StopWait)
	}
	e.operate(stop)
}

func (e *effects) answerRestart(ok bool, text string) {
	id := e.Restart.ID
	e.Restart = RestartWork{}
	e.settle(id, ok, text)
}

// beginForStandby begins a restart that no operator waits for. The caller orders the stop.
func (w *RestartWork) beginForStandby() { *w = RestartWork{Stage: restartStop, ID: "scheduled"} }

func (w *RestartWork) stopEnded(down bool) {
	w.Stage = restartStopFailed
	if down {
		w.Stage = restartStart
	}
}

func (w *RestartWork) startOrdered(now events.Instant) { w.Stage, w.Started = restartStarted, now }
