package story

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// summary returns the situation in three lines, the last failover and outage, and the health of the cluster. Each part is
// followed by an empty line, and is left out if it is unknown. Scripts rely on the first three lines.
func (a Answer) summary(zone *time.Location) string {
	var out strings.Builder
	if b := a.Brief; b.What != "" {
		fmt.Fprintf(&out, "What: %s\nWhy:  %s\nDo:   %s\n\n", oneLine(b.What), oneLine(b.Why), oneLine(b.Do))
	}
	if f := a.Failover; f != nil {
		fmt.Fprintf(&out, "%s\n  Cause: %s\n  Lost:  %s\n  Do:    %s\n\n", oneLine(f.Heading(a.At, zone)), oneLine(f.Cause), oneLine(f.Loss),
			oneLine(f.Do))
	}
	if o := a.Outage; o != nil {
		fmt.Fprintf(&out, "%s\n  Cause: %s\n\n", oneLine(o.Heading(a.At, zone)), oneLine(o.Cause))
	}
	if a.Health != nil {
		lines := a.Brief.beyond(a.Member, *a.Health).Lines(func(p health.Problem) bool { return p.Severity >= health.Warning })
		lines[0] = a.Brief.withoutWhat(lines[0])
		for _, line := range lines {
			out.WriteString(strings.Repeat(" ", len(line)-len(strings.TrimLeft(line, " "))) + oneLine(strings.TrimLeft(line, " ")) + "\n")
		}
		out.WriteString("\n")
	}
	return out.String()
}

// Heading says when the failover was, and who took over.
func (f Failover) Heading(now time.Time, zone *time.Location) string {
	text := fmt.Sprintf("Failover from %s to %s at %s", f.From, f.To, clockOf(f.Time, now, zone))
	switch {
	case f.AtLeast && f.Outage < time.Second: // the successor has yet to measure it
		return text + "."
	case f.Ongoing:
		return fmt.Sprintf("%s. The outage goes on, after %s.", text, lengthOf(f.Outage, true))
	}
	return fmt.Sprintf("%s, after an outage of %s.", text, lengthOf(f.Outage, f.AtLeast))
}

// Heading says when the outage began, and how long it was.
func (o Outage) Heading(now time.Time, zone *time.Location) string {
	if o.Ongoing {
		return fmt.Sprintf("An outage began at %s, and has lasted %s: %s.", clockOf(o.Began, now, zone), lengthOf(o.Length, o.AtLeast), o.What)
	}
	return fmt.Sprintf("An outage of %s began at %s: %s.", lengthOf(o.Length, o.AtLeast), clockOf(o.Began, now, zone), o.What)
}

func clockOf(t, now time.Time, zone *time.Location) string {
	if t = t.In(zone); t.YearDay() != now.In(zone).YearDay() {
		return t.Format("Jan 2 15:04:05")
	}
	return t.Format(time.TimeOnly)
}

func lengthOf(d time.Duration, atLeast bool) string {
	if atLeast {
		return fmt.Sprintf("at least %.1f s", d.Seconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// Text is the answer in words, with times in zone.
func (a Answer) Text(zone *time.Location) string {
	w := answerWriter{zone: zone}
	if !a.Known {
		fmt.Fprintf(&w.b, "The journal has nothing from before %s.\n", w.time(a.At))
		return w.b.String()
	}
	w.b.WriteString(a.summary(zone))
	w.heading(a)
	if a.Hole != "" {
		fmt.Fprintf(&w.b, "The journal has a gap after this (%s): later decisions may be missing.\n", oneLine(a.Hole))
	}
	if a.Phase == "" {
		return w.b.String()
	}
	w.b.WriteString("\n")
	w.field("because", a.Reason)
	w.field("rule", a.Rule)
	w.field("edge", a.Edge)
	w.field("fact", w.moment(a.Fact))
	w.field("again", w.moment(a.Again))
	w.field("still", w.confirmed(a.Confirmed))
	w.field("status", a.Status)
	w.field("ordered", strings.Join(orders(a.Ordered), ", "))
	for _, r := range a.Upkeep {
		if worthTelling(r.Action) {
			w.field("upkeep", r.Action+": "+r.Text+" ("+r.Rule+")")
		}
	}
	w.field("lost", a.GivenUp)
	w.rejected(a)
	if len(a.Turns) > 0 {
		w.b.WriteString("\nwhat led to it:\n")
		for _, t := range a.Turns {
			line := fmt.Sprintf("%s  #%d  %s  =>  %s -> %s: %s", w.time(t.Time), t.Seq, t.Text, t.From, t.To, t.Reason)
			fmt.Fprintf(&w.b, "  %s\n", oneLine(line+ordered(t.Ordered, t.Upkeep)))
		}
	}
	if len(a.Steps) > 0 {
		w.b.WriteString("\nthe last steps of the upgrade or restore:\n")
		for _, s := range a.Steps {
			fmt.Fprintf(&w.b, "  %s\n", s.Line(zone))
		}
	}
	return w.b.String()
}

type answerWriter struct {
	b    strings.Builder
	zone *time.Location
}

func (w *answerWriter) time(t time.Time) string { return t.In(w.zone).Format(TimeLayout) }

func (w *answerWriter) heading(a Answer) {
	who := cmp.Or(string(a.Member), "the agent")
	when, is := "At "+w.time(a.At), "was"
	if a.Now {
		when, is = "As of "+w.time(a.Time), "is"
	}
	if a.Phase == "" {
		fmt.Fprintf(&w.b, "%s it is not known what %s decided on event #%d.\n", when, who, a.Seq)
		return
	}
	since := ""
	if !a.Since.IsZero() {
		since = ", since " + w.time(a.Since)
	}
	phase := string(a.Phase)
	if a.Phase == events.PhaseAside {
		phase = "suspended"
	}
	fmt.Fprintf(&w.b, "%s %s %s %s%s.\n", when, who, is, phase, since)
}

func (w *answerWriter) moment(m *Moment) string {
	if m == nil {
		return ""
	}
	return fmt.Sprintf("#%d at %s: %s", m.Seq, w.time(m.Time), m.Text)
}

func (w *answerWriter) confirmed(c *Confirmed) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("the same since %s, last confirmed %s, by %d fact%s (%s)",
		w.time(c.Since), w.time(c.Last), c.Count, Plural(int(min(c.Count, 2))), kindsText(c.Kinds))
}

func (w *answerWriter) field(name, text string) {
	if text != "" {
		fmt.Fprintf(&w.b, "%-9s%s\n", name, oneLine(text))
	}
}

func (w *answerWriter) rejected(a Answer) {
	switch {
	case a.Unsure != "":
		fmt.Fprintf(&w.b, "\n%s\n", oneLine(a.Unsure))
	case len(a.Rejected) == 0:
		w.b.WriteString("\nIt was the first rule of its phase: no other rule was checked.\n")
	default:
		w.b.WriteString("\nrules that were checked first, and rejected:\n")
		for _, r := range a.Rejected {
			fmt.Fprintf(&w.b, "  %s: %s\n", r.Rule, oneLine(r.Why))
		}
	}
}

// kindsText counts the events of a quiet stretch by kind.
func kindsText(kinds map[events.Kind]int) string {
	names := map[events.Kind]string{
		events.KindLeaseRenewed: "renewal", events.KindTick: "heartbeat", events.KindPostgresObserved: "probe of PostgreSQL",
		events.KindClusterObserved: "view of the store", events.KindTimerFired: "timer", events.KindActionFinished: "outcome",
	}
	plurals := map[string]string{"probe of PostgreSQL": "probes of PostgreSQL", "view of the store": "views of the store"}
	sorted := slices.SortedFunc(maps.Keys(kinds), func(a, b events.Kind) int { return cmp.Or(kinds[b]-kinds[a], cmp.Compare(a, b)) })
	var parts []string
	for _, kind := range sorted {
		n, name := kinds[kind], cmp.Or(names[kind], string(kind))
		if n != 1 {
			name = cmp.Or(plurals[name], name+"s")
		}
		parts = append(parts, fmt.Sprintf("%d %s", n, name))
	}
	return strings.Join(parts, ", ")
}

// Plural is the ending of a noun that is counted n times.
func Plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}
