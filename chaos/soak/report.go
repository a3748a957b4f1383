package soak

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

// Result is what a soak saw until it ended.
type Result struct {
	Store sandbox.StoreKind
	Sync  bool
	Seed  uint64
	TTL   time.Duration
	Began time.Time
	Took  time.Duration
	// Strikes counts the faults that passed, and Uncounted those that the host was too busy to watch.
	Strikes, Uncounted int
	// Results are those of the faults that passed.
	Results []live.Result
	Usage   []Usage
	// Replays has a sentence for each journal.
	Replays []string
	// Trouble is why the soak ended early; empty if it did not.
	Trouble string

	unmeasured error // why the latest sample of the usage failed
}

func (r *Result) add(x live.Result) {
	r.Strikes++
	r.Results = append(r.Results, x)
}

// overBudget names the first budget that was exceeded, or never measured.
func (r Result) overBudget() error {
	for _, u := range r.Usage {
		q := func(v float64) string { return chaos.Quantity(v, u.Unit) }
		switch {
		case u.Samples == 0:
			return fmt.Errorf("%w: %s was never measured (last error: %v)", chaos.ErrViolation, u.Name, r.unmeasured)
		case !u.OK():
			return fmt.Errorf("%w: %s: at most %s, grew from %s to %s; the budget is %s, and %s of growth", chaos.ErrViolation, u.Name,
				q(u.Peak), q(u.First), q(u.Last), q(u.Most), q(u.Growth))
		}
	}
	return nil
}

// total adds up the counts of some results, and keeps the worst of their times.
func total(results []live.Result) (sum live.Result) {
	for i, x := range results {
		sum.Failovers, sum.Acked, sum.Lost = sum.Failovers+x.Failovers, sum.Acked+x.Acked, sum.Lost+x.Lost
		sum.Lists, sum.Questions, sum.Pressed = sum.Lists+x.Lists, sum.Questions+x.Questions, sum.Pressed+x.Pressed
		sum.Slept += x.Slept
		sum.StaleAcked, sum.StaleLost = sum.StaleAcked+x.StaleAcked, sum.StaleLost+x.StaleLost
		sum.Outage, sum.Streaming, sum.Window = max(sum.Outage, x.Outage), max(sum.Streaming, x.Streaming), max(sum.Window, x.Window)
		if i == 0 || x.Rate < sum.Rate {
			sum.Rate = x.Rate
		}
	}
	return sum
}

// Text writes the summary. It is valid Markdown too.
func (r Result) Text(w io.Writer) {
	verdict := "0 violations"
	if r.Trouble != "" {
		verdict = "ended early: " + r.Trouble
	}
	defer chaos.Printf(w, "\n%s\n", verdict)
	if r.Strikes == 0 {
		chaos.Printf(w, "\nNo fault was completed in %s.\n", clock(r.Took))
		return
	}
	sum := total(r.Results)
	chaos.Printf(w, "\n* %d faults in %s, with %d failovers. The host was too busy to watch %d more.\n", r.Strikes, clock(r.Took),
		sum.Failovers, r.Uncounted)
	chaos.Printf(w, "* %d rows acknowledged, %d lost. Asynchronous replication may lose rows when a primary dies.\n", sum.Acked, sum.Lost)
	chaos.Printf(w, "* Each member was probed at least %.0f times a second.\n", sum.Rate)
	if sum.Lists > 0 {
		chaos.Printf(w, "* %d appends to and reads of %d lists, on primaries and replicas, were linearizable.\n", sum.Questions, sum.Lists)
	}
	if sum.Pressed > 0 {
		chaos.Printf(w, "* %d primaries were frozen and thawed, and stayed primary beside a successor for %s at most. They acknowledged "+
			"%d rows to clients that stayed connected, and %d of those are gone.\n",
			sum.Pressed, sum.Window.Round(100*time.Microsecond), sum.StaleAcked, sum.StaleLost)
	}
	if sum.Slept > sum.Pressed {
		chaos.Printf(w, "* %d more primaries were frozen without such a client, which could not connect.\n", sum.Slept-sum.Pressed)
	}
	for _, line := range r.Replays {
		chaos.Printf(w, "* Journal of %s.\n", line)
	}
	r.faultTable(w)
	r.usageTable(w)
}

// Markdown writes the summary, with how it was measured.
func (r Result) Markdown(w io.Writer, m chaos.Machine) {
	chaos.Printf(w, "%s\nThe store was %s, `ttl` %.0f, synchronous mode %t. `regent-chaos soak --seed %d` does the same faults.\n",
		m, r.Store, r.TTL.Seconds(), r.Sync, r.Seed)
	r.Text(w)
}

func (r Result) faultTable(w io.Writer) {
	chaos.Printf(w,
		"\n| Fault | Times | Failovers | Median outage | Longest | All stream after | Rows lost |\n|---|---|---|---|---|---|---|\n")
	for i, first := range r.Results {
		other := func(x live.Result) bool { return x.Script != first.Script }
		if slices.ContainsFunc(r.Results[:i], func(x live.Result) bool { return !other(x) }) {
			continue
		}
		same := slices.DeleteFunc(slices.Clone(r.Results), other)
		slices.SortFunc(same, func(a, b live.Result) int { return cmp.Compare(a.Outage, b.Outage) })
		sum := total(same)
		chaos.Printf(w, "| %s | %d | %d | %s | %s | %s | %d |\n", first.Script, len(same), sum.Failovers,
			chaos.Seconds(same[len(same)/2].Outage), chaos.Seconds(sum.Outage), chaos.Seconds(sum.Streaming), sum.Lost)
	}
}

func (r Result) usageTable(w io.Writer) {
	chaos.Printf(w, "\n| The member that uses most | Budget | Peak | First quarter | Last quarter | Growth allowed | Samples | |\n"+
		"|---|---|---|---|---|---|---|---|\n")
	for _, u := range r.Usage {
		mark := "ok"
		if !u.OK() {
			mark = "**over budget, or never measured**"
		}
		q := func(v float64) string { return chaos.Quantity(v, u.Unit) }
		chaos.Printf(w, "| %s | %s | %s | %s | %s | %s | %d | %s |\n", u.Name, q(u.Most), q(u.Peak), q(u.First), q(u.Last), q(u.Growth),
			u.Samples, mark)
	}
}
