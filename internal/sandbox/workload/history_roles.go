package workload

import (
	"fmt"
	"time"
)

// Role is what a member's PostgreSQL was seen as.
type Role string

// The roles. A member that does not answer counts as down.
const (
	Down    Role = "down"
	Replica Role = "replica"
	// Primary means out of recovery. Such a server accepts clients' writes, and Span.Writes counts the writes that prove
	// it.
	Primary Role = "primary"
)

// Refusing is the connection number for polls of a server that is down, or that refuses all connections while it starts
// or stops. Each refusal costs the server a process, so a slow host manages fewer such polls.
const Refusing = -3

const (
	// refusalCovers is less than any server needs to go from refusing connections to accepting a write and back. So a refusal
	// proves for this long that the server accepted no write.
	refusalCovers = 50 * time.Millisecond
	// asGoodAs is the polling interval that such a covered time is counted as.
	asGoodAs = 5 * time.Millisecond
)

// Span is an uninterrupted interval in which a member was seen in one role over one connection. The role is certain
// from FirstAnswered to LastSent, if that interval is not empty. It also held at some moment during the first poll and
// during the last.
type Span struct {
	Node string
	Role Role
	// Conn identifies the connection. Two observations over one connection come from one server process, so a role seen in
	// both also held in between.
	Conn int
	// The first and the last observation.
	FirstSent, FirstAnswered time.Duration
	LastSent, LastAnswered   time.Duration
	// Sightings counts the observations. MaxGap is the longest time between two consecutive polls.
	Sightings int
	MaxGap    time.Duration
	// Writes counts the acknowledged writes among them.
	Writes int
}

// String is for reports.
func (s Span) String() string {
	return fmt.Sprintf("%s %s from %s to %s (%d sightings, %d writes)", s.Node, s.Role,
		s.FirstAnswered.Round(time.Millisecond), s.LastSent.Round(time.Millisecond), s.Sightings, s.Writes)
}

// Sighting is one observation.
type Sighting struct {
	Node           string
	Role           Role
	Conn           int
	Sent, Answered time.Duration
	// Wrote means that the observation was an acknowledged write.
	Wrote bool
}

// Track condenses sightings into spans. The zero value is ready. It isn't safe for
// concurrent use.
type Track struct {
	spans []Span
	// open is the index of each member's running span, plus one.
	open map[string]int
}

// See adds an observation. The sightings of a member must come in order; another role or
// another connection begins a new span.
func (t *Track) See(s Sighting) {
	if t.open == nil {
		t.open = map[string]int{}
	}
	if i := t.open[s.Node] - 1; i >= 0 && t.spans[i].Role == s.Role && t.spans[i].Conn == s.Conn {
		span := &t.spans[i]
		span.MaxGap = max(span.MaxGap, s.Sent-span.LastSent)
		span.LastSent, span.LastAnswered = s.Sent, s.Answered
		span.Sightings++
		if s.Wrote {
			span.Writes++
		}
		return
	}
	span := Span{
		Node: s.Node, Role: s.Role, Conn: s.Conn, Sightings: 1,
		FirstSent: s.Sent, FirstAnswered: s.Answered, LastSent: s.Sent, LastAnswered: s.Answered,
	}
	if s.Wrote {
		span.Writes = 1
	}
	t.spans = append(t.spans, span)
	t.open[s.Node] = len(t.spans)
}

// Spans returns a copy of all spans, in the order in which they began.
func (t *Track) Spans() []Span { return append([]Span(nil), t.spans...) }

// Overlap is a time in which two members were primaries at once.
type Overlap struct {
	A, B Span
	// From and To are inner bounds if the overlap is proven, and outer bounds otherwise.
	From, To time.Duration
	// Proven means that the overlap happened, whenever exactly the polls were executed. Otherwise the two spans were too
	// close to tell.
	Proven bool
}

// Length returns the proven duration, or the uncertainty if the overlap is not proven.
func (o Overlap) Length() time.Duration { return o.To - o.From }

// String is for reports.
func (o Overlap) String() string {
	word := "may have been"
	if o.Proven {
		word = "were"
	}
	return fmt.Sprintf("%s and %s %s primaries at once from %s for %s (writes acknowledged: %d and %d)",
		o.A.Node, o.B.Node, word, o.From.Round(time.Microsecond), o.Length().Round(time.Microsecond), o.A.Writes, o.B.Writes)
}

// Overlaps finds the pairs of primaries of different members whose times touch, in the
// order of the spans.
func Overlaps(spans []Span) []Overlap {
	var out []Overlap
	for i, a := range spans {
		if a.Role != Primary {
			continue
		}
		for _, b := range spans[i+1:] {
			if b.Role != Primary || a.Node == b.Node {
				continue
			}
			if o, touch := overlap(a, b); touch {
				out = append(out, o)
			}
		}
	}
	return out
}

func overlap(a, b Span) (Overlap, bool) {
	o := Overlap{A: a, B: b}
	o.From, o.To = max(a.FirstAnswered, b.FirstAnswered), min(a.LastSent, b.LastSent)
	if o.From <= o.To {
		o.Proven = true
		return o, true
	}
	// A single short poll was executed between its request and its response. If both fall within the other span's certain
	// interval, that is proof too.
	for _, p := range [][2]Span{{a, b}, {b, a}} {
		sure, look := p[0], p[1]
		for _, m := range [][2]time.Duration{{look.FirstSent, look.FirstAnswered}, {look.LastSent, look.LastAnswered}} {
			if sure.FirstAnswered <= m[0] && m[1] <= sure.LastSent {
				o.From, o.To, o.Proven = m[0], m[1], true
				return o, true
			}
		}
	}
	o.From, o.To = max(a.FirstSent, b.FirstSent), min(a.LastAnswered, b.LastAnswered)
	return o, o.From < o.To
}

// Rate returns how many times per second a member was polled between from and to, and the longest time without a poll.
// A span that crosses from or to is counted proportionally.
func Rate(spans []Span, node string, from, to time.Duration) (perSecond float64, blind time.Duration) {
	if to <= from {
		return 0, 0
	}
	var count float64
	last := from
	for _, s := range spans {
		if s.Node != node || s.LastSent < from || s.FirstSent > to {
			continue
		}
		share, sightings := 1.0, float64(s.Sightings)
		length := s.LastSent - s.FirstSent
		if s.Conn == Refusing {
			sure := min(length-max(s.MaxGap-refusalCovers, 0), time.Duration(s.Sightings)*refusalCovers)
			sightings = max(sightings, float64(sure/asGoodAs))
		}
		if length > 0 {
			share = float64(min(s.LastSent, to)-max(s.FirstSent, from)) / float64(length)
		}
		count += share * sightings
		blind = max(blind, s.FirstSent-last, s.MaxGap)
		last = max(last, s.LastSent)
	}
	blind = max(blind, to-last)
	return count / (to - from).Seconds(), blind
}
