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

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

// Survey measures the faults that no page has figures of. The store, Takeover and the profile choose them.
type Survey struct {
	// Options name the directory, the binaries, the timings and the profile. Out receives progress.
	live.Options
	Store    sandbox.StoreKind
	Agents   []sandbox.Program
	Takeover bool
	// Runs is the number of trials for each fault.
	Runs int
	// Only chooses the rows whose name contains one of its comma-separated parts.
	Only string
	// Long is how long a row without a fault lasts.
	Long time.Duration
}

// idleRow has what an idle cluster uses.
const idleRow = "idle"

func (s Survey) faults() (all []fault) {
	switch {
	case s.Profile != nil:
		all = productionFaults(s.Long)
	case s.Takeover:
		all = takeoverFaults()
	case s.Store.OnKubernetes():
		all = append(kubernetesFaults(), fault{name: idleRow, slow: true})
	case s.Store == sandbox.RaftStore:
		all = append(embeddedFaults(), fault{name: idleRow})
	default:
		all = append(sharedFaults(), fault{name: idleRow})
	}
	return slices.DeleteFunc(all, func(f fault) bool { return !chosen(f.name, s.Only) || f.faultless && s.Only == "" })
}

func chosen(name, only string) bool {
	return slices.ContainsFunc(strings.Split(only, ","), func(part string) bool { return strings.Contains(name, part) })
}

// Measure returns a table in Markdown. The error names each trial that has no figures, and each guarantee that Regent broke.
// A missed goal is no error, because the figures depend on the host.
func (s Survey) Measure(ctx context.Context) (table []byte, err error) {
	faults := s.faults()
	if len(faults) == 0 {
		return nil, fmt.Errorf("no row is named %q", s.Only)
	}
	var cases []Case
	var failed error
	cells := map[string]string{}
	for _, agent := range s.Agents {
		var on *Cluster
		var last fault
		for _, f := range faults {
			if agent != sandbox.Regent && (f.onlyRegent || f.floor) {
				continue
			}
			if on == nil || f.slow != last.slow || f.name == idleRow || s.Profile != nil {
				on = s.cluster(f, agent)
			}
			c := s.caseOf(f, on)
			c.Done = func(all []measurement) error {
				cells[c.Name], failed = summary(all), errors.Join(failed, verdict(c.Name, all))
				return nil
			}
			cases, last = append(cases, c), f
		}
	}
	err = Run(ctx, cases)
	table = []byte("| Fault | Regent's goal |")
	for _, agent := range s.Agents {
		table = fmt.Appendf(table, " %s |", agent)
	}
	table = fmt.Appendf(table, "\n|---|---|%s\n", strings.Repeat("---|", len(s.Agents)))
	for _, f := range faults {
		table = fmt.Appendf(table, "| %s | %s |", f.name, f.goal)
		for _, agent := range s.Agents {
			table = fmt.Appendf(table, " %s |", cells[string(agent)+": "+f.name])
		}
		table = append(table, '\n')
	}
	return table, errors.Join(err, failed)
}

func (s Survey) cluster(f fault, agent sandbox.Program) *Cluster {
	on := &Cluster{Options: s.Options, Store: s.Store, Program: agent}
	on.CleanPages = !f.dirty
	if f.slow {
		on.Pace = live.Slow
	}
	if s.Takeover {
		on.RemoteWriter = perHost
	}
	return on
}

func (s Survey) caseOf(f fault, on *Cluster) Case {
	c := Case{Name: string(on.Program) + ": " + f.name, On: on, Steps: f.steps, Trials: s.Runs, Planned: f.planned}
	switch {
	case f.name == idleRow:
		c.Trials, c.Probe, c.Within = 1, on.idle, growthWithin
	case f.faultless:
		c.Trials = 1
	case on.Program == sandbox.Patroni: // it is not held to Regent's guarantees
		c.Steps += "; allow lost rows; allow two primaries"
	}
	return c
}

// idle measures what the agents use, and on Kubernetes their requests.
func (on *Cluster) idle(ctx context.Context, s *live.Session) (map[string]float64, error) {
	s.StopClients()
	if on.Store == sandbox.Etcd3Store {
		return Cost(ctx, s.Cluster(), s.Stores(), longWindow)
	}
	if !on.Store.OnKubernetes() {
		return Cost(ctx, s.Cluster(), nil, longWindow)
	}
	// Autovacuum analyzes a new cluster's catalogs for minutes, and each time the members publish their WAL positions.
	if err := s.Cluster().Nodes()[0].PatchConfig(ctx, `{"postgresql":{"parameters":{"autovacuum":"off"}}}`); err != nil {
		return nil, err
	}
	const calmLoops, loops = 4, 6
	_, loopWait, _ := on.Pace.Timings(on.Store)
	values := map[string]float64{}
	for _, sample := range []struct{ after, weight float64 }{{calmLoops, -1}, {loops, 1}} {
		if err := sandbox.Pause(ctx, time.Duration(sample.after)*loopWait); err != nil {
			return nil, err
		}
		counts, err := s.Stores().Kubernetes.Requests(ctx)
		if err != nil {
			return nil, err
		}
		for kind, n := range counts {
			values[kind+" in each loop_wait"] += sample.weight * n / loops
		}
	}
	return values, nil
}

func verdict(name string, all []measurement) (err error) {
	for _, t := range all {
		switch {
		case t.Err != nil:
			err = errors.Join(err, t.Err)
		case t.Program == sandbox.Regent && t.Outcome == live.Broken:
			err = errors.Join(err, fmt.Errorf("%w: %s: %s", live.ErrViolation, name, t.Failure()))
		}
	}
	return err
}

// summary is a cell of the table: the median outage with its range, the worst harm, and the medians of all other figures.
func summary(all []measurement) string {
	var c Cell
	var steps Breakdown
	names := map[string]bool{}
	for _, t := range all {
		if t.Values == nil && t.Err == nil {
			t.Values = map[string]float64{
				"failovers": float64(t.Failovers), "s until all stream": t.Streaming.Seconds(),
				"s of crash recovery": t.Recovery.Seconds(), "s for which the old primary ran on": t.Deposed.Seconds(),
			}
		}
		for name := range t.Values {
			names[name] = true
		}
		c.Trials = append(c.Trials, Trial{
			Outage: cmp.Or(t.AfterPowerOn, t.Outage), Lost: t.Lost + t.StaleLost, Two: max(t.Two, t.Window), Values: t.Values, Failure: t.Failure(),
		})
		steps = append(steps, t.Handover)
	}
	lines := c.harm()
	if c.median(server) > 0 {
		lines = []string{c.text(server, false)}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if v := c.value(name); v != 0 {
			lines = append(lines, fmt.Sprintf("%s: %.4g", name, v))
		}
	}
	if text := steps.String(); text != "" {
		lines = append(lines, text)
	}
	return strings.Join(lines, "<br>")
}
