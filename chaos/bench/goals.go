package bench

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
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

// Goals compares the figures with Regent's goals. It is for developers, and on no page.
func (r Results) Goals() []byte {
	text := []byte("| What | Goal | Measured | Verdict |\n|---|---|---|---|\n")
	for _, g := range slices.Concat(r.growthGoals(), r.switchoverGoals(), r.routerGoals(), r.costGoals()) {
		text = append(text, g.row()...)
	}
	for _, database := range []string{empty, archived, ofInit} {
		var steps Breakdown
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
	faster, text := ratio(slow[0], slow[1])
	return []goal{{archiveEvents()[0].title, "5 × faster than Patroni", text, faster >= 5, slow}}
}

// atMost is the goal that a's figure is at most so many times b's.
func atMost(what string, times float64, whose string, a, b Cell, figure func(Cell) float64) goal {
	x, y := figure(a), figure(b)
	return goal{what, fmt.Sprintf("%g × %s", times, whose), fmt.Sprintf("%.2f ×: %.1f and %.1f", x/y, x, y), x <= times*y, []Cell{a, b}}
}

func (r Results) growthGoals() []goal {
	beside := func(what string, times float64, database, event string, figure func(Cell) float64) goal {
		return atMost(what, times, "Patroni's", r.cell(regent, database, event), r.cell(patroni, database, event), figure)
	}
	value := func(name string) func(Cell) float64 { return func(c Cell) float64 { return c.value(name) } }
	goals := []goal{
		beside("A synchronous leader's CPU time", 3, grown, cost, Cell.cpu),
		beside("The same with all else that PostgreSQL does", 3, grown, cost, func(c Cell) float64 { return c.cpu() + c.value(OtherCPU) }),
	}
	for _, d := range dimensions() {
		usual, tenfold := d.events()
		what, c := "CPU time with "+tenfold.title, r.cell(regent, grown, tenfold.name)
		files := c.value(TempFiles)
		if d.name == sessions {
			goals = append(goals, beside(what, 3, grown, tenfold.name, Cell.cpu),
				goal{"Temporary files with " + tenfold.title, "none", fmt.Sprint(files), files == 0, []Cell{c}})
		} else {
			goals = append(goals, atMost(what, 1.5, "that with "+usual.title, c, r.cell(regent, grown, usual.name), Cell.cpu))
		}
	}
	return append(goals, beside("MiB that a rewind fetches", 1.1, diverged, rewind, value(Fetched)),
		beside("Requests to etcd in a minute", 2, grown, cost, value(Requests)))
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
		by := live.Median(later)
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
		"`takeover_after` + 1 s = " + live.Seconds(limit), live.Seconds(took), took <= limit, []Cell{c}})
}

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
