package fsm

import (
	"fmt"
	"time"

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
	if !e.hasCandidate() {
		wait = backoff(e.Unfit.Count)
	}
	e.Unfit.Until, e.Unfit.Retry = e.Now.Add(wait), e.Now.Add(backoff(e.Unfit.Count))
}

// unfitUntil returns until when this member stays out of leader races after a failed promotion. The long wait applies only if
// another member could lead instead, or the cluster would be without a primary for nothing.
//
// A member whose promotion has failed too does not count, with one exception: it has less WAL, and this member has failed several
// times. It can lead only after the lock has stayed free for ComebackWait, so it needs the long wait to get its turn.
func (s *State) unfitUntil() events.Instant {
	mayGoFirst := func(m events.Member) bool {
		able := !m.Tags.NoFailover && m.Barred == "" && !s.situation().Outsider(m.Name)
		behind := m.XLogLocation != 0 && m.XLogLocation < s.position()
		hasTurn := m.Unfit == "" || behind && s.Unfit.Count >= reviveTries
		return m.Name != s.Self && able && hasTurn
	}
	if s.someMember(mayGoFirst) {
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

// stuckRule abandons a promotion whose recovery makes no progress, if another member may do better. That is tried once: after one
// failed promotion, here or elsewhere, the cause is likely to be one that all members share.
func stuckRule() rule {
	return rule{
		id: "stuck", trigger: PromoteFailed,
		when: func(s *State) (bool, string) {
			moved := max(s.Postgres.ReplayedAt, s.Since, s.Bypass.Called)
			text := fmt.Sprintf("PostgreSQL is leaving recovery, and has replayed nothing for %d seconds", int(s.Now.Sub(moved)/time.Second))
			// A server that answers nothing for that long is given up like a primary that hangs.
			hangs := s.pg().Hung && s.Postgres.Silent != 0 && s.Now.Sub(s.Postgres.Silent) >= s.hungTimeout()
			failed := s.Unfit.Count > 0 || s.someMember(func(m events.Member) bool { return m.Unfit != "" })
			switch {
			case !s.operationRuns():
				return false, "the promotion has ended"
			case s.Now.Sub(moved) < s.hungTimeout():
				return false, "recovery is making progress"
			case s.Postgres.At != s.Now || !s.standbyUp() && !hangs:
				return false, "PostgreSQL has not just been seen in recovery"
			case s.Settings.Pause:
				return false, text + ", but maintenance mode is on"
			case failed && !hangs:
				return false, text + ", but the last promotion has failed too"
			case !s.othersCanLead():
				return false, text + ", but no replica can take over"
			default:
				return true, text + ", and another replica can take over"
			}
		},
		do: func(e *effects) {
			e.Unfit.explain(e.withArchiveWait("its recovery did not end"))
			e.promotionFailed()
			e.Unfit.barUntil(e.Now.Add(2 * e.situation().ComebackWait())) // the other one may have to start its PostgreSQL
			e.beginDemotion(DemoteWork{Why: "the promotion hangs", Mode: "kill"})
		},
		status: says("not promoting because failed to promote"),
	}
}
