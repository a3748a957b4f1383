package judge

import (
	"slices"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

// Takeover records that the leader key was taken From a member At some time. That member may stay out of recovery Until
// its lease would have ended. But it must acknowledge no write that is sent after another member has become primary.
type Takeover struct {
	From      string
	At, Until time.Duration
}

// deposed reports whether an overlap falls within a takeover.
func (e Evidence) deposed(o workload.Overlap) bool {
	for _, t := range e.Takeovers {
		if o.From < t.At || o.To > t.Until || o.A.Node != t.From && o.B.Node != t.From {
			continue
		}
		late := func(a workload.Ack) bool { return a.Node == t.From && a.Sent >= o.From && a.Sent <= o.To }
		return !slices.ContainsFunc(e.Writes.Acks, late) &&
			!slices.ContainsFunc(e.Others, func(w Testimony) bool { return slices.ContainsFunc(w.Writes.Acks, late) })
	}
	return false
}

// deposed reports whether the old primary gave this answer during a takeover.
func (l *list) deposed(op workload.ListOp) bool {
	return slices.ContainsFunc(l.takeovers, func(t Takeover) bool { return t.From == op.Node && op.Answered >= t.At && op.Sent <= t.Until })
}

// plantedTakeovers returns cases in which a is seen as primary together with b for a second.
func plantedTakeovers(plant func(string, func(*Evidence), ...Kind) Planted) []Planted {
	runsOn := func(e *Evidence, from string, until time.Duration) {
		e.WatcherSpans[0].LastSent, e.WatcherSpans[0].LastAnswered = 4*time.Second, 4001*time.Millisecond
		e.Takeovers = []Takeover{{From: from, At: 2900 * time.Millisecond, Until: until}}
	}
	readsAt := func(at int) func(*Evidence) {
		return func(e *Evidence) {
			runsOn(e, "a", 5*time.Second)
			l := listsStory()
			l.read(5, "a", false, at, 1, 2, 3)
			e.Lists = l.ops
		}
	}
	return []Planted{
		plant("a deposed primary that answers from the past", readsAt(4500)),
		plant("the same after its lease", readsAt(5500), NotLinear),
		plant("a deposed primary that runs on", func(e *Evidence) { runsOn(e, "a", 5*time.Second) }),
		plant("a deposed primary that outlives its lease", func(e *Evidence) { runsOn(e, "a", 3500*time.Millisecond) }, TwoPrimaries),
		plant("a second primary, and another member deposed", func(e *Evidence) { runsOn(e, "c", 5*time.Second) }, TwoPrimaries),
		plant("a deposed primary that acknowledges", func(e *Evidence) {
			runsOn(e, "a", 5*time.Second)
			e.Writes.Acks[slices.IndexFunc(e.Writes.Acks, func(a workload.Ack) bool { return a.Sent > 3500*time.Millisecond })].Node = "a"
		}, TwoPrimaries),
	}
}
