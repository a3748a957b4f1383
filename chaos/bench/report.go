package bench

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
)

// Report is the result of a benchmark.
type Report struct {
	Machine chaos.Machine `json:"machine"`
	Runs    int           `json:"runs"`
	TTL     time.Duration `json:"ttl"`
	Lines   []Line        `json:"lines"`
}

// Markdown writes the report as a table.
func (r Report) Markdown(w io.Writer) {
	chaos.Printf(w, "%s The `ttl` is %.0f s unless a line says otherwise.\n\n", r.Machine, r.TTL.Seconds())
	chaos.Printf(w,
		"| What | Goal | Median | Max | Goal met | Bare PostgreSQL | Times that | Stricter goal | Met | Runs | Rows lost | Load |\n"+
			"|---|---|---|---|---|---|---|---|---|---|---|---|\n")
	var notes []string
	for _, l := range r.Lines {
		floor, times, further := l.furtherColumns()
		chaos.Printf(w, "| %s | %s | %s | %s | %s | %s | %s | %s | %s | %d | %d | %.1f |\n", l.Name, l.Goal,
			chaos.Quantity(l.P50, l.Unit),
			chaos.Quantity(l.Max, l.Unit), l.mark(), floor, times, l.Further, further, len(l.Values), l.Lost, l.Load)
		for _, note := range slices.Concat(l.Notes, l.Broken) {
			notes = append(notes, fmt.Sprintf("* %s: %s.\n", l.Name, note))
		}
	}
	if len(notes) > 0 {
		chaos.Printf(w, "\n%s", strings.Join(notes, ""))
	}
}

// mark says whether the goal was met.
func (l Line) mark() string {
	switch {
	case len(l.Broken) > 0:
		return "**promise broken**"
	case !l.Met():
		return "**missed**"
	case strings.HasPrefix(l.Goal, "("):
		return "" // it isn't a goal
	default:
		return "met"
	}
}

// furtherColumns returns the floor, the median as a multiple of it, and whether the further goal was met.
func (l Line) furtherColumns() (floor, times, further string) {
	if l.Floor > 0 {
		floor, times = chaos.Quantity(l.Floor, l.Unit), fmt.Sprintf("%.1f", l.P50/l.Floor)
	}
	if l.FurtherLimit > 0 {
		further = map[bool]string{true: "met", false: "**missed**"}[l.MetFurther()]
	}
	return floor, times, further
}

// Text writes the lines for a terminal.
func (r Report) Text(w io.Writer) {
	chaos.Printf(w, "\n%-52s %-34s %14s %14s %10s %5s %5s %5s %5s\n", "", "goal", "p50", "max", "floor", "×", "runs", "lost", "load")
	for _, l := range r.Lines {
		mark := ""
		floor, times, _ := l.furtherColumns()
		switch {
		case !l.Met():
			mark = "  MISSED"
		case !l.MetFurther():
			mark = "  MISSED " + l.Further
		}
		chaos.Printf(w, "%-52s %-34s %14s %14s %10s %5s %5d %5d %5.1f%s\n", l.Name, l.Goal, chaos.Quantity(l.P50, l.Unit),
			chaos.Quantity(l.Max, l.Unit),
			floor, times, len(l.Values), l.Lost, l.Load, mark)
	}
}
