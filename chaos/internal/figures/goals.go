package figures

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/internal/reporting"
	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// goal is one row of the table of goals.
type goal struct {
	what, want, got string
	met             bool
	// from are the cells that it depends on.
	from []Cell
}

// row gives no goal as met whose cells are missing or have a failed trial.
func (g goal) row() string {
	verdict := "met"
	switch {
	case slices.ContainsFunc(g.from, func(c Cell) bool { return c.failures() == len(c.Trials) }):
		g.got, verdict = "", notMeasured
	case slices.ContainsFunc(g.from, func(c Cell) bool { return c.failures() > 0 }):
		verdict = "**a trial failed**"
	case !g.met:
		verdict = "**missed**"
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", g.what, g.want, g.got, verdict)
}

func (r Results) goalTable() []byte {
	text := []byte("| What | Goal | Measured | Verdict |\n|---|---|---|---|\n")
	for _, g := range slices.Concat(r.switchoverGoals(), r.routerGoals(), r.costGoals()) {
		text = append(text, g.row()...)
	}
	for _, database := range []string{empty, archived} {
		var steps trials.Breakdown
		for _, t := range r.cell(regent, database, switchover).Trials {
			steps = append(steps, t.Handover)
		}
		if steps.String() != "" {
			text = fmt.Appendf(text, "\nIn a switchover of the %s database, this is %s.\n", database, steps)
		}
	}
	return text
}

// ratio divides the median outages of the application, and words that together with the same at the server.
func ratio(a, b Cell) (float64, string) {
	at := func(w ways.Way) float64 { return a.median(w).Seconds() / b.median(w).Seconds() }
	if b.median(ways.MultiHost) == 0 { // a run without the manual
		return at(server), fmt.Sprintf("at the server %.2f ×", at(server))
	}
	return at(ways.MultiHost), fmt.Sprintf("%.2f ×; at the server %.2f ×", at(ways.MultiHost), at(server))
}

func (r Results) switchoverGoals() []goal {
	slow := []Cell{r.cell(patroni, archived, switchover), r.cell(regent, archived, switchover)}
	plain := []Cell{r.cell(regent, empty, switchover), r.cell(bare, empty, switchover)}
	faster, fasterText := ratio(slow[0], slow[1])
	slower, slowerText := ratio(plain[0], plain[1])
	return []goal{
		{archiveEvents()[0].title, "5 × faster than Patroni", fasterText, faster >= 5, slow},
		{"Switchover without an archive", "1.4 × bare PostgreSQL", slowerText, slower <= 1.4, plain},
	}
}

func (r Results) routerGoals() (goals []goal) {
	for _, e := range changes() {
		c := r.cell(regent, empty, e.name)
		var later []time.Duration
		for _, t := range c.Trials {
			for _, seen := range t.Clients { // the server was back when the first client was
				t.Outage = min(t.Outage, seen.Outage)
			}
			later = append(later, t.Clients[ways.Router].Outage-t.Outage)
		}
		errors, _ := c.worst(ways.Router)
		by := trials.Median(later)
		goals = append(goals, goal{e.title + ", through the router", "the server's outage + 0.2 s, and one error",
			fmt.Sprintf("%+.2f s, errors: %d", by.Seconds(), errors), by <= 200*time.Millisecond && errors <= 1, []Cell{c}})
	}
	for _, e := range absences() {
		c := r.cell(regent, empty, e.name)
		_, ended := c.worst(ways.Router)
		goals = append(goals, goal{e.title, "the router ends no session", fmt.Sprint("sessions ended: ", ended), ended == 0, []Cell{c}})
	}
	c := r.cell(regent, empty, silentHost)
	_, _, takeoverAfter := live.Slow.Timings(sandbox.Etcd3Store) // its default is retry_timeout
	limit, took := takeoverAfter+time.Second, c.median(ways.Router)
	return append(goals, goal{"A silent host in synchronous and failsafe mode, through the router",
		"`takeover_after` + 1 s = " + reporting.Seconds(limit), reporting.Seconds(took), took <= limit, []Cell{c}})
}

// value is the median of a figure that is no outage.
func (c Cell) value(name string) float64 {
	var all []float64
	for _, t := range c.Trials {
		if t.Failure == "" {
			all = append(all, t.Values[name])
		}
	}
	return trials.Median(all)
}

func (r Results) costGoals() []goal {
	rates, held := r.cell(regent, empty, rate), r.cell(regent, empty, memory)
	ours, theirs, rss := rates.value(string(ways.Router)), rates.value(string(ways.HAProxy)), held.value(string(ways.Router))
	return []goal{
		{"`pgbench -S` through the router", "0.9 × HAProxy's rate",
			fmt.Sprintf("%.2f ×: %.0f and %.0f a second", ours/theirs, ours, theirs), ours >= 0.9*theirs, []Cell{rates}},
		{fmt.Sprintf("The router's memory with %d idle sessions", idleSessions), "150 MiB",
			fmt.Sprintf("%.0f MiB", rss), rss <= 150, []Cell{held}},
	}
}
