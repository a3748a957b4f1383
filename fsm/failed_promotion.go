package fsm

import "github.com/pgregent/regent/events"

// A member whose promotion fails may have the most WAL. It would win every race and fail again, while the others wait
// for it. So it publishes the failure in its member key, and stays out of races for a while. If it has no more WAL than
// the others, they don't wait for it. If it has more, they wait for ComebackWait, and then lead without that WAL,
// within maximum_lag_on_failover.

// Unfit is what this member knows of its own failed promotions.
type Unfit struct {
	Count int            `json:"count,omitempty"` // since the last one that succeeded
	Until events.Instant `json:"until,omitempty"` // no race before
	Why   string         `json:"why,omitempty"`
}

// promotionFailed keeps this member out of races for a while. If no other member could lead, it tries again soon.
func (e *effects) promotionFailed() {
	e.Unfit.Count++
	if e.Unfit.Why == "" {
		e.Unfit.Why = "PostgreSQL did not leave recovery"
	}
	wait := 2 * e.situation().ComebackWait()
	if len(e.handover(nil).Candidates()) == 0 {
		wait = backoff(e.Unfit.Count)
	}
	e.Unfit.Until = e.Now.Add(wait)
}

func (u *Unfit) reset() { *u = Unfit{} }

func (u *Unfit) explain(why string) { u.Why = why }

func (u *Unfit) barUntil(at events.Instant) { u.Until = at }

// published returns the cause for the member key, or "" if no promotion has failed.
func (u *Unfit) published() string {
	if u.Count == 0 {
		return ""
	}
	return u.Why
}
