package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// A member whose promotion fails may have the most WAL. It would win every race and fail again, while the others wait
// for it. So it publishes the failure in its member key, and stays out of races for a while. If it has no more WAL than
// the others, they don't wait for it. If it has more, they wait for ComebackWait, and then lead without that WAL,
// within maximum_lag_on_failover.

// Unfit is what this member knows of its own failed promotions.
type Unfit struct {
	Count int            `json:"count,omitempty"` // since the last one that succeeded
	Until events.Instant `json:"until,omitempty"` // no race before
	Retry events.Instant `json:"retry,omitempty"` // replaces Until while no other member could go first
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
	e.Unfit.Until, e.Unfit.Retry = e.Now.Add(wait), e.Now.Add(backoff(e.Unfit.Count))
}

// unfitUntil returns until when this member stays out of races. It doesn't stand back for members that have gone, or
// have failed too. The exception is one with less WAL, after several failures here: that member gets its turn only when
// the leader lock has stayed free for ComebackWait.
func (s *State) unfitUntil() events.Instant {
	mayGoFirst := func(m events.Member) bool {
		able := !m.Tags.NoFailover && m.Barred == "" && !s.situation().Outsider(m.Name)
		behind := m.XLogLocation != 0 && m.XLogLocation < s.position()
		return m.Name != s.Self && able && (m.Unfit == "" || behind && s.Unfit.Count >= reviveTries)
	}
	if slices.ContainsFunc(s.view().Members, mayGoFirst) {
		return s.Unfit.Until
	}
	return min(s.Unfit.Until, s.Unfit.Retry)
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
