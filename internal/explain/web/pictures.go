package web

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
)

// past is a history on a time axis that begins with the first record. Times are shown in the time zone of Until.
type past struct {
	chronicle.History
	from time.Time
}

func pastOf(h chronicle.History) past {
	p := past{History: h, from: h.Until.Add(-time.Second)}
	for _, a := range h.Accounts {
		if len(a.Spans) > 0 && a.Spans[0].From.Before(p.from) {
			p.from = a.Spans[0].From
		}
	}
	if p.from.Before(h.Since) {
		p.from = h.Since
	}
	return p
}

// Clock formats a time to the second. It adds the date unless that is the period's last day.
func (p past) Clock(t time.Time) string {
	if t = t.In(p.Until.Location()); t.YearDay() != p.Until.YearDay() {
		return t.Format("Jan 2 15:04:05")
	}
	return t.Format(time.TimeOnly)
}

// failover is a failover with its heading.
type failover struct {
	*story.Failover
	Title string
}

// Failover is History.LastFailover for a template.
func (p past) Failover(current bool) *failover {
	f := p.LastFailover(current)
	if f == nil {
		return nil
	}
	return &failover{f, f.Heading(p.Until, p.Until.Location())}
}

// Exact is Clock to the millisecond.
func (p past) Exact(t time.Time) string { return p.Clock(t) + t.Format(".000") }

// Ticks are the axis's beginning, middle and end.
func (p past) Ticks() []string {
	return []string{p.Clock(p.from), p.Clock(p.from.Add(p.Until.Sub(p.from) / 2)), p.Clock(p.Until)}
}

// x is a time's place on the axis, in percent.
func (p past) x(t time.Time) float64 {
	return math.Round(1e4*min(max(t.Sub(p.from).Seconds()/p.Until.Sub(p.from).Seconds(), 0), 1)) / 100
}

type lane struct {
	Name string
	Bars []bar
}

type bar struct {
	X, Width           float64
	Class, Word, Title string
}

// bar returns a bar that is wide enough to be seen, however short its period.
func (p past) bar(from, to time.Time, class, word, title string) bar {
	const least, forWord = 0.4, 7
	b := bar{X: min(p.x(from), 100-least), Width: max(math.Round(100*(p.x(to)-p.x(from)))/100, least), Class: class}
	b.Title = fmt.Sprintf("%s, %s to %s", title, p.Exact(from), p.Exact(to))
	if b.Width >= forWord {
		b.Word = word
	}
	return b
}

// Lanes returns the timeline: which member accepted writes when, and each member's role.
func (p past) Lanes() []lane {
	lanes := []lane{{Name: "writes"}}
	for _, r := range p.Reigns {
		for _, o := range p.Outages {
			if !o.Began.After(r.From) && o.Ended.After(r.From) {
				r.From = o.Ended
			}
			if o.EndUnknown && o.Change == "" && o.From == r.Leader && r.To.Equal(p.Until) && p.Account(o.From).Present == nil {
				r.To = o.Began // nobody has seen writes since
			}
		}
		// It is unknown whether an unreachable leader still accepts writes.
		if a := p.Account(r.Leader); r.To.Equal(p.Until) && a.Silent != "" && len(a.Spans) > 0 && a.Spans[len(a.Spans)-1].To.After(r.From) {
			r.To = a.Spans[len(a.Spans)-1].To
		}
		class, title := "primary", " leads"
		if a := p.Account(r.Leader); a.Silent != "" && len(a.Spans) == 0 {
			class, title = "unrecorded", " leads; only its own journal could show whether commits hung"
		}
		if name := string(r.Leader); name != "" && r.From.Before(r.To) {
			lanes[0].Bars = append(lanes[0].Bars, p.bar(r.From, r.To, class, name, name+title))
		}
	}
	for _, o := range p.Outages {
		took := length(o.Length())
		if o.AtLeast {
			took = "at least " + took
		}
		lanes[0].Bars = append(lanes[0].Bars, p.bar(o.Began, o.Ended, "outage", took, "no writes for "+took))
	}
	if o := p.Suspected; o != nil {
		lanes[0].Bars = append(lanes[0].Bars, p.bar(o.Began, o.Ended, "moving", "not known", "it is not known whether clients can write"))
	}
	for _, a := range p.Accounts {
		var rests, moves []bar // the short ones lie on top
		for i, s := range a.Spans {
			if s.Phase == fsm.Leading {
				s.To = p.ledUntil(a, i)
			}
			title := string(a.Member) + " " + story.Doing(s.Phase)
			switch class := classOf(s.Phase); class {
			case "moving":
				moves = append(moves, p.bar(s.From, s.To, class, string(s.Phase), title))
			default:
				rests = append(rests, p.bar(s.From, s.To, class, class, title))
			}
		}
		lanes = append(lanes, lane{string(a.Member), append(rests, moves...)})
	}
	return lanes
}

// ledUntil returns the end of a span as the primary. It prefers the successor's measurement. The member's own journal
// lacks its last quiet minutes if the agent died, and shows a frozen agent as leading until it wakes.
func (p past) ledUntil(a chronicle.Account, span int) time.Time {
	for _, o := range p.Changes() {
		if o.From == a.Member && o.Began.After(a.Spans[span].From) && (span == len(a.Spans)-1 || o.Began.Before(a.Spans[span+1].From)) {
			return o.Began
		}
	}
	return a.Spans[span].To
}

func classOf(phase fsm.Phase) string {
	switch phase {
	case fsm.Leading:
		return "primary"
	case fsm.Following, fsm.Relaying:
		return "replica"
	default:
		return "moving"
	}
}

type plot struct {
	Title, Top string
	Lines      []line
}

type line struct {
	Name, Now, Path string
	Colour          int
}

type point struct {
	at    time.Time
	value int64
	// alone is set if no line leads to this point.
	alone bool
}

// Plots returns the plots of the leaders' measurements, with one line for each member. A legend has a value only if that is current.
func (p page) Plots() []plot {
	written, behind := map[events.NodeName][]point{}, map[events.NodeName][]point{}
	for _, a := range p.Accounts {
		joined := false
		for i, s := range a.Samples {
			before := a.Samples[max(i-1, 0)]
			goesOn := s.Time.After(before.Time) && !slices.ContainsFunc(a.Spans, func(x chronicle.Span) bool {
				return x.From.After(before.Time) && x.From.Before(s.Time)
			})
			if goesOn {
				rate := float64(max(s.Position, before.Position)-before.Position) / s.Time.Sub(before.Time).Seconds()
				written[a.Member] = append(written[a.Member], point{s.Time, int64(rate), !joined})
			}
			joined = goesOn
			for name, lag := range s.Lag {
				_, was := before.Lag[name]
				behind[name] = append(behind[name], point{s.Time, lag, !goesOn || !was})
			}
		}
	}
	rate := func(name events.NodeName) (int64, bool) {
		of, r := written[name], p.report(name)
		if len(of) == 0 || name != p.Health.Leader || !r.Answers || r.Phase != fsm.Leading && r.Phase != fsm.Relaying {
			return 0, false
		}
		latest, spans := of[len(of)-1], p.Account(name).Spans
		thisReign := len(spans) == 0 || latest.at.After(spans[len(spans)-1].From)
		return latest.value, thisReign && p.Until.Sub(latest.at) < 2*p.State.Settings.LoopWait+sampledWithin
	}
	return []plot{p.plot("WAL written", "/s", written, rate), p.plot("Replay lag", "", behind, p.lag)}
}

// sampledWithin is how late a sample may be, and the clock of the member that took it.
const sampledWithin = 3 * time.Second

func (p past) plot(title, unit string, points map[events.NodeName][]point, now func(events.NodeName) (int64, bool)) plot {
	const colours = 5
	top := int64(1024)
	for _, of := range points {
		for _, pt := range of {
			for pt.value > top && top < 1<<60 {
				top *= 2
			}
		}
	}
	out := plot{Title: title, Top: events.Size(top) + unit}
	for i, a := range p.Accounts {
		l := line{Name: string(a.Member), Colour: i % colours}
		if value, known := now(a.Member); known {
			l.Now = events.Size(value) + unit
		}
		for _, pt := range points[a.Member] {
			place := fmt.Sprintf("%g %.1f", p.x(pt.at), 100-100*float64(pt.value)/float64(top))
			if pt.alone {
				l.Path += "M" + place
			}
			l.Path += "L" + place
		}
		if l.Path != "" {
			out.Lines = append(out.Lines, l)
		}
	}
	return out
}
