package judge

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

// Figure is a quantity that is measured during a fault and can be given a limit.
type Figure string

// The figures. Lost and Failed are counts, and the others are durations.
const (
	// Outage is the longest time without an acknowledged insert.
	Outage Figure = "outage"
	// Lost is the number of acknowledged rows that are gone.
	Lost Figure = "lost rows"
	// Failed is the number of inserts that were sent and not acknowledged.
	Failed Figure = "failed writes"
	// Two is the time for which two members or more were certainly out of recovery at once.
	Two Figure = "two primaries"
	// Streaming is the time from the beginning until all members streamed again for good.
	Streaming Figure = "streaming again"
	// AsPrimary is the time from a member's first sighting as a primary to its last.
	AsPrimary Figure = "time as primary"
	// Noticed is the time from the end of a member's server until its agent had journaled it.
	Noticed Figure = "noticed"
)

// Figures lists them all.
func Figures() []Figure { return []Figure{Outage, Lost, Failed, Two, Streaming, AsPrimary, Noticed} }

// Count reports whether the figure is a count.
func (f Figure) Count() bool { return f == Lost || f == Failed }

// Bound is a limit on a figure. Value is a count or nanoseconds.
type Bound struct {
	Figure Figure
	// Node is the member that the figure refers to, for AsPrimary and Noticed.
	Node string
	// AtLeast makes the limit a minimum instead of a maximum.
	AtLeast bool
	Value   int64
}

// String is for reports.
func (b Bound) String() string {
	name, side := string(b.Figure), "at most"
	if b.Node != "" {
		name += " of " + b.Node
	}
	if b.AtLeast {
		side = "at least"
	}
	return fmt.Sprintf("%s %s %s", name, side, b.Figure.Text(b.Value))
}

// Text prints a value of the figure.
func (f Figure) Text(value int64) string {
	if f.Count() {
		return fmt.Sprint(value)
	}
	return ms(time.Duration(value))
}

// Reign records that, according to its journal, a member was primary on a timeline.
type Reign struct {
	Node     string
	Timeline uint32
}

// OutOfBounds means that a figure violates its Bound.
const OutOfBounds Kind = "out of bounds"

// TwoOnATimeline means that two members wrote the same timeline. Where rows may be lost, that can happen legitimately.
// A member that is promoted without knowing the newest timeline gets the same number, and the other member is
// reinitialized.
const TwoOnATimeline Kind = "two on a timeline"

// Broken means that a step of the script failed, or a journal breaks an invariant.
const Broken Kind = "promise"

// value measures a figure. It returns false if there is nothing to measure, which violates any bound.
func (v *Verdict) value(e Evidence, b Bound) (int64, bool) {
	switch b.Figure {
	case Outage:
		return int64(v.Outage.Length()), true
	case Lost:
		return int64(len(v.Lost)), true
	case Failed:
		return int64(e.FailedWrites), true
	case Two:
		return int64(v.Two), true
	case Streaming:
		return int64(e.Streaming), e.Trouble == ""
	case AsPrimary:
		return int64(e.asPrimary(b.Node)), true
	case Noticed:
		at, known := e.Noticed[b.Node]
		return int64(at), known
	}
	return 0, false
}

func (v *Verdict) judgeBounds(e Evidence) {
	for _, b := range e.Bounds {
		value, known := v.value(e, b)
		if !known {
			v.violate(OutOfBounds, "%s: it couldn't be measured (%s)", b, e.Fault)
			continue
		}
		if b.AtLeast && value < b.Value || !b.AtLeast && value > b.Value {
			v.violate(OutOfBounds, "%s, and it was %s (%s)", b, b.Figure.Text(value), e.Fault)
		}
	}
	for _, text := range e.Broken {
		v.violate(Broken, "%s (%s)", text, e.Fault)
	}
	if e.MayBeTwo || e.MayLose {
		return
	}
	first := map[uint32]string{}
	for _, r := range e.Reigns {
		if other, taken := first[r.Timeline]; taken && other != r.Node {
			v.violate(TwoOnATimeline, "%s and %s were both primary on timeline %d (%s)", other, r.Node, r.Timeline, e.Fault)
			continue
		}
		first[r.Timeline] = r.Node
	}
}

// asPrimary returns the time from a member's first to its last sighting as primary. It ignores gaps, so it can only
// overestimate.
func (e Evidence) asPrimary(node string) time.Duration {
	from, to, seen := time.Duration(0), time.Duration(0), false
	for _, s := range slices.Concat(e.WatcherSpans, e.WriterSpans) {
		if s.Node != node || s.Role != workload.Primary || s.LastAnswered < e.From || s.FirstSent > e.To {
			continue
		}
		if !seen || s.FirstSent < from {
			from = s.FirstSent
		}
		to, seen = max(to, s.LastAnswered), true
	}
	if !seen {
		return 0
	}
	return min(to, e.To) - max(from, e.From)
}

// together is the length of the union of proven overlaps.
func together(overlaps []workload.Overlap) time.Duration {
	sorted := slices.Clone(overlaps)
	slices.SortFunc(sorted, func(a, b workload.Overlap) int { return int(a.From - b.From) })
	total, end := time.Duration(0), time.Duration(0)
	for _, o := range sorted {
		if o.To > end {
			total += o.To - max(o.From, end)
			end = o.To
		}
	}
	return total
}
