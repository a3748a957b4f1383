package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
)

// Series says what a storm, a soak or a walk plays. The first limit that is reached ends it.
type Series struct {
	// Options name the binaries and directories. The fields that choose rows are ignored.
	Options
	Store sandbox.StoreKind
	// Members is the size of the cluster. Zero means the default.
	Members int
	// Sync turns on synchronous mode and Quorum quorum mode. In both, no fault may lose an acknowledged row. A walk has neither.
	Sync, Quorum bool
	// Seed determines the scripts. How the cluster reacts is not repeatable.
	Seed uint64
	// Skip is how many random scripts are left out at the start.
	Skip int
	// Count is how many scripts are played. No script begins after For. Zero means no limit.
	Count int
	For   time.Duration
}

// mode returns the value of synchronous_mode, or "" if it is off.
func (o Series) mode() string {
	switch {
	case o.Quorum:
		return "quorum"
	case o.Sync:
		return "true"
	default:
		return ""
	}
}

// recorder is a session that prints its results, and keeps them in a report.
type recorder struct {
	*Session
	Report
}

// record runs body, and returns its report also with an error. A failed row need not be an error.
func (o Options) record(ctx context.Context, body func(*recorder) error) (Report, error) {
	r := &recorder{NewSession(o), Report{Began: time.Now(), Pace: o.Pace, Sites: o.Sites, Profile: o.Profile}}
	if err := judge.SelfTest(); err != nil {
		return r.Report, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	err := body(r)
	if ctx.Err() != nil {
		err = fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	r.Took = time.Since(r.Began)
	return r.Report, errors.Join(err, r.Close(errors.Is(err, ErrViolation)))
}

// play leaves an interrupted row out of the report.
func (r *recorder) play(ctx context.Context, p pair) Result {
	result := r.Session.play(ctx, p)
	if ctx.Err() == nil {
		r.Results = append(r.Results, result)
		result.line(r.o.Out)
	}
	return result
}

func (o Series) goesOn(ctx context.Context, r *recorder) bool {
	return ctx.Err() == nil && (o.Count == 0 || len(r.Results) < o.Count) && (o.For == 0 || time.Since(r.Began) < o.For)
}

// maxUnwatched is how often in a row a random script is played again, because the host was too busy to watch it.
const maxUnwatched = 20

// playRandom plays the scripts of next on one cluster, until it reaches a limit or one fails. It calls passed after the others.
func (o Series) playRandom(ctx context.Context, r *recorder, next func() (*Script, error), passed func()) error {
	r.o.Once = true
	Printf(o.Out, "On %s, with --seed %d\n", o.Store, o.Seed)
	for n := 1; o.goesOn(ctx, r); n++ {
		script, err := next()
		if err != nil {
			return err
		}
		if n <= o.Skip {
			continue
		}
		Printf(o.Out, "%d. %s\n", n, script.faults())
		result := r.play(ctx, pair{script, script.labOn(o.Store)})
		for try := 1; result.Unwatched && ctx.Err() == nil; try++ {
			if try > maxUnwatched {
				return errors.New("this host is too busy to watch the cluster")
			}
			r.Results, r.Unwatched = r.Results[:len(r.Results)-1], r.Unwatched+1
			result = r.play(ctx, pair{script, script.labOn(o.Store)})
		}
		if result.Outcome != Kept {
			return fmt.Errorf("%w: to play that script again, add --seed %d --skip %d --count 1", ErrViolation, o.Seed, n-1)
		}
		passed()
	}
	return nil
}

// faults returns the script's `do` steps in one line.
func (s *Script) faults() string {
	var steps []string
	for _, step := range s.Steps {
		if step.Kind == Do {
			steps = append(steps, strings.TrimSpace(strings.TrimPrefix(step.Text, string(Do))))
		}
	}
	return strings.Join(steps, "; ")
}

// Summary writes a series as Markdown: the totals, a line for each kind of script, and what the agents of a soak have used.
func (r Report) Summary(w io.Writer) {
	sum := total(r.Results)
	Printf(w, `
* %d scripts in %s, with %d failovers and %d early takeovers. The host was too busy to watch %d more.
* %d rows acknowledged, %d lost. Asynchronous replication may lose rows when a primary dies.
* %d appends to and reads of %d lists were checked for linearizability, which only synchronous mode promises.
* %d primaries were frozen and thawed, %d of them under a client that stayed connected. They stayed primary beside a successor
  for %s at most, and acknowledged %d rows to those clients, of which %d are gone.

| Fault | Times | Failovers | Median outage | Longest | All stream after | Rows lost |
|---|---|---|---|---|---|---|
`, len(r.Results), r.Took.Round(time.Second), sum.Failovers, sum.Takeovers, r.Unwatched, sum.Acked, sum.Lost, sum.Questions, sum.Lists,
		sum.Slept, sum.Pressed, short(sum.Window), sum.StaleAcked, sum.StaleLost)
	byRow := map[string][]Result{}
	for _, x := range r.Results {
		byRow[x.Row] = append(byRow[x.Row], x)
	}
	for _, row := range slices.Sorted(maps.Keys(byRow)) {
		same := slices.SortedFunc(slices.Values(byRow[row]), func(a, b Result) int { return cmp.Compare(a.Outage, b.Outage) })
		sum := total(same)
		Printf(w, "| %s | %d | %d | %s | %s | %s | %d |\n", row, len(same), sum.Failovers,
			Seconds(same[len(same)/2].Outage), Seconds(sum.Outage), Seconds(sum.Streaming), sum.Lost)
	}
	if r.Usage != nil {
		Printf(w, "\nThe member that uses most:\n\n")
	}
	for _, u := range r.Usage {
		Printf(w, "* %s\n", u)
	}
	r.markdownTrouble(w)
}

// total adds up the counts of some results, and keeps the worst of their times.
func total(results []Result) (sum Result) {
	for _, x := range results {
		sum.Failovers += x.Failovers
		sum.Takeovers += x.Takeovers
		sum.Acked += x.Acked
		sum.Lost += x.Lost
		sum.Lists += x.Lists
		sum.Questions += x.Questions
		sum.Slept += x.Slept
		sum.Pressed += x.Pressed
		sum.StaleAcked += x.StaleAcked
		sum.StaleLost += x.StaleLost
		sum.Outage, sum.Streaming, sum.Window = max(sum.Outage, x.Outage), max(sum.Streaming, x.Streaming), max(sum.Window, x.Window)
	}
	return sum
}
