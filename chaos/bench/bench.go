// Package bench measures how long faults stop writes, and what an idle cluster uses. The faults are scripts of package live.
// Run, Compare, Speed and Figures are tables of cases for one runner.
// They compare the figures with their goals, with PostgreSQL without an agent (the floor), and with Patroni.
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

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/internal/figures"
	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/internal/ways"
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

// Figures are the results that the manual shows.
type Figures = figures.Results

// FiguresOptions say how Figures are measured.
type FiguresOptions = figures.Options

// FiguresFiles returns the files of a checkout that must be beside the regent binary, to measure the manual's ways to connect.
func FiguresFiles(root string) []string { return ways.ManualFiles(root) }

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
	// Load is the host's highest one-minute load average that was sampled for the line. If it
	// exceeds the number of cores, the figures mostly reflect the host.
	Load float64 `json:"load_average"`
}

// busy records the load average. It is called at the start and at the end of a line.
func (l *Line) busy() {
	l.Load = max(l.Load, chaos.LoadAverage())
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
	l.P50, l.Max = trials.Median(l.Values), slices.Max(l.Values)
}

// outageLine is a fault with its goal.
type outageLine struct {
	name, goal string
	limit      time.Duration
	floor      string // the line that has bare PostgreSQL's figure
	steps      string // see live.Compose
}

// The lines of the floor.
const (
	floorSwitchover = "floor: switchover of bare PostgreSQL"
	floorStop       = "floor: clean stop of bare PostgreSQL"
	floorCrash      = "floor: postmaster SIGKILL of bare PostgreSQL"
)

// floorLines has the same steps twice, because without an agent a clean stop is a switchover.
func floorLines() []outageLine {
	const goal = "(the floor)"
	return []outageLine{
		{floorSwitchover, goal, 0, "", trials.FloorSwitchover},
		{floorStop, goal, 0, "", trials.FloorSwitchover},
		{floorCrash, goal, 0, "", trials.FloorCrash},
	}
}

const (
	switchover, crash, stopAgent, writes = trials.Switchover, trials.Crash, trials.StopAgent, trials.Writes

	killNode = "allow lost rows; kill node of primary; wait ttl+2s; start agent of primary"
	// afterLease waits for what happens only when a lease ends.
	afterLease = "; wait ttl+1s"
)

func outageLines(ttl time.Duration) []outageLine {
	const safe = "0 rows lost, never two writable"
	return []outageLine{
		{"switchover", "≤ 300 ms", 300 * time.Millisecond, floorSwitchover, switchover + "; wait 2s"},
		{"switchover by hand, with frozen agents", "(the same servers)", 0, "", trials.FloorSwitchover},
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
	byDefault := o
	byDefault.TTL, byDefault.LoopWait, byDefault.RetryTimeout = 30*time.Second, 10*time.Second, 10*time.Second
	slow := byDefault
	slow.Runs = 2
	var out []Line
	for _, part := range []func(context.Context) ([]Line, error){o.benchStart, o.benchIdle, o.benchWitness} {
		lines, err := part(ctx)
		out = append(out, lines...)
		if err != nil {
			return out, err
		}
	}
	err := trials.Run(ctx, slices.Concat(o.cases(floorLines(), &out), o.cases(outageLines(o.TTL), &out),
		slow.cases(defaultTTLLines(), &out), byDefault.cases(takeoverLines(), &out)))
	compare(out)
	return out, err
}

// say prints the result of one run, with the host's load.
func (o Options) say(name string, run int, format string, args ...any) {
	chaos.Printf(o.Out, "%-52s run %d: %s; load %.2f\n", name, run, fmt.Sprintf(format, args...), chaos.LoadAverage())
}

func (o Options) wanted(name string) bool { return strings.Contains(name, o.Only) }

// options returns the options for a cluster in its own directory.
func (o Options) options(dir string) sandbox.Options {
	return sandbox.Options{
		Dir: filepath.Join(o.Dir, dir), Bin: o.Bin, PGBin: o.PGBin, Keep: o.Keep, TTL: o.TTL, LoopWait: o.LoopWait, RetryTimeout: o.RetryTimeout,
	}
}

// cases returns the wanted lines as cases on one cluster. Each appends its result to out.
func (o Options) cases(lines []outageLine, out *[]Line) (cases []trials.Case) {
	on := &trials.Cluster{Options: o.Options, Store: sandbox.RaftStore, Program: sandbox.Regent}
	for _, l := range lines {
		if !o.wanted(l.name) {
			continue
		}
		cases = append(cases, trials.Case{
			Name: l.name, On: on, Steps: l.steps, Trials: o.Runs, Planned: l.floor == floorSwitchover || l.floor == floorStop,
			Done: func(all []trials.Trial) error {
				line, err := l.result(all)
				for _, note := range line.Notes {
					chaos.Printf(o.Out, "%s: %s\n", l.name, note)
				}
				*out = append(*out, line)
				return err
			},
		})
	}
	return cases
}

func (l outageLine) result(all []trials.Trial) (line Line, err error) {
	line = Line{Name: l.name, Goal: l.goal, Limit: millis(l.limit), Unit: "ms", FloorLine: l.floor}
	var redo int64
	var steps trials.Breakdown
	for i, t := range all {
		err = errors.Join(err, t.Err)
		if t.Err != nil {
			continue
		}
		line.add(millis(t.Outage))
		line.Lost, line.Load = line.Lost+t.Lost, max(line.Load, t.Load)
		redo, steps = max(redo, t.Redo), append(steps, t.Handover)
		if t.Unwatched {
			line.Notes = append(line.Notes, fmt.Sprintf("in run %d the host was too busy to watch closely", i+1))
		}
		if t.Outcome == live.Broken {
			line.Broken = append(line.Broken, t.Why...)
		}
	}
	if text := steps.String(); text != "" {
		line.Notes = append(line.Notes, text)
	}
	if l.floor == floorCrash {
		line.Notes = append(line.Notes, fmt.Sprintf("crash recovery had at most %d kB of WAL to replay", redo/1024))
	}
	return line, err
}

func millis(d time.Duration) float64 { return round2(float64(d) / float64(time.Millisecond)) }

func round2(f float64) float64 { return math.Round(f*100) / 100 }
