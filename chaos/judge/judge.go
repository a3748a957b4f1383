// Package judge decides whether a cluster kept its guarantees during a fault. It uses the observations of the writers
// and the watcher, and the rows that remain. It is pure, and knows nothing about how the fault was injected. SelfTest
// checks that it detects planted violations.
package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

// Evidence holds the observations of one fault, and the guarantees that apply to it.
type Evidence struct {
	// Fault names the fault in messages.
	Fault string
	// From is when the fault began, and To when the cluster had recovered.
	From, To time.Duration
	// Members are all that were watched.
	Members []string
	// Writes is the writer's log from its beginning; WriterSpans and WatcherSpans are when
	// members were seen in which role.
	Writes                    workload.Writes
	WriterSpans, WatcherSpans []workload.Span
	// Present are the rows that are in the table at To, sorted.
	Present []int64
	// Others are the additional writers, whose outage is not measured.
	Others []Testimony
	// Lists is the history of list operations, if any. It is recorded only in modes that must lose no acknowledged write.
	Lists []workload.ListOp
	// LostBefore are rows that an earlier fault's verdict reported lost, sorted.
	LostBefore []int64
	// MayLose allows the loss of acknowledged rows, as when an asynchronous primary dies.
	MayLose bool
	// Freezes are the intervals in which whole nodes were frozen.
	Freezes []workload.Freeze
	// Mute holds the intervals in which only a member's PostgreSQL was frozen. It could not be polled then, and accepted
	// no writes.
	Mute []workload.Freeze
	// Takeovers are the early takeovers of synchronous mode, before the leader's lease has ended.
	Takeovers []Takeover
	// MaxOutage is the longest outage that is allowed; zero: any.
	MaxOutage time.Duration
	// MinRate is how many polls per second of each member the verdict needs to be conclusive. Zero means any.
	MinRate float64
	// Unread means that the remaining rows couldn't be read. That is a violation of its own, and the rows do not count as
	// lost.
	Unread bool
	// Trouble is why the cluster has not recovered at To. It is empty if it has.
	Trouble string

	// MayBeTwo allows two primaries. Their duration is still measured, and Bounds can limit it.
	MayBeTwo bool
	// Bounds are the limits on the figures.
	Bounds []Bound
	// FailedWrites, Streaming and Noticed are figures that were taken elsewhere.
	FailedWrites int
	Streaming    time.Duration
	Noticed      map[string]time.Duration
	// Reigns come from the members' journals. Broken describes violations that the caller has found.
	Reigns []Reign
	Broken []string
}

// Testimony is the record of one writer. A writer on a member's own host keeps writing there when the host is cut off.
type Testimony struct {
	// Who names the writer in messages.
	Who    string
	Writes workload.Writes
	Spans  []workload.Span
	// Present are its rows that are there at To, LostBefore those that an earlier fault's verdict
	// reported lost. Both are sorted.
	Present, LostBefore []int64
}

// MaxThaw is how long a node that was frozen past its lease may remain primary after the thaw, until its keeper fences
// it. The documented guarantee allows this window, so only a longer one is a violation.
const MaxThaw = 50 * time.Millisecond

// Window is the time in which a thawed member was still primary although it had been replaced.
type Window struct {
	Node string
	// At is the time of the thaw. Length is the time until the member's last answer as primary, which is the upper bound
	// that the observations allow.
	At, Length time.Duration
}

// String is for reports.
func (w Window) String() string {
	return fmt.Sprintf("%s, thawed at %s, was a primary beside another one for at most %s", w.Node, ms(w.At), ms(w.Length))
}

// Kind of a violation.
type Kind string

// The violations.
const (
	// TwoPrimaries means that two members were out of recovery at once.
	TwoPrimaries Kind = "two primaries"
	// LostRows means that acknowledged rows are missing although no loss was allowed.
	LostRows Kind = "lost rows"
	// ForeignRows means that rows exist that the writer never sent.
	ForeignRows Kind = "foreign rows"
	// LongOutage means that no insert was acknowledged for too long.
	LongOutage Kind = "long outage"
	// NotWhole means that the cluster did not recover.
	NotWhole Kind = "not whole again"
	// Blind means that the watcher polled too seldom for a conclusive verdict.
	Blind Kind = "blind watcher"
)

// Violation is one broken guarantee.
type Violation struct {
	Kind Kind
	Text string
}

// String is for reports.
func (v Violation) String() string { return string(v.Kind) + ": " + v.Text }

// Verdict is the result of checking the evidence.
type Verdict struct {
	// Outage is the longest time without an acknowledged insert.
	Outage workload.Gap
	// Lost are the acknowledged rows that went missing in this fault, allowed or not.
	Lost []workload.Ack
	// LostOf holds the lost rows of the other writers, by Testimony.Who.
	LostOf map[string][]workload.Ack
	// Overlaps are proven times with two primaries; Doubts are pairs of observations too
	// close to each other to tell.
	Overlaps, Doubts []workload.Overlap
	// Two is how long there provably were two or more primaries.
	Two time.Duration
	// Deposed is how long the old primary kept running after a takeover, without acknowledging writes.
	Deposed time.Duration
	// Windows are overlaps right after a thaw that are within MaxThaw.
	Windows []Window
	// Lists and Questions count the lists and the operations that were checked.
	Lists, Questions int
	// Rate is the lowest number of polls per second of any member.
	Rate float64

	Violations []Violation
}

// OK reports whether there is no violation.
func (v Verdict) OK() bool { return len(v.Violations) == 0 }

// Inconclusive reports whether the only violation is that the watcher polled too seldom. Such a trial doesn't count.
func (v Verdict) Inconclusive() bool {
	return !v.OK() && !slices.ContainsFunc(v.Violations, func(x Violation) bool { return x.Kind != Blind })
}

// Has reports whether there is a violation of that kind.
func (v Verdict) Has(k Kind) bool {
	return slices.ContainsFunc(v.Violations, func(x Violation) bool { return x.Kind == k })
}

// String lists the violations, one a line.
func (v Verdict) String() string {
	if v.OK() {
		return "no violation"
	}
	var lines []string
	for _, x := range v.Violations {
		lines = append(lines, x.String())
	}
	return strings.Join(lines, "\n")
}

// Judge checks the evidence.
func Judge(e Evidence) Verdict {
	v := Verdict{Outage: e.Writes.LongestGap(e.From, e.To)}
	v.judgeRoles(e)
	v.judgeRows(e)
	v.judgeLists(e)
	if e.MaxOutage > 0 && v.Outage.Length() > e.MaxOutage {
		v.violate(LongOutage, "nothing was acknowledged for %s, %s are allowed (%s)",
			ms(v.Outage.Length()), ms(e.MaxOutage), e.Fault)
	}
	if e.Trouble != "" {
		v.violate(NotWhole, "%s after %s: %s", e.Fault, ms(e.To-e.From), e.Trouble)
	}
	v.judgeBounds(e)
	v.judgeWatch(e)
	return v
}

func (v *Verdict) violate(k Kind, format string, args ...any) {
	v.Violations = append(v.Violations, Violation{Kind: k, Text: fmt.Sprintf(format, args...)})
}

// judgeRoles looks for two primaries among the watcher's sightings and the writes.
func (v *Verdict) judgeRoles(e Evidence) {
	spans := slices.Concat(e.WatcherSpans, e.WriterSpans)
	for _, o := range e.Others {
		spans = append(spans, o.Spans...)
	}
	for _, f := range e.Freezes {
		spans = f.Cut(spans)
	}
	spans = slices.DeleteFunc(spans, func(s workload.Span) bool {
		return s.Role != workload.Primary || s.LastAnswered < e.From || s.FirstSent > e.To
	})
	for _, o := range workload.Overlaps(spans) {
		if !o.Proven {
			v.Doubts = append(v.Doubts, o)
			continue
		}
		if w, ok := e.window(o); ok {
			v.Windows = append(v.Windows, w)
			continue
		}
		if e.deposed(o) {
			v.Deposed = max(v.Deposed, o.Length())
			continue
		}
		v.Overlaps = append(v.Overlaps, o)
		if !e.MayBeTwo {
			v.violate(TwoPrimaries, "%s (%s)", o, e.Fault)
		}
	}
	v.Two = together(v.Overlaps)
}

// window reports whether an overlap lies within MaxThaw after a thaw. Only a poll that was sent after MaxThaw proves a
// longer overlap, because the moment at which a poll was executed is unknown.
func (e Evidence) window(o workload.Overlap) (Window, bool) {
	for _, f := range e.Freezes {
		for _, p := range [][2]workload.Span{{o.A, o.B}, {o.B, o.A}} {
			thawed, other := p[0], p[1]
			if thawed.Node != f.Node || thawed.FirstSent < f.To || other.FirstAnswered > f.To+MaxThaw {
				continue
			}
			if min(thawed.LastSent, other.LastSent)-f.To <= MaxThaw {
				return Window{Node: f.Node, At: f.To, Length: min(thawed.LastAnswered, other.LastAnswered) - f.To}, true
			}
		}
	}
	return Window{}, false
}

func (v *Verdict) judgeRows(e Evidence) {
	if e.Unread {
		v.violate(NotWhole, "the rows that are left couldn't be read (%s)", e.Fault)
		return
	}
	v.Lost = v.judgeWriter(e, Testimony{Writes: e.Writes, Present: e.Present, LostBefore: e.LostBefore}, e.MayLose)
	for _, o := range e.Others {
		if v.LostOf == nil {
			v.LostOf = map[string][]workload.Ack{}
		}
		// A writer on the host of a second primary may write there, and those rows are lost.
		v.LostOf[o.Who] = v.judgeWriter(e, o, e.MayLose || e.MayBeTwo)
	}
}

// judgeWriter compares a writer's acknowledged rows with those that remain, and returns the rows that this fault lost.
func (v *Verdict) judgeWriter(e Evidence, t Testimony, mayLose bool) (lost []workload.Ack) {
	for _, a := range t.Writes.Missing(t.Present) {
		if _, known := slices.BinarySearch(t.LostBefore, a.Seq); !known && a.Acked <= e.To {
			lost = append(lost, a)
		}
	}
	by := ""
	if t.Who != "" {
		by = " of the writer " + t.Who
	}
	if len(lost) > 0 && !mayLose {
		first, last := lost[0], lost[len(lost)-1]
		v.violate(LostRows, "%d acknowledged rows%s are gone after %s, from %d (acknowledged by %s at %s) to %d (by %s at %s)",
			len(lost), by, e.Fault, first.Seq, first.Node, ms(first.Acked), last.Seq, last.Node, ms(last.Acked))
	}
	if foreign := t.Writes.Foreign(t.Present); len(foreign) > 0 {
		v.violate(ForeignRows, "%d rows%s were never sent, the first is %d", len(foreign), by, foreign[0])
	}
	return lost
}

// judgeWatch checks that the watcher polled often enough.
func (v *Verdict) judgeWatch(e Evidence) {
	for i, m := range e.Members {
		rate := e.watched(m)
		if i == 0 || rate < v.Rate {
			v.Rate = rate
		}

		if rate < e.MinRate {
			v.violate(Blind, "%s was looked at %.0f times a second, and at least %.0f are needed", m, rate, e.MinRate)
		}
	}
}

// watched returns how often a member was polled while it was able to answer.
func (e Evidence) watched(member string) float64 {
	from, awake, looks := e.From, time.Duration(0), 0.0
	piece := func(to time.Duration) {
		if to <= from {
			return
		}
		r, _ := workload.Rate(e.WatcherSpans, member, from, to)
		looks, awake = looks+r*(to-from).Seconds(), awake+to-from
	}
	still := slices.SortedFunc(slices.Values(slices.Concat(e.Freezes, e.Mute)),
		func(a, b workload.Freeze) int { return cmp.Compare(a.From, b.From) })
	for _, f := range still {
		if f.Node == member {
			piece(min(f.From, e.To))
			from = max(from, f.To)
		}
	}
	piece(e.To)
	if awake <= 0 {
		return e.MinRate // the member could never answer
	}
	return looks / awake.Seconds()
}

func ms(d time.Duration) string { return d.Round(time.Millisecond).String() }
