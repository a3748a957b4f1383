package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// Contestant is Regent or Patroni with a set of timings.
type Contestant struct {
	Name                        string          `json:"name"`
	Program                     sandbox.Program `json:"program"`
	TTL, LoopWait, RetryTimeout time.Duration
}

// fastRuns is the minimum number of trials for faults whose outage is a fraction of a second. A single trial of those
// is too noisy.
const fastRuns = 3

// takeoverTimeout is how long the writer tries each member when takeovers are measured. With the usual timeout, an outage
// would say more about the client than about the cluster.
const takeoverTimeout = 150 * time.Millisecond

// CompareOptions say what to compare. Each fault gets Runs trials, and a fast one at least three.
type CompareOptions struct {
	Options
	Store       sandbox.StoreKind
	Contestants []Contestant
	// Takeover chooses the faults after which synchronous mode need not wait for the lease. They need hosts.
	Takeover bool
}

// Cell is what one contestant did under one fault.
type Cell struct {
	Outage []time.Duration `json:"outage_ns"`
	// Lost counts the lost acknowledged rows. Two is the time with two primaries. Whole is the time until all members
	// streamed again. Each is the maximum over all runs.
	Lost  int           `json:"lost_rows"`
	Two   time.Duration `json:"two_primaries_ns"`
	Whole time.Duration `json:"whole_ns"`
	// Deposed is how long the old primary kept running after a takeover, without acknowledging writes.
	Deposed time.Duration `json:"deposed_ns"`
	// Trouble says what else went wrong in some trial.
	Trouble string `json:"trouble,omitempty"`
}

// Comparison is a fault and what each contestant did, in their order.
type Comparison struct {
	Fault string `json:"fault"`
	// Goal describes Regent's goal, if there is one.
	Goal string `json:"goal,omitempty"`
	// Floor is the median for PostgreSQL without an agent on this host, or zero if it was not measured.
	Floor time.Duration `json:"floor_ns,omitempty"`
	Cells []Cell        `json:"cells"`
}

// Traffic holds each contestant's requests per second to the store while the cluster is idle, by kind of request.
// It also has the milliseconds of CPU time that the members use in a second. On Kubernetes, requests are counted per loop_wait.
type Traffic map[string][]float64

// faults returns the faults for every contestant. Lost rows and two primaries are counted and do not end the
// comparison.
func (o CompareOptions) faults() []outageLine {
	const inSync, counted = "settings synchronous_mode=true; ", "allow lost rows; allow two primaries; "
	if o.Takeover {
		const soon = "≤ takeover_after + 0.8 s"
		away := func(begin, end string) string {
			return "settings synchronous_mode=true regent.takeover_after=3; " + counted + begin + "; " + writes + "; wait 300ms; " + end
		}
		return []outageLine{
			{name: "SIGKILL of the primary's node", goal: "≤ 0.8 s", steps: away("kill node of primary", "start agent of primary")},
			{name: "freeze of the primary's node", goal: soon, steps: away("freeze node of primary", "thaw node of primary")},
			{name: "the primary's cable is pulled", goal: soon, steps: away("cut primary from everything", "heal primary")},
		}
	}
	if o.Store.OnKubernetes() {
		// The pause lets the members publish their state after the last trial. Patroni leaves the role label on a dead primary's
		// pod, so only the kubelet takes that out of the Service.
		const timed, moved = counted + "wait 3s; start timing the Service; ", "; finish timing the Service"
		return []outageLine{
			{name: "switchover, from the command until the Service has moved", goal: "≤ 1 s", steps: timed + switchover + moved},
			{name: "pod killed in synchronous mode, until the Service has moved", goal: "≤ 2 s",
				steps: inSync + timed + "kill node of primary; mark the pod of primary as not ready" + moved + "; start agent of primary"},
		}
	}
	const frozen = counted + "freeze node of primary; wait ttl+10s; thaw node of primary; wait for primary is not primary within 2ttl"
	return []outageLine{
		{name: "switchover", goal: "≤ 300 ms", floor: floorSwitchover, steps: counted + switchover},
		{name: "clean stop of the primary's agent", goal: "≤ 500 ms", floor: floorStop, steps: counted + stopAgent},
		{name: "SIGKILL of the primary's postmaster", goal: "≤ 1 s", floor: floorCrash, steps: counted + crash},
		{name: "SIGKILL of the primary's node", goal: "≤ ttl + 1 s", steps: counted + killNode},
		{name: "SIGKILL of the primary's agent, back after ttl + 15 s", goal: "0 rows lost",
			steps: counted + "kill agent of primary; wait ttl+15s; start agent of primary"},
		{name: "a replica promoted behind its agent's back", goal: "two ≤ 1 s, streaming ≤ 15 s",
			steps: counted + "promote replica behind the agent's back writing 1 rows; wait for replica is not primary within 2ttl+10s"},
		{name: "freeze of the primary's node for ttl + 10 s", goal: "≤ 20 rows lost", steps: frozen},
		{name: "the same in synchronous mode", goal: "0 rows lost", steps: inSync + frozen},
	}
}

// Compare does every fault to every contestant, one after the other, each on clusters of its own.
func Compare(ctx context.Context, o CompareOptions) ([]Comparison, Traffic, error) {
	all := slices.DeleteFunc(o.faults(), func(l outageLine) bool { return !o.wanted(l.name) })
	out := make([]Comparison, len(all))
	for i, b := range all {
		out[i] = Comparison{Fault: b.name, Goal: b.goal, Cells: make([]Cell, len(o.Contestants))}
	}
	cases, traffic := o.floors(all, out), Traffic{}
	for i, c := range o.Contestants {
		if err := o.idle(ctx, i, traffic); err != nil {
			return out, traffic, fmt.Errorf("%s: %w", c.Name, err)
		}
		on := &trials.Cluster{Options: o.of(c).Options, Store: o.Store, Program: c.Program}
		for row, l := range all {
			runs := o.Runs
			if l.floor != "" {
				runs = max(runs, fastRuns)
			}
			cases = append(cases, trials.Case{Name: c.Name + ": " + l.name, On: on, Steps: l.steps, Trials: runs, Done: out[row].Cells[i].take})
		}
	}
	return out, traffic, trials.Run(ctx, cases)
}

// floors returns the cases that measure bare PostgreSQL, for the faults that have a floor.
func (o CompareOptions) floors(all []outageLine, out []Comparison) (cases []trials.Case) {
	on := &trials.Cluster{Options: o.Options.Options, Store: o.Store, Program: sandbox.Regent}
	for _, floor := range floorLines() {
		row := slices.IndexFunc(all, func(l outageLine) bool { return l.floor == floor.name })
		if row < 0 {
			continue
		}
		cases = append(cases, trials.Case{
			Name: floor.name, On: on, Steps: floor.steps, Trials: max(o.Runs, fastRuns),
			Done: func(all []trials.Trial) error {
				var c Cell
				err := c.take(all)
				out[row].Floor = trials.Median(c.Outage)
				return err
			},
		})
	}
	return cases
}

// of returns the options with a contestant's timings.
func (o CompareOptions) of(c Contestant) Options {
	o.TTL, o.LoopWait, o.RetryTimeout = c.TTL, c.LoopWait, c.RetryTimeout
	if o.Takeover {
		o.RemoteWriter = takeoverTimeout
	}
	return o.Options
}

// idleCPU is the kind of Traffic that is not a request.
const idleCPU = "ms of CPU of agent, keeper and PostgreSQL"

// perLoop ends the kinds of Traffic that are not counted per second.
const perLoop = " in each loop_wait"

// idle counts the requests that the store serves while nothing happens, and the members' CPU time. Consul doesn't count requests.
func (o CompareOptions) idle(ctx context.Context, contestant int, traffic Traffic) (err error) {
	if o.Store != sandbox.Etcd3Store && !o.Store.OnKubernetes() || o.Takeover || !o.wanted("idle") {
		return nil
	}
	c := o.Contestants[contestant]
	set := o.of(c).options(fmt.Sprint("idle", contestant))
	set.Patroni = o.Patroni
	a, err := arena.New(ctx, arena.Options{Dir: set.Dir, Cluster: set, Program: c.Program, Store: o.Store, Server: o.Programs[o.Store]})
	defer func() { err = errors.Join(err, a.Close(o.Keep)) }()
	if err != nil {
		return err
	}
	if err := powerOn(ctx, a.Cluster); err != nil {
		return err
	}
	requests, calm, window := a.Stores.Members[0].Requests, calmAfter, idleFor
	if o.Store.OnKubernetes() {
		requests, calm, window = a.Stores.Kubernetes.Requests, 4*c.LoopWait, 6*c.LoopWait
		// Autovacuum analyzes a new cluster's catalogs for minutes, and each time the members publish their WAL positions.
		if err := a.Cluster.Nodes()[0].PatchConfig(ctx, `{"postgresql":{"parameters":{"autovacuum":"off"}}}`); err != nil {
			return err
		}
	}
	var counts [2]map[string]float64
	for i, wait := range []time.Duration{calm, window} {
		if err := sandbox.Pause(ctx, wait); err != nil {
			return err
		}
		if counts[i], err = requests(ctx); err != nil {
			return err
		}
		for _, n := range a.Cluster.Nodes() {
			counts[i][idleCPU] += millis(chaos.FamilyCPU(n.Find(sandbox.Whole)))
		}
	}
	for kind, count := range counts[1] {
		rate := (count - counts[0][kind]) / window.Seconds()
		if o.Store.OnKubernetes() && kind != idleCPU {
			kind, rate = kind+perLoop, rate*c.LoopWait.Seconds()
		}
		if len(traffic[kind]) == 0 {
			traffic[kind] = make([]float64, len(o.Contestants))
		}
		traffic[kind][contestant] = round2(rate)
	}
	return nil
}

// take adds the trials, and returns why some have no figures.
func (c *Cell) take(all []trials.Trial) (err error) {
	for _, t := range all {
		err = errors.Join(err, t.Err)
		if t.Err == nil {
			c.add(t.Result)
		}
	}
	return err
}

func (c *Cell) add(r live.Result) {
	c.Outage = append(c.Outage, r.Outage)
	c.Lost, c.Two, c.Whole = max(c.Lost, r.Lost+r.StaleLost), max(c.Two, r.Two, r.Window), max(c.Whole, r.Streaming)
	c.Deposed = max(c.Deposed, r.Deposed)
	switch {
	case r.NotStreaming:
		c.Trouble = "a member never streamed again"
	case r.Outcome == live.Broken && r.Lost+r.StaleLost == 0:
		c.Trouble = "a check failed"
	}
}

// lines returns the median outage, followed by any remarks.
func (c Cell) lines() []string {
	if len(c.Outage) == 0 {
		return nil
	}
	lines := []string{chaos.Seconds(trials.Median(c.Outage))}
	add := func(wanted bool, line string) {
		if wanted {
			lines = append(lines, line)
		}
	}
	add(len(c.Outage) > 1, "max: "+chaos.Seconds(slices.Max(c.Outage)))
	add(c.Lost > 0, fmt.Sprintf("rows lost: %d", c.Lost))
	add(c.Two > 0, "two primaries: "+chaos.Seconds(c.Two))
	add(c.Deposed > 0, "old primary ran on: "+chaos.Seconds(c.Deposed))
	add(c.Trouble != "", "**"+c.Trouble+"**")
	add(c.Trouble == "" && c.Whole > 0, "all stream: "+chaos.Seconds(c.Whole))
	return lines
}

// String is a cell of the table.
func (c Cell) String() string { return strings.Join(c.lines(), "<br>") }

// ComparisonTable writes the comparison as Markdown.
func ComparisonTable(w io.Writer, contestants []Contestant, rows []Comparison, traffic Traffic) {
	chaos.Printf(w, "| Fault | Regent's goal | Bare PostgreSQL |")
	for _, c := range contestants {
		chaos.Printf(w, " %s |", c.Name)
	}
	chaos.Printf(w, "\n|---|---|---|%s\n", strings.Repeat("---|", len(contestants)))
	for _, r := range rows {
		floor := ""
		if r.Floor != 0 {
			floor = chaos.Seconds(r.Floor)
		}
		chaos.Printf(w, "| %s | %s | %s |", r.Fault, r.Goal, floor)
		for _, c := range r.Cells {
			chaos.Printf(w, " %s |", c)
		}
		chaos.Printf(w, "\n")
	}
	var kinds []string
	for kind := range traffic {
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	for _, kind := range kinds {
		unit := " a second"
		if strings.HasSuffix(kind, perLoop) {
			unit = ""
		}
		chaos.Printf(w, "| idle: %s%s, three members | | |", kind, unit)
		for _, v := range traffic[kind] {
			chaos.Printf(w, " %.2f |", v)
		}
		chaos.Printf(w, "\n")
	}
}
