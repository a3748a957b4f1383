package live

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

func short(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(time.Millisecond).String()
	case d >= 10*time.Microsecond:
		return d.Round(10 * time.Microsecond).String()
	default:
		return "0"
	}
}

// line prints a result in one line, and why it failed below it.
func (r Result) line(w io.Writer) {
	Printf(w, "%-7s  %-30s %-7s  %s", r.Outcome, r.Script, r.where(), r.figures())
	Printf(w, "  (%s, %d decisions replayed", r.Took.Round(100*time.Millisecond), r.Decisions)
	if r.Tries > 1 {
		Printf(w, ", try %d", r.Tries)
	}
	Printf(w, ")\n")
	if r.Production != nil {
		Printf(w, "         %s\n", r.Production)
	}
	for _, why := range slices.Concat(r.Why, r.Notes) {
		Printf(w, "         %s\n", strings.ReplaceAll(why, "\n", "\n         "))
	}
	if r.Folder != "" {
		Printf(w, "         kept: %s\n", r.Folder)
	}
}

// where returns "patroni" for a result of Patroni, and the store otherwise.
func (r Result) where() string {
	if r.Program == sandbox.Patroni {
		return string(r.Program)
	}
	return string(r.Store)
}

func (r Result) figures() string {
	if r.Outcome == NotRun {
		return "–"
	}
	var parts []string
	add := func(wanted bool, format string, args ...any) {
		if wanted {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(r.Outage > 0, "outage %s", short(r.Outage))
	add(true, "lost %d · two primaries %s · all stream after %s", r.Lost, short(r.Two), short(r.Streaming))
	if r.Told != nil {
		add(true, "Regent reports %s", r.Told.text(short))
	}
	add(r.Happened != nil, "%s", strings.Join(r.Happened, ", "))
	add(r.Takeovers > 0, "taken over early")
	add(r.Deposed > 0, "the old primary ran on for %s", short(r.Deposed))
	add(r.Questions > 0, "%d answers in order", r.Questions)
	add(r.Window > 0 || r.Pressed > 0, "thawed for %s", short(r.Window))
	add(r.Slept > r.Pressed, "thawed, and nobody measured for how long")
	return strings.Join(parts, " · ")
}

// Text prints the totals.
func (r Report) Text(w io.Writer) {
	counts := map[Outcome]int{}
	for _, x := range r.Results {
		counts[x.Outcome]++
	}
	Printf(w, "\n%d rows in %s: %d kept, %d broken, %d not run\n", len(r.Results), r.Took.Round(time.Second), counts[Kept],
		counts[Broken],
		counts[NotRun])
}

// Markdown writes the failure table, with a column for each store and program that was used.
func (r Report) Markdown(w io.Writer) error {
	// The first result of each column gives it its heading.
	var columns []Result
	o := Options{Pace: r.Pace, Sites: r.Sites}
	for _, x := range r.Results {
		if !slices.ContainsFunc(columns, func(c Result) bool { return c.where() == x.where() }) {
			columns, o.Stores = append(columns, x), append(o.Stores, x.Store)
		}
	}
	scripts, err := o.scripts()
	if err != nil {
		return err
	}
	head := "| Script | Where | Fault | What must happen |"
	switch {
	case r.Sites:
		head = "| Fault | What must happen | Layout | Goal for the outage |"
	case r.Pace == Modes:
		head = "| Fault | Mode |"
	}
	for _, c := range columns {
		head += fmt.Sprintf(" %s, `ttl` %.0f |", strings.Replace(c.where(), string(sandbox.Patroni), r.Patroni, 1), c.TTL.Seconds())
	}
	Printf(w, "%s\n\n%s\n|%s\n", r.Machine, head, strings.Repeat("---|", strings.Count(head, "|")-1))
	for _, s := range inEachLayout(scripts) {
		if !slices.ContainsFunc(r.Results, func(x Result) bool { return x.Script == s.Name }) {
			continue
		}
		cells := []string{s.Name, s.English.Where, s.English.Scenario, s.Asserts}
		switch {
		case r.Sites && s.Goal > 0:
			cells = []string{s.English.Scenario, s.Asserts, string(s.layout()), "≤ " + Seconds(s.Goal)}
		case r.Sites:
			cells = []string{s.English.Scenario, s.Asserts, string(s.layout()), "–"}
		case r.Pace == Modes:
			cells = []string{s.English.Scenario, s.English.Where}
		}
		for _, c := range columns {
			cells = append(cells, r.cell(s, c))
		}
		Printf(w, "| %s |\n", strings.Join(cells, " | "))
	}
	r.markdownTrouble(w)
	return nil
}

// seePerformance stands for an outage that the page on performance has, from several trials on an empty database.
const seePerformance = "see Performance"

func (r Report) cell(s *Script, column Result) string {
	x, played := r.find(s.Name, column.Program, column.Store)
	switch {
	case !s.appliesTo(column.Store):
		return "does not apply"
	case !played || x.Outcome == NotRun:
		return "**not run**"
	}
	lines := []string{Seconds(x.Outage)}
	if s.outage != "" && r.Pace != Beside && (r.Profile == nil || s.outage != seePerformance) {
		lines[0] = s.outage
	}
	add := func(wanted bool, line string) {
		if wanted {
			lines = append(lines, line)
		}
	}
	if x.Told != nil && (x.Told.Outage > 0 || x.Outage >= time.Second) {
		told := "Regent reports " + x.Told.text(Seconds)
		if lines[0] == s.outage && s.outage != seePerformance {
			lines = append(lines, fmt.Sprintf("%s of the writer's %s", told, Seconds(x.Outage)))
		} else if lines[0] != s.outage {
			lines = append(lines, told)
		}
	}
	add(x.TTL != column.TTL, fmt.Sprintf("with `ttl` %.0f", x.TTL.Seconds()))
	add(x.Outcome == Broken, "**failed**")
	add(s.Goal > 0 && x.Outage > s.Goal, "**goal missed**")
	add(x.Lost > 0, fmt.Sprintf("rows lost: %d", x.Lost))
	add(x.Two > 0, "two primaries: "+Seconds(x.Two))
	add(x.Deposed > 0, "old primary ran on: "+Seconds(x.Deposed))
	add(x.Window > 0, "primary after the thaw: "+Seconds(x.Window))
	return strings.Join(lines, "<br>")
}

// markdownTrouble says why rows failed.
func (r Report) markdownTrouble(w io.Writer) {
	failed := r.Failed()
	if len(failed) == 0 {
		Printf(w, "\nEvery row passed.\n")
		return
	}
	Printf(w, "\nThese rows failed:\n\n")
	for _, x := range failed {
		Printf(w, "* `%s` on %s, %s: %s\n", x.Script, x.where(), x.Outcome, strings.Join(x.Why, "; "))
	}
}
