package figures

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
)

func (c Cell) name() string { return c.Subject + "/" + c.Database + "/" + c.Event }

func (c Cell) failures() (n int) {
	for _, t := range c.Trials {
		if t.Failure != "" {
			n++
		}
	}
	return n
}

// outages returns those of the trials that have figures, sorted.
func (c Cell) outages() (all []time.Duration) {
	for _, t := range c.Trials {
		if t.Outage > 0 {
			all = append(all, t.Outage)
		}
	}
	slices.Sort(all)
	return all
}

// median is the slower of the two middle values if their number is even.
func median(sorted []time.Duration) time.Duration { return sorted[len(sorted)/2] }

// harm describes the worst of all trials.
func (c Cell) harm() (lines []string) {
	var worst Trial
	for _, t := range c.Trials {
		worst.Lost, worst.Two = max(worst.Lost, t.Lost), max(worst.Two, t.Two)
	}
	if worst.Two > 0 {
		lines = append(lines, "**two primaries for "+chaos.Seconds(worst.Two)+"**")
	}
	if worst.Lost > 0 {
		lines = append(lines, fmt.Sprintf("**rows lost: %d**", worst.Lost))
	}
	if n := c.failures(); n > 0 {
		lines = append(lines, fmt.Sprintf("**failed trials: %d**", n))
	}
	return lines
}

// text is the cell in a table. The short form leaves out the range, unless there is only one trial.
func (c Cell) text(short bool) string {
	var lines []string
	switch all := c.outages(); {
	case len(all) == 0:
		lines = []string{"**not measured**"}
	case len(all) == 1:
		lines = []string{chaos.Seconds(all[0]), "one trial"}
	case short:
		lines = []string{chaos.Seconds(median(all))}
	default:
		lines = []string{
			chaos.Seconds(median(all)), fmt.Sprintf("%d trials: %s to %s", len(all), chaos.Seconds(all[0]), chaos.Seconds(all[len(all)-1])),
		}
	}
	if lines = append(lines, c.harm()...); short {
		return strings.Join(lines, ", ")
	}
	return strings.Join(lines, "<br>")
}

func (r Results) cell(e event, database, subject string) Cell {
	i := slices.IndexFunc(r.Cells, func(c Cell) bool { return c.Event == e.name && c.Database == database && c.Subject == subject })
	if i < 0 {
		return Cell{}
	}
	return r.Cells[i]
}

// Table is the table of the page on performance.
func (r Results) Table() []byte {
	var w bytes.Buffer
	chaos.Printf(&w, "%s\n\n| Event | Database | Regent | %s | Bare PostgreSQL |\n|---|---|---|---|---|\n", r.Machine, r.Patroni)
	for _, e := range events() {
		for _, database := range []string{empty, busy} {
			if e.long() && database == busy {
				continue
			}
			floor := "does not apply"
			if !e.long() {
				floor = r.cell(e, database, bare).text(false)
			}
			chaos.Printf(&w, "| %s | %s | %s | %s | %s |\n", e.title, database, r.cell(e, database, regent).text(false),
				r.cell(e, database, patroni).text(false), floor)
		}
	}
	return w.Bytes()
}

// Short is the README's table: the two agents on the empty database.
func (r Results) Short() []byte {
	var w bytes.Buffer
	chaos.Printf(&w, "| Event | Regent | %s |\n|---|---|---|\n", r.Patroni)
	for _, e := range events() {
		chaos.Printf(&w, "| %s | %s | %s |\n", e.title, r.cell(e, empty, regent).text(true), r.cell(e, empty, patroni).text(true))
	}
	return w.Bytes()
}

// Goals prints Regent's outages beside its goals. They are not for the manual.
func (r Results) Goals(w io.Writer) {
	for _, e := range events() {
		for _, database := range []string{empty, busy} {
			c := r.cell(e, database, regent)
			if all, goal := c.outages(), e.goal[database]; len(all) > 0 && goal > 0 {
				verdict := "met"
				if median(all) > goal {
					verdict = "MISSED"
				}
				chaos.Printf(w, "%-26s %7s, goal %7s: %s\n", c.name(), chaos.Seconds(median(all)), chaos.Seconds(goal), verdict)
			}
		}
	}
}

// Failed describes the cells that have no trial, or a failed one.
func (r Results) Failed() (lines []string) {
	for _, c := range r.Cells {
		why := ""
		if len(c.Trials) == 0 {
			why = "not measured"
		}
		for _, t := range c.Trials {
			why = cmp.Or(why, t.Failure)
		}
		if why != "" {
			lines = append(lines, c.name()+": "+why)
		}
	}
	return lines
}
