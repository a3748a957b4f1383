package bench

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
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

// server stands for the benchmark's own writer, where a way is expected.
const server ways.Way = "at the server"

// outages returns those that a client saw in the trials that have figures, sorted.
func (c Cell) outages(w ways.Way) (all []time.Duration) {
	for _, t := range c.Trials {
		if w != server {
			t.Outage = t.Clients[w].Outage
		}
		if t.Outage > 0 {
			all = append(all, t.Outage)
		}
	}
	slices.Sort(all)
	return all
}

func (c Cell) median(w ways.Way) time.Duration { return live.Median(c.outages(w)) }

// value is the median of a figure that is no outage.
func (c Cell) value(name string) float64 {
	var all []float64
	for _, t := range c.Trials {
		if t.Values != nil {
			all = append(all, t.Values[name])
		}
	}
	return live.Median(all)
}

// worst returns the most errors and ended sessions that a client had in one trial.
func (c Cell) worst(w ways.Way) (errors, ended int) {
	for _, t := range c.Trials {
		errors, ended = max(errors, t.Clients[w].Errors), max(ended, t.Clients[w].Ended)
	}
	return errors, ended
}

// harm describes the worst of all trials.
func (c Cell) harm() (lines []string) {
	var worst Trial
	for _, t := range c.Trials {
		worst.Lost, worst.Two = max(worst.Lost, t.Lost), max(worst.Two, t.Two)
	}
	if worst.Two > 0 {
		lines = append(lines, "**two primaries for "+live.Seconds(worst.Two)+"**")
	}
	if worst.Lost > 0 {
		lines = append(lines, fmt.Sprintf("**rows lost: %d**", worst.Lost))
	}
	if n := c.failures(); n > 0 {
		lines = append(lines, fmt.Sprintf("**failed trials: %d**", n))
	}
	return lines
}

const notMeasured = "**not measured**"

// text is the cell in a table, as one client saw it. The short form leaves out the range and the server's outage.
func (c Cell) text(w ways.Way, short bool) string {
	lines := []string{live.Seconds(c.median(w))}
	switch all := c.outages(w); {
	case len(all) == 0:
		lines = []string{notMeasured}
	case len(all) == 1:
		lines = append(lines, "one trial")
	case !short:
		lines = append(lines, fmt.Sprintf("%d trials: %s to %s", len(all), live.Seconds(all[0]), live.Seconds(all[len(all)-1])))
	}
	if short {
		return strings.Join(append(lines, c.harm()...), ", ")
	}
	if w != server && c.median(server) > 0 {
		lines = append(lines, "at the server: "+live.Seconds(c.median(server)))
	}
	return strings.Join(append(lines, c.harm()...), "<br>")
}

// seenBy is the cell in the table of the ways.
func (c Cell) seenBy(w ways.Way) string {
	switch errors, ended := c.worst(w); {
	case c.median(w) == 0:
		return notMeasured
	case ended == 0:
		return live.Seconds(c.median(w)) + "<br>session kept"
	default:
		return fmt.Sprintf("%s<br>errors: %d", live.Seconds(c.median(w)), errors)
	}
}

func (r Results) cell(subject, database, event string) Cell {
	i := slices.IndexFunc(r.Cells, func(c Cell) bool { return c.Event == event && c.Database == database && c.Subject == subject })
	if i < 0 {
		return Cell{}
	}
	return r.Cells[i]
}

// Section is a table, and its place in a checkout.
type Section struct {
	Page, Name string
	Text       []byte
}

// Sections returns all tables. The README's comes last.
func (r Results) Sections() []Section {
	const page = "docs/reference/performance.md"
	return []Section{
		{page, "run", fmt.Appendln(nil, r.Machine)}, {page, "init", r.byWay(ofInit, installedEvents(), ways.Installed())},
		{page, "ways", r.byWay(empty, append(changes(), absences()...), ways.All())}, {page, "router", r.routerTable()},
		{page, "quorum", r.quorumTable()}, {page, "outages", r.comparison()}, {page, "archive", r.sickTable()},
		{page, "overhead", r.costTable()}, {page, "growth", r.growthTable()}, {page, "rewind", r.rewindTable()},
		{"README.md", "outages", r.headline()},
	}
}

func (r Results) quorumTable() []byte {
	text := fmt.Appendf(nil, "| Event | Regent | %s |\n|---|---|---|\n", r.Patroni)
	for _, e := range quorumEvents() {
		of := func(subject string) string { return r.cell(subject, quorum, e.name).text(ways.MultiHost, false) }
		text = fmt.Appendf(text, "| %s | %s | %s |\n", e.title, of(regent), of(patroni))
	}
	return text
}

func (r Results) routerTable() []byte {
	rates, held := r.cell(regent, empty, rate), r.cell(regent, empty, memory)
	of := func(c Cell, w ways.Way) string { return c.figure("%.0f", c.value(string(w))) }
	return fmt.Appendf(nil, "| What | Router | HAProxy |\n|---|---|---|\n| `pgbench -S`, in transactions a second | %s | %s |\n"+
		"| Memory with %d idle sessions, in MiB | %s | |\n", of(rates, ways.Router), of(rates, ways.HAProxy), idleSessions, of(held, ways.Router))
}

func (r Results) sickTable() []byte {
	text := fmt.Appendf(nil, "| Event | Regent | %s |\n|---|---|---|\n", r.Patroni)
	for _, e := range sickEvents() {
		theirs := ""
		if !e.onlyRegent {
			theirs = r.cell(patroni, sick, e.name).once()
		}
		text = fmt.Appendf(text, "| %s | %s | %s |\n", e.title, r.cell(regent, sick, e.name).once(), theirs)
	}
	return text
}

func (r Results) rewindTable() []byte {
	a, b := r.cell(regent, diverged, rewind), r.cell(patroni, diverged, rewind)
	return fmt.Appendf(nil, "| Changed pages | Regent fetches | %s fetches |\n|---|---|---|\n| %d MiB | %s | %s |\n",
		r.Patroni, ChangedMiB, a.figure("%.0f MiB", a.value(Fetched)), b.figure("%.0f MiB", b.value(Fetched)))
}

func (r Results) byWay(database string, events []event, all []ways.Way) []byte {
	var w bytes.Buffer
	w.WriteString("| Event | At the server |")
	for _, way := range all {
		live.Printf(&w, " %s%s |", strings.ToUpper(string(way[:1])), way[1:])
	}
	live.Printf(&w, "\n|---|---|%s\n", strings.Repeat("---|", len(all)))
	for _, e := range events {
		c := r.cell(regent, database, e.name)
		live.Printf(&w, "| %s | %s |", e.title, c.text(server, false))
		for _, way := range all {
			live.Printf(&w, " %s |", c.seenBy(way))
		}
		w.WriteString("\n")
	}
	return w.Bytes()
}

func (r Results) comparison() []byte {
	var w bytes.Buffer
	live.Printf(&w, "| Event | Database | Regent | %s | Bare PostgreSQL |\n|---|---|---|---|---|\n", r.Patroni)
	for _, p := range compared() {
		for _, e := range p.events {
			text := func(subject string) string { return r.cell(subject, p.database, e.name).text(ways.MultiHost, false) }
			floor := ""
			if e.floor != "" {
				floor = text(bare)
			}
			live.Printf(&w, "| %s | %s | %s | %s | %s |\n", e.title, p.database, text(regent), text(patroni), floor)
		}
	}
	return w.Bytes()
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
