package bench

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
)

// The windows in which a cost is measured are multiples of loop_wait. The long one is for a new database.
const window, longWindow = 20 * time.Second, 30 * time.Second

// dimension is one way in which a database grows.
type dimension struct {
	name, title string
	usual       int
	size        func(n int) Size
}

func dimensions() []dimension {
	return []dimension{
		{sessions, "sessions", 200, func(n int) Size { return Size{Sessions: n} }},
		{"slots", "logical slots", 3, func(n int) Size { return Size{Slots: n} }},
		{"segments", "unarchived segments", 3000, func(n int) Size { return Size{Segments: n} }},
		{"timelines", "timelines", 100, func(n int) Size { return Size{Timelines: n} }},
		{"databases", "databases", 30, func(n int) Size { return Size{Databases: n} }},
		{"relations", "relations", 20000, func(n int) Size { return Size{Relations: n} }},
	}
}

func (d dimension) events() (usual, tenfold event) {
	at := func(name string, n int) event {
		count := fmt.Sprint(n)
		if n >= 1000 {
			count = fmt.Sprintf("%d,%03d", n/1000, n%1000)
		}
		return sized(d.name+name, count+" "+d.title, d.size(n), window)
	}
	return at("-usual", d.usual), at("-tenfold", 10*d.usual)
}

func sized(name, title string, size Size, window time.Duration) event {
	return event{name: name, title: title, alone: func(ctx context.Context, o rig) measurement { return o.Growth(ctx, size, window) }}
}

func growthEvents() []event {
	all := []event{sized(cost, "A new database", Size{}, longWindow)}
	for _, d := range dimensions() {
		usual, tenfold := d.events()
		all = append(all, usual, tenfold)
	}
	return all
}

// cpu is the leader's CPU time with PostgreSQL's share.
func (c Cell) cpu() float64 { return c.value(AgentCPU) + c.value(ServerCPU) }

// figure formats what comes from the cell's values, if it has any.
func (c Cell) figure(format string, args ...any) string {
	for _, t := range c.Trials {
		if t.Values != nil {
			return fmt.Sprintf(format, args...)
		}
	}
	return notMeasured
}

func (c Cell) cpuText() string {
	text := c.figure("%.1f (%.1f)", c.cpu(), c.value(ServerCPU))
	if files := c.value(TempFiles); files > 0 {
		text += fmt.Sprintf("<br>**temporary files: %.0f**", files)
	}
	return text
}

func (c Cell) memoryText() string {
	return c.figure("%.0f (%.0f)", c.value(Resident), c.value(Anonymous))
}

// once is the outage of a cell that always has one trial.
func (c Cell) once() string {
	switch outage := cmp.Or(c.median(ways.MultiHost), c.median(server)); {
	case c.failures() > 0:
		return "**failed**"
	case outage == 0:
		return notMeasured
	default:
		return live.Seconds(outage)
	}
}

func (r Results) growthTable() []byte {
	var w bytes.Buffer
	w.WriteString("| Size | CPU: Regent | CPU: Patroni | Memory: Regent | Memory: Patroni | Switchover: Regent | Switchover: Patroni |\n" +
		"|---|---|---|---|---|---|---|\n")
	for _, e := range growthEvents() {
		a, b := r.cell(regent, grown, e.name), r.cell(patroni, grown, e.name)
		live.Printf(&w, "| %s | %s | %s | %s | %s | %s | %s |\n",
			e.title, a.cpuText(), b.cpuText(), a.memoryText(), b.memoryText(), a.once(), b.once())
	}
	return w.Bytes()
}

// costTable is for a new database.
func (r Results) costTable() []byte {
	var w bytes.Buffer
	live.Printf(&w, "| What | Regent on etcd | %s on etcd | The cluster of `regent init` |\n|---|---|---|---|\n", r.Patroni)
	a, b, c := r.cell(regent, grown, cost), r.cell(patroni, grown, cost), r.cell(regent, ofInit, cost)
	row := func(what string, text func(Cell) string) {
		live.Printf(&w, "| %s | %s | %s | %s |\n", what, text(a), text(b), text(c))
	}
	row("The leader's CPU time (PostgreSQL's share)", Cell.cpuText)
	row("A standby's CPU time", func(c Cell) string { return c.figure("%.1f", c.value(StandbyCPU)) })
	row("For comparison, all else that the leader's PostgreSQL does", func(c Cell) string { return c.figure("%.1f", c.value(OtherCPU)) })
	row("The leader's memory (anonymous)", Cell.memoryText)
	live.Printf(&w, "| Requests of three members to etcd in a minute | %s | %s | |\n",
		a.figure("%.0f", a.value(Requests)), b.figure("%.0f", b.value(Requests)))
	return w.Bytes()
}
