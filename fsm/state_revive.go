package fsm

import "github.com/pgregent/regent/events"

// Only this file writes State.Revive.

// ReviveWork is the restart of a crashed primary. Its deadline survives a restart of the agent (S21).
type ReviveWork struct {
	Began    events.Instant `json:"began,omitempty"`
	Deadline events.Instant `json:"deadline,omitempty"`
	TimedOut bool           `json:"timed_out,omitempty"`
	Tries    int            `json:"tries,omitempty"`
	RetryAt  events.Instant `json:"retry_at,omitempty"`
	Why      string         `json:"why,omitempty"`
	// Short is set if the start was refused because the WAL ends before the recorded position (S36).
	Short bool `json:"short,omitempty"`
}

func (r *ReviveWork) reset() { *r = ReviveWork{} }

// begin starts primary_start_timeout. It keeps a deadline from before a restart of the agent (S21).
func (r *ReviveWork) begin(now, deadline events.Instant) {
	if r.Deadline == 0 {
		*r = ReviveWork{Began: now, Deadline: deadline}
	}
	r.Tries++
}

// retry counts another start after one that failed.
func (r *ReviveWork) retry() { r.Tries, r.Why = r.Tries+1, "" }

func (r *ReviveWork) startFailed(now events.Instant, ev events.ActionFinished) {
	r.Why, r.Short = ev.Why, ev.Class == events.Refused && ev.Result.Position != 0
	r.RetryAt = now.Add(backoff(r.Tries))
}

func (r *ReviveWork) setTimedOut(timedOut bool) { r.TimedOut = timedOut }

// agentRestarted lets the new run start the primary at once.
func (r *ReviveWork) agentRestarted() { r.RetryAt = 0 }
