package fsm

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// An operator can schedule a restart, which the member remembers (S21), or a switchover, which is stored in the
// failover key. Both are checked when their time has come by the wall clock, since that is the clock the operator
// meant.

// scheduleGrace returns how long after its time a scheduled action may still begin. If it is later, no agent was running at that
// time, and the operator no longer expects the action.
func (s *State) scheduleGrace() time.Duration {
	return max(s.Settings.LoopWait+s.Settings.LoopWait/2, 10*time.Second)
}

// scheduleMissed reports whether an action that was scheduled for that time has not begun, and may no longer.
func (s *State) scheduleMissed(at string, wall int64) bool {
	begun := at != "" && at == s.Prepare.Scheduled
	return !begun && s.Wall-wall > int64(s.scheduleGrace())
}

// scheduledStop returns the time of the scheduled switchover or restart that this leader has begun, or "". Its preparation may take
// an hour, and may be interrupted. So from then on it is treated like a request without a time.
func (s *State) scheduledStop() string {
	f := s.view().Failover
	switchover := f.Pending() && f.ScheduledAt != "" && f.Version != s.Store.Answered
	later, _ := s.requestPostponed()
	restart, _, _ := s.scheduledRestart()
	switch {
	case s.Phase != Leading:
		return ""
	case switchover && !later && s.whyRequestMissed() == "":
		return f.ScheduledAt
	case restart && s.serverRestartable():
		return s.Schedule.At
	default:
		return ""
	}
}

// instantOf is when the wall clock will show that time.
func (s *State) instantOf(wall int64) events.Instant {
	return s.Now.Add(time.Duration(wall - s.Wall))
}

// requestPostponed reports whether the request in the failover key is scheduled for later, and says for when. A request with
// an invalid time, or one long past, is not postponed but refused.
func (s *State) requestPostponed() (bool, string) {
	at := s.view().Failover.ScheduledAt
	t, err := time.Parse(time.RFC3339, at)
	switch left := time.Duration(t.UnixNano() - s.Wall); {
	case at == "" || err != nil:
		return false, ""
	case s.Settings.Pause:
		return true, "the request is scheduled for " + at + ", and maintenance mode is on"
	case left > 0:
		return true, fmt.Sprintf("Awaiting switchover at %s (in %.0f seconds)", at, left.Seconds())
	default:
		return false, ""
	}
}

// whyRequestMissed returns why a scheduled request can no longer be granted. It is empty if it can, or is not scheduled.
func (s *State) whyRequestMissed() string {
	at := s.view().Failover.ScheduledAt
	if at == "" {
		return ""
	}
	t, err := time.Parse(time.RFC3339, at)
	switch {
	case err != nil:
		return "Incorrect value of scheduled_at: " + at
	case s.scheduleMissed(at, t.UnixNano()):
		return "Found a stale switchover value, cleaning up: " + at
	default:
		return ""
	}
}

// scheduledRestart reports whether the scheduled restart is due, or has to be dropped, and why.
func (s *State) scheduledRestart() (due, drop bool, text string) {
	r, p := s.Schedule, s.pg()
	if r == nil {
		return false, false, "no restart is scheduled"
	}
	startedSince := r.StartedAt != "" && p.StartedAt != "" && r.StartedAt != p.StartedAt
	switch {
	case s.Settings.Pause:
		return false, false, "a restart is scheduled for " + r.At + ", and maintenance mode is on"
	case p.Ready && startedSince:
		return false, true, "postgres restart has already happened at " + p.StartedAt
	case s.Wall < r.Wall:
		return false, false, "a restart is scheduled for " + r.At
	case s.scheduleMissed(r.At, r.Wall):
		return false, true, "the agent missed the restart that was scheduled for " + r.At
	case r.Role != "" && r.Role != s.Role():
		return false, true, "host role mismatch: " + s.Role() + ", not " + r.Role
	case r.OlderThan != 0 && p.ServerVersion >= r.OlderThan:
		return false, true, "postgres version mismatch: not older than " + r.Version
	case r.Pending && p.Ready && !p.PendingRestart:
		return false, true, "pending restart flag is not set"
	case p.LoginFails != "":
		return false, true, "the agent could not log in after the restart: " + p.LoginFails
	default:
		return true, false, "the restart scheduled for " + r.At + " is due"
	}
}

// dropScheduleRule cancels a scheduled restart whose conditions are not met.
func dropScheduleRule() rule {
	return rule{
		id: "drop-scheduled-restart", when: func(s *State) (bool, string) {
			_, drop, text := s.scheduledRestart()
			return drop, text
		},
		do:     (*effects).dropSchedule,
		status: says("Cancelling scheduled restart"),
	}
}

func (e *effects) absorbSchedule() {
	switch ev := e.entry.Event.(type) {
	case events.RestartRequested:
		switch {
		case e.Settings.Pause:
			e.order(Respond{ID: ev.ID, Text: "Can't schedule restart in the paused state"})
		case e.Schedule != nil:
			e.order(Respond{ID: ev.ID, Text: "Another restart is already scheduled"})
		default:
			r := *ev.Schedule
			e.Schedule = &r
			e.order(Respond{ID: ev.ID, OK: true, Text: "Restart scheduled"})
		}
	case events.RestartWithdrawn:
		if e.Schedule == nil {
			e.order(Respond{ID: ev.ID, Text: "no restarts are scheduled"})
			return
		}
		e.Schedule = nil
		e.order(Respond{ID: ev.ID, OK: true, Text: "scheduled restart deleted"})
	}
}

// ScheduledRestart returns the scheduled restart in the format of Patroni's member key, or nil.
func (s *State) ScheduledRestart() json.RawMessage {
	r := s.Schedule
	if r == nil {
		return nil
	}
	out := struct {
		Schedule  string  `json:"schedule"`
		StartedAt *string `json:"postmaster_start_time"`
		Role      string  `json:"role,omitempty"`
		Version   string  `json:"postgres_version,omitempty"`
		Timeout   int64   `json:"timeout,omitempty"`
		Pending   bool    `json:"restart_pending,omitempty"`
	}{r.At, nil, r.Role, r.Version, int64(r.Timeout / time.Second), r.Pending}
	if r.StartedAt != "" {
		at := events.PythonTime(r.StartedAt)
		out.StartedAt = &at
	}
	b, err := json.Marshal(out)
	if err != nil {
		return nil // strings and numbers always encode
	}
	return b
}

func (s *State) dropSchedule() { s.Schedule = nil }
