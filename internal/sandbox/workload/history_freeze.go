package workload

import "time"

// Freeze is an interval in which all processes of a member were certainly stopped.
type Freeze struct {
	Node     string
	From, To time.Duration
}

// Cut removes the freeze from the spans in which its member was primary. A frozen server writes nothing, and a span
// across the freeze only shows that it was primary before and after. A query sent during the freeze and answered after
// it was executed after the freeze. Spans of other members and roles are unchanged.
func (f Freeze) Cut(spans []Span) []Span {
	var out []Span
	for _, s := range spans {
		if s.Node != f.Node || s.Role != Primary || s.LastAnswered <= f.From || s.FirstSent >= f.To {
			out = append(out, s)
			continue
		}
		if s.FirstAnswered <= f.From {
			before := s
			before.LastSent, before.LastAnswered = min(s.LastSent, f.From), min(s.LastAnswered, f.From)
			out = append(out, before)
		}
		// A query sent before the freeze may have been executed before it, even if the answer arrived later.
		if s.LastAnswered >= f.To && s.LastSent > f.From {
			after := s
			after.FirstSent, after.FirstAnswered = max(s.FirstSent, f.To), max(s.FirstAnswered, f.To)
			if s.LastSent < f.To { // a single poll
				after.FirstAnswered = s.LastAnswered
			}
			after.LastSent = max(s.LastSent, f.To)
			out = append(out, after)
		}
	}
	return out
}
