package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Cluster says what cases run on. Cases that follow each other and point to the same Cluster share its servers, until a trial fails.
type Cluster struct {
	// Options name the binaries, the directory and the timings. Out receives a line for each trial.
	live.Options
	Store   sandbox.StoreKind
	Program sandbox.Program
	// Primed starts each trial with a checkpoint. Busy adds pgbench's load to that.
	Primed, Busy bool
	// First are steps that new servers go through before their first primed trial. They must ask for the same kind of cluster
	// as the cases do, or the session replaces it.
	First string
}

// Case is one thing to measure.
type Case struct {
	Name string
	On   *Cluster
	// Steps are the script; see live.Compose. A case with a Probe has none.
	Steps string
	// Probe measures something else than an outage, on a healthy cluster.
	Probe func(context.Context, *live.Session) (map[string]float64, error)
	// Alone replaces Steps and Probe in a case that creates its own cluster.
	Alone  func(context.Context) measurement
	Trials int
	// Within limits a trial, with the creation of its cluster. Zero leaves that to the steps.
	Within time.Duration
	// Hurry, if set, is the time after which the first trial is the last.
	Hurry time.Time
	// Planned asks where the time of a handover between Regent's agents went.
	Planned bool
	// Done receives the trials. Its error ends the run.
	Done func([]measurement) error
}

// measurement is what one trial has shown.
type measurement struct {
	live.Result
	// Err says why there are no figures. A broken guarantee is in the Result instead.
	Err error
	// Handover is set for a Planned case, and Values by a Probe.
	Handover Handover
	Values   map[string]float64
	// Load is the host's load average after the trial.
	Load float64
}

// Failure says why there are no figures, or which check failed. It is empty for a good trial.
func (t measurement) Failure() string {
	switch {
	case t.Err != nil:
		return t.Err.Error()
	case t.Outcome == live.Broken && !t.onlyStaleReads():
		return strings.Join(t.Why, "; ")
	default:
		return ""
	}
}

// onlyStaleReads reports whether Patroni had two primaries, and nothing was wrong but the order of reads and writes, which a read
// on the former primary explains. The time with two primaries is one of the figures.
func (t measurement) onlyStaleReads() bool {
	other := func(why string) bool { return !strings.HasPrefix(why, string(judge.NotLinear)) }
	return t.Program == sandbox.Patroni && t.Two > 0 && len(t.Why) > 0 && !slices.ContainsFunc(t.Why, other)
}

// mostFailures is after how many failed trials a case is given up.
const mostFailures = 2

// Run measures the cases in order. A trial that fails does not end the run. One on a busy host is reported and not repeated.
func Run(ctx context.Context, cases []Case) (err error) {
	if err := judge.SelfTest(); err != nil {
		return fmt.Errorf("the judge fails its self-test: %w", err)
	}
	var r runner
	defer func() {
		r.close()
		err = errors.Join(err, r.unclosed)
	}()
	for _, c := range cases {
		if c.On != r.Cluster {
			r.close()
			o := c.On.Options
			o.OneWriter, o.Once = true, true
			r.Cluster, r.session = c.On, live.NewSession(o)
		}
		all := r.series(ctx, c)
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if err := c.Done(all); err != nil {
			return err
		}
	}
	return nil
}

type runner struct {
	*Cluster
	session  *live.Session
	unclosed error
}

// close ends the servers. The session creates new ones for the next trial.
func (r *runner) close() {
	if r.session != nil {
		r.unclosed = errors.Join(r.unclosed, r.session.Close(false))
	}
}

func (r *runner) series(ctx context.Context, c Case) (all []measurement) {
	for i, failures := 0, 0; i < c.Trials && failures < mostFailures && ctx.Err() == nil; i++ {
		began := time.Now()
		if i > 0 && !c.Hurry.IsZero() && began.After(c.Hurry) {
			break
		}
		// Each trial meets the agents and the health checks at another point of their cycle.
		t := r.trial(ctx, c, time.Second*time.Duration(i)/time.Duration(c.Trials))
		t.Load = testbed.LoadAverage()
		all = append(all, t)
		if t.Err != nil || t.Outcome == live.Broken && r.Program == sandbox.Regent { // Patroni is not held to Regent's guarantees
			failures++
			r.close()
		}
		live.Printf(r.Out, "%s %-36s trial %d of %d took %.0f s, load %.1f: %s\n",
			time.Now().Format(time.TimeOnly), c.Name, i+1, c.Trials, time.Since(began).Seconds(), t.Load, t.progress())
	}
	return all
}

func (t measurement) progress() string {
	var parts []string
	add := func(wanted bool, format string, args ...any) {
		if wanted {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(t.Outage > 0 && t.Script == "", "outage %s", live.Seconds(t.Outage)) // only a script counts rows
	add(t.Outage > 0 && t.Script != "", "outage %s, %d rows lost", live.Seconds(cmp.Or(t.AfterPowerOn, t.Outage)), t.Lost)
	add(t.Two > 0, "two primaries for %s", live.Seconds(t.Two))
	add(t.Clients != nil, "%v", t.Clients)
	add(t.Values != nil, "%s", t.valuesText())
	add(t.Production != nil, "%s", t.Production)
	add(t.Failure() != "", "%s", t.Failure())
	add(t.Folder != "", "the cluster's directory is %s", t.Folder)
	return strings.Join(parts, "; ")
}

func (t measurement) valuesText() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(t.Values)) {
		parts = append(parts, fmt.Sprintf("%s %.1f", name, t.Values[name]))
	}
	return strings.Join(parts, ", ")
}

func (r *runner) trial(ctx context.Context, c Case, delay time.Duration) (t measurement) {
	if c.Within > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Within)
		defer cancel()
	}
	if c.Alone != nil {
		return c.Alone(ctx)
	}
	if r.Primed || c.Probe != nil {
		if err := r.open(ctx); err != nil {
			return measurement{Err: fmt.Errorf("create the cluster: %w", err)}
		}
		stop, err := r.prime(ctx)
		defer stop()
		if err != nil {
			return measurement{Err: fmt.Errorf("prepare the trial: %w", err)}
		}
	}
	if c.Probe != nil {
		if t.Values, t.Err = c.Probe(ctx, r.session); t.Err != nil {
			t.Values = nil
		}
		return t
	}
	_ = sandbox.Pause(ctx, delay) // play reports the end of ctx
	if t = r.play(ctx, c.Name, c.Steps); c.Planned && r.Program == sandbox.Regent && t.Failure() == "" {
		t.Handover, t.Err = readHandover(r.session.Cluster(), t.Result)
	}
	return t
}

// open creates the servers before the first script, unless they are there.
func (r *runner) open(ctx context.Context) error {
	if r.session.Cluster() != nil {
		return nil
	}
	if why := r.play(ctx, "start", cmp.Or(r.First, "wait 1ms")).Failure(); why != "" {
		return errors.New(why)
	}
	if r.Busy {
		return r.fill(ctx)
	}
	return nil
}

func (r *runner) play(ctx context.Context, name, steps string) measurement {
	script, err := live.Compose(name, steps)
	if err != nil {
		return measurement{Err: err}
	}
	result := r.session.Play(ctx, script, r.Store, r.Program)
	if result.Undone || result.Outcome == live.NotRun && !result.Unwatched {
		return measurement{Err: fmt.Errorf("measure %q: %s", name, strings.Join(result.Why, "; "))}
	}
	return measurement{Result: result}
}
