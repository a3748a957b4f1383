package live

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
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
	chaos.Printf(w, "%-7s  %-30s %-7s  %s", r.Outcome, r.Script, r.where(), r.figures())
	chaos.Printf(w, "  (%s, %d decisions replayed", r.Took.Round(100*time.Millisecond), r.Decisions)
	if r.Tries > 1 {
		chaos.Printf(w, ", try %d", r.Tries)
	}
	chaos.Printf(w, ")\n")
	if r.Production != nil {
		chaos.Printf(w, "         %s\n", r.Production)
	}
	for _, why := range r.Why {
		chaos.Printf(w, "         %s\n", strings.ReplaceAll(why, "\n", "\n         "))
	}
	if r.Folder != "" {
		chaos.Printf(w, "         kept: %s\n", r.Folder)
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
	text := fmt.Sprintf("outage %s · lost %d · two primaries %s · all stream after %s", short(r.Outage), r.Lost, short(r.Two),
		short(r.Streaming))
	if r.Told != nil {
		text += " · Regent reports " + r.Told.text(short)
	}
	if len(r.Happened) > 0 {
		text += " · " + strings.Join(r.Happened, ", ")
	}
	if r.Takeovers > 0 {
		text += " · taken over early"
	}
	if r.Deposed > 0 {
		text += ", the old primary ran on for " + short(r.Deposed)
	}
	if r.Questions > 0 {
		text += fmt.Sprintf(" · %d answers in order", r.Questions)
	}
	switch {
	case r.Window > 0 || r.Pressed > 0:
		text += fmt.Sprintf(" · thawed for %s", short(r.Window))
	case r.Slept > 0:
		text += " · thawed, and nobody measured for how long"
	}
	return text
}

// JSON writes the report.
func (r Report) JSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(r); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// Text prints the totals.
func (r Report) Text(w io.Writer) {
	counts := map[Outcome]int{}
	for _, x := range r.Results {
		counts[x.Outcome]++
	}
	chaos.Printf(w, "\n%d rows in %s: %d kept, %d broken, %d not run\n", len(r.Results), r.Took.Round(time.Second), counts[Kept],
		counts[Broken],
		counts[NotRun])
}

// stores returns the stores that have a result.
func (r Report) stores() []sandbox.StoreKind {
	return slices.DeleteFunc(allStores(), func(k sandbox.StoreKind) bool {
		return !slices.ContainsFunc(r.Results, func(x Result) bool { return x.Store == k })
	})
}

// ttlOn returns the ttl in the heading of a store's column, which is that of its first result.
func (r Report) ttlOn(k sandbox.StoreKind) time.Duration {
	return r.Results[slices.IndexFunc(r.Results, func(x Result) bool { return x.Store == k })].TTL
}

// markdownHead describes the host, and begins a table with these columns and one for each store.
func (r Report) markdownHead(w io.Writer, head string) {
	chaos.Printf(w, "%s\n", r.Machine)
	if r.Again > 0 {
		chaos.Printf(w, "%d of the figures are from a second run, because the first run failed or left out those rows.\n", r.Again)
	}
	for _, k := range r.stores() {
		head += fmt.Sprintf(" %s, `ttl` %.0f |", k, r.ttlOn(k).Seconds())
	}
	chaos.Printf(w, "\n%s\n|%s\n", head, strings.Repeat("---|", strings.Count(head, "|")-1))
}

// Markdown writes the failure table, with a column for each store that was used.
func (r Report) Markdown(w io.Writer) error {
	if r.Sites {
		return r.markdownSites(w)
	}
	scripts, err := Options{Pace: r.Pace, Stores: r.stores()}.scripts()
	if err != nil {
		return err
	}
	stores, head := r.stores(), "| Script | Where | Fault | What must happen |"
	if r.Pace == Modes {
		head = "| Fault | Mode |"
	}
	r.markdownHead(w, head)
	for _, s := range scripts {
		if !slices.ContainsFunc(r.Results, func(x Result) bool { return x.Script == s.Name }) {
			continue
		}
		if r.Pace == Modes {
			chaos.Printf(w, "| %s | %s |", s.English.Scenario, s.English.Where)
		} else {
			chaos.Printf(w, "| %s | %s | %s | %s |", s.Name, s.English.Where, s.English.Scenario, s.Asserts)
		}
		for _, k := range stores {
			chaos.Printf(w, " %s |", r.cell(s, k))
		}
		chaos.Printf(w, "\n")
	}
	r.markdownTrouble(w)
	return nil
}

// seePerformance stands for an outage that the page on performance has, from several trials on an empty database.
const seePerformance = "see Performance"

func (r Report) cell(s *Script, k sandbox.StoreKind) string {
	i := slices.IndexFunc(r.Results, func(x Result) bool { return x.Script == s.Name && x.Store == k })
	switch {
	case !s.appliesTo(k):
		return "does not apply"
	case i < 0 || r.Results[i].Outcome == NotRun:
		return "**not run**"
	}
	x := r.Results[i]
	lines := []string{chaos.Seconds(x.Outage)}
	if s.outage != "" && (r.Profile == nil || s.outage != seePerformance) {
		lines[0] = s.outage
	}
	add := func(wanted bool, line string) {
		if wanted {
			lines = append(lines, line)
		}
	}
	if x.Told != nil && (x.Told.Outage > 0 || x.Outage >= time.Second) {
		told := "Regent reports " + x.Told.text(chaos.Seconds)
		if lines[0] == s.outage && s.outage != seePerformance {
			lines = append(lines, fmt.Sprintf("%s of the writer's %s", told, chaos.Seconds(x.Outage)))
		} else if lines[0] != s.outage {
			lines = append(lines, told)
		}
	}
	add(x.TTL != r.ttlOn(k), fmt.Sprintf("with `ttl` %.0f", x.TTL.Seconds()))
	add(x.Outcome == Broken, "**failed**")
	add(s.Goal > 0 && x.Outage > s.Goal, "**goal missed**")
	add(x.Lost > 0, fmt.Sprintf("rows lost: %d", x.Lost))
	add(x.Two > 0, "two primaries: "+chaos.Seconds(x.Two))
	add(x.Deposed > 0, "old primary ran on: "+chaos.Seconds(x.Deposed))
	add(x.Window > 0, "primary after the thaw: "+chaos.Seconds(x.Window))
	return strings.Join(lines, "<br>")
}

// markdownTrouble says why rows failed.
func (r Report) markdownTrouble(w io.Writer) {
	failed := r.Failed()
	if len(failed) == 0 {
		chaos.Printf(w, "\nEvery row passed.\n")
		return
	}
	chaos.Printf(w, "\nThese rows failed:\n\n")
	for _, x := range failed {
		chaos.Printf(w, "* `%s` on %s, %s: %s\n", x.Script, x.Store, x.Outcome, strings.Join(x.Why, "; "))
	}
}
