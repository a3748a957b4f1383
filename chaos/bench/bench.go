// Package bench measures how long faults stop writes, and what an idle cluster uses. The faults are scripts of package live.
// It compares the figures with their goals, with PostgreSQL without an agent (the floor), and with Patroni.
package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/reporting"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// Options say what to measure.
type Options struct {
	// Options name the binaries, the directory and the timings. Out receives progress.
	live.Options
	// Runs is the number of trials for each line. Slow lines get fewer.
	Runs int
	// Only measures the lines whose names contain it; empty: all.
	Only string
}

// Line is one goal and what was measured.
type Line struct {
	Name string `json:"name"`
	// Goal describes the goal. Limit is its value in Unit, or zero if there is none.
	Goal  string  `json:"goal"`
	Limit float64 `json:"limit,omitempty"`
	Unit  string  `json:"unit"`
	// Values of all runs, in their order.
	Values []float64 `json:"values"`
	P50    float64   `json:"p50"`
	Max    float64   `json:"max"`
	// Lost counts the lost acknowledged rows of all runs. Notes holds further remarks.
	Lost  int      `json:"lost_rows"`
	Notes []string `json:"notes,omitempty"`
	// Broken are the judge's violations.
	Broken []string `json:"violations,omitempty"`

	// FloorLine names the line that measures the same operation on PostgreSQL without an agent. Floor is its median.
	FloorLine string  `json:"floor_line,omitempty"`
	Floor     float64 `json:"floor_p50,omitempty"`
	// Further describes a stricter goal, and FurtherLimit is its value in the line's unit. With a FloorLine, it is a
	// multiple of the floor.
	Further      string  `json:"further_goal,omitempty"`
	FurtherLimit float64 `json:"further_limit,omitempty"`
	// Load is the host's one-minute load average, at the start or at the end of the line, whichever is higher. If it
	// exceeds the number of cores, the figures mostly reflect the host.
	Load float64 `json:"load_average"`
}

// busy records the load average. It is called at the start and at the end of a line.
func (l *Line) busy() {
	l.Load = max(l.Load, reporting.LoadAverage())
}

// MetFurther reports whether the median meets the further goal. On a host whose floor is above the first goal, it can
// meet the further goal and miss the first.
func (l Line) MetFurther() bool {
	return len(l.Broken) == 0 && len(l.Values) > 0 && (l.FurtherLimit == 0 || l.P50 <= l.FurtherLimit)
}

// timesFloor is the multiple of the floor that the further goals allow. A switchover on the empty database has a stricter one.
const timesFloor, switchoverTimesFloor = 2, 1.5

// compare fills in each line's floor.
func compare(lines []Line) {
	for i := range lines {
		l := &lines[i]
		if l.FloorLine == "" {
			continue
		}
		at := slices.IndexFunc(lines, func(f Line) bool { return f.Name == l.FloorLine && len(f.Values) > 0 })
		if at >= 0 {
			times := float64(timesFloor)
			if l.FloorLine == floorSwitchover {
				times = switchoverTimesFloor
			}
			l.Floor = lines[at].P50
			l.Further, l.FurtherLimit = fmt.Sprintf("≤ %g× floor", times), times*l.Floor
		}
	}
}

// Met reports whether the median meets the goal and no guarantee was broken.
func (l Line) Met() bool {
	return len(l.Broken) == 0 && len(l.Values) > 0 && (l.Limit == 0 || l.P50 <= l.Limit)
}

func (l *Line) add(value float64) {
	l.Values = append(l.Values, value)
	sorted := slices.Sorted(slices.Values(l.Values))
	// With an even number of runs, report the worse of the two middle values.
	l.P50, l.Max = sorted[len(sorted)/2], sorted[len(sorted)-1]
}

// outageLine is a fault with its goal.
type outageLine struct {
	name, goal string
	limit      time.Duration
	floor      string // the line that has bare PostgreSQL's figure
	steps      string // see live.Compose
}

// The faults that several benchmarks share.
const (
	switchover = "switchover from primary to replica"
	crash      = "crash postgres of primary; " + writes
	killNode   = "allow lost rows; kill node of primary; wait ttl+2s; start agent of primary"
	stopAgent  = "stop agent of primary; " + writes + "; start agent of primary"
	writes     = "wait for writes are acknowledged within 2ttl+120s"
	// byHand is a switchover of the same servers under the same clients, while the agents use no CPU time.
	byHand = "pause the cluster; freeze agent of primary; freeze agent of replica; freeze agent of other; " +
		"switch from primary to replica by hand within 120s; " + writes +
		"; thaw agent of primary; thaw agent of replica; thaw agent of other; " +
		"wait for replica answers 200 at /leader within 120s; resume the cluster"
	// afterLease waits for what happens only when a lease ends.
	afterLease = "; wait ttl+1s"
)

func outageLines(ttl time.Duration) []outageLine {
	const safe = "0 rows lost, never two writable"
	return []outageLine{
		{"switchover", "≤ 300 ms", 300 * time.Millisecond, floorSwitchover, switchover + "; wait 2s"},
		{"switchover by hand, with frozen agents", "(the same servers)", 0, "", byHand},
		{"postmaster SIGKILL, agent alive, idle database", "≤ 1 s", time.Second, floorCrash, crash + afterLease},
		{"clean agent stop at the primary", "≤ 500 ms", 500 * time.Millisecond, floorStop,
			"stop agent of primary; wait ttl+2s; start agent of primary"},
		{"node SIGKILL", "≤ ttl + 1 s", ttl + time.Second, "", killNode},
		{"node SIGKILL, raft leader and primary on it", "≤ ttl + 1 s", ttl + time.Second, "", "make the leader of raft primary; " + killNode},
		{"agent SIGKILL at the primary, agent stays away", safe, 0, "", "kill agent of primary; wait ttl+2s; start agent of primary"},
		{"agent SIGKILL at the primary, restarted after 1 s", safe, 0, "", "kill agent of primary; wait 1s; start agent of primary; wait ttl"},
	}
}

// defaultTTLLines are measured with Patroni's default timings, twice each.
func defaultTTLLines() []outageLine {
	return []outageLine{
		{"clean agent stop at the primary, ttl 30", "≤ 500 ms", 500 * time.Millisecond, floorStop, stopAgent + afterLease},
		{"node SIGKILL, ttl 30", "≤ 31 s", 31 * time.Second, "", killNode},
	}
}

// takeoverLines are measured with the default timings too, so that no lease ends.
func takeoverLines() []outageLine {
	const sync = "settings synchronous_mode=true"
	const killed = "; wait 2s; kill node of primary; " + writes + "; wait 1s; start agent of primary"
	return []outageLine{
		{"node SIGKILL in synchronous mode, three members", "≤ 500 ms", 500 * time.Millisecond, "", sync + killed},
		{"node SIGKILL in synchronous mode, strict", "≤ 500 ms", 500 * time.Millisecond, "", sync + " synchronous_mode_strict=true" + killed},
		{"node SIGKILL in synchronous mode, two and a witness", "≤ 2 s", 2 * time.Second, "", "members 2; " + sync + killed},
	}
}

// Run measures every line on the embedded store. Broken guarantees are in the lines; the error says that a line
// could not be measured.
func Run(ctx context.Context, o Options) ([]Line, error) {
	if err := judge.SelfTest(); err != nil {
		return nil, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	byDefault := o
	byDefault.TTL, byDefault.LoopWait, byDefault.RetryTimeout = 30*time.Second, 10*time.Second, 10*time.Second
	slow := byDefault
	slow.Runs = 2
	parts := []func(context.Context) ([]Line, error){
		o.benchFloor, o.benchStart, o.benchIdle, o.benchWitness,
		func(ctx context.Context) ([]Line, error) { return o.outages(ctx, outageLines(o.TTL)) },
		func(ctx context.Context) ([]Line, error) { return slow.outages(ctx, defaultTTLLines()) },
		func(ctx context.Context) ([]Line, error) { return byDefault.outages(ctx, takeoverLines()) },
	}
	var out []Line
	for _, part := range parts {
		lines, err := part(ctx)
		out = append(out, lines...)
		if err != nil {
			return out, err
		}
	}
	compare(out)
	return out, nil
}

// say prints the result of one run, with the host's load.
func (o Options) say(name string, run int, format string, args ...any) {
	reporting.Printf(o.Out, "%-52s run %d: %s; load %.2f\n", name, run, fmt.Sprintf(format, args...), reporting.LoadAverage())
}

func (o Options) wanted(name string) bool { return strings.Contains(name, o.Only) }

// options returns the options for a cluster in its own directory.
func (o Options) options(dir string) sandbox.Options {
	return sandbox.Options{
		Dir: filepath.Join(o.Dir, dir), Bin: o.Bin, PGBin: o.PGBin, Keep: o.Keep, TTL: o.TTL, LoopWait: o.LoopWait, RetryTimeout: o.RetryTimeout,
	}
}

// newSession returns a session with the same load as the floor measurement. A trial on a busy host is reported and not
// repeated.
func newSession(o live.Options) *live.Session {
	o.OneWriter, o.Once = true, true
	return live.NewSession(o)
}

// trial plays a fault once. An error means that there are no figures.
func trial(ctx context.Context, s *live.Session, name, steps string, k sandbox.StoreKind, p sandbox.Program) (live.Result, error) {
	script, err := live.Compose(name, steps)
	if err != nil {
		return live.Result{}, err
	}
	r := s.Play(ctx, script, k, p)
	if r.Undone || r.Outcome == live.NotRun && !r.Unwatched {
		return r, fmt.Errorf("measure %q: %s", name, strings.Join(r.Why, "; "))
	}
	return r, nil
}

// outages measures lines on one cluster, until one of them breaks a guarantee.
func (o Options) outages(ctx context.Context, all []outageLine) (lines []Line, err error) {
	s := newSession(o.Options)
	defer func() { err = errors.Join(err, s.Close(false)) }()
	for _, l := range all {
		if !o.wanted(l.name) {
			continue
		}
		line, err := o.trials(ctx, s, l)
		if lines = append(lines, line); err != nil || len(line.Broken) > 0 {
			return lines, err
		}
	}
	return lines, nil
}

func (o Options) trials(ctx context.Context, s *live.Session, l outageLine) (line Line, err error) {
	line = Line{Name: l.name, Goal: l.goal, Limit: millis(l.limit), Unit: "ms", FloorLine: l.floor}
	line.busy()
	defer line.busy()
	var redo int64
	var steps breakdown
	for i := range o.Runs {
		r, err := trial(ctx, s, l.name, l.steps, sandbox.RaftStore, sandbox.Regent)
		if err != nil {
			return line, err
		}
		line.add(millis(r.Outage))
		line.Lost, redo = line.Lost+r.Lost, max(redo, r.Redo)
		o.say(l.name, i+1, "outage %s, lost %d, all stream after %s", reporting.Seconds(r.Outage), r.Lost, reporting.Seconds(r.Streaming))
		if r.Unwatched {
			line.Notes = append(line.Notes, fmt.Sprintf("in run %d the host was too busy to watch closely", i+1))
		}
		if r.Outcome == live.Broken {
			line.Broken = r.Why
			reporting.Printf(o.Out, "%s\nThe cluster's directory is kept: %s\n", strings.Join(r.Why, "\n"), r.Folder)
			break
		}
		if l.floor == floorSwitchover || l.floor == floorStop {
			if err := steps.add(s.Cluster(), r); err != nil {
				return line, err
			}
		}
	}
	if len(steps) > 0 {
		line.Notes = append(line.Notes, steps.String())
		reporting.Printf(o.Out, "%-52s %s\n", l.name, steps)
	}
	if l.floor == floorCrash {
		line.Notes = append(line.Notes, fmt.Sprintf("crash recovery had at most %d kB of WAL to replay", redo/1024))
	}
	return line, nil
}

func millis(d time.Duration) float64 { return round2(float64(d) / float64(time.Millisecond)) }

func round2(f float64) float64 { return math.Round(f*100) / 100 }
