// Package figures is the benchmark of docs/reference/performance.md: how long each event stops an application's writes with Regent,
// with Patroni and with PostgreSQL alone, and in each way to connect.
package figures

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/reporting"
	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// Results are the raw results of a run.
type Results struct {
	Machine reporting.Machine `json:"machine"`
	// Patroni is its name with its version.
	Patroni string `json:"patroni"`
	Cells   []Cell `json:"cells"`
}

// Cell holds the trials of one event, on one database, for one subject.
type Cell struct {
	Event    string  `json:"event"`
	Database string  `json:"database"`
	Subject  string  `json:"subject"`
	Trials   []Trial `json:"trials"`
	// Again is set if the cell is from a later run than the others.
	Again *reporting.Machine `json:"measured_again,omitempty"`
}

// Trial is one measurement.
type Trial struct {
	// Outage is that at the server. It is zero if the trial failed before it had figures.
	Outage time.Duration `json:"outage_ns"`
	Lost   int           `json:"lost_rows,omitempty"`
	Two    time.Duration `json:"two_primaries_ns,omitempty"`
	// Clients is what the application saw.
	Clients map[ways.Way]ways.Seen `json:"clients,omitempty"`
	// Handover has the steps of a planned change, and Values the figures of a row without an outage.
	Handover trials.Handover    `json:"handover_ns,omitempty"`
	Values   map[string]float64 `json:"values,omitempty"`
	// Failure says which check failed, or why there are no figures.
	Failure string `json:"failure,omitempty"`
	// Load is the host's load average after the trial.
	Load float64 `json:"load_average"`
}

// Options say how to measure.
type Options struct {
	// Options name the directory and the binaries, with Patroni and etcd. Out receives progress.
	live.Options
	// Short and Long are the numbers of trials for the short and for the long events.
	Short, Long int
	// Only chooses the cells whose "subject/database/event" contains one of its comma-separated parts.
	Only string
	// Hurry is the time from which each cell gets only one trial.
	Hurry time.Time
	// Manual says that Bin holds ways.ManualFiles. Without them there is no application, and only the server's figures.
	Manual bool
	// Save is called after each cell.
	Save func() error
}

// trialWithin limits a trial, with the creation of its cluster.
const trialWithin = 150 * time.Second

// Measure adds a cell for everything that it is to measure. A trial that fails is noted in its cell, and the run goes on.
func (r *Results) Measure(ctx context.Context, o Options) error { return trials.Run(ctx, r.cases(o)) }

func (r *Results) cases(o Options) (cases []trials.Case) {
	for _, p := range parts() {
		for _, subject := range []string{regent, bare, patroni} {
			on := o.cluster(p, subject)
			for _, e := range p.events {
				cell := Cell{Event: e.name, Database: p.database, Subject: subject}
				chosen := slices.ContainsFunc(strings.Split(o.Only, ","), func(s string) bool { return strings.Contains(cell.name(), s) })
				if !chosen || subject == bare && e.floor == "" || p.allWays && (subject != regent || !o.Manual) {
					continue
				}
				c := trials.Case{
					Name: cell.name(), On: on, Steps: o.steps(e, subject), Probe: e.probe, Trials: o.Short, Within: trialWithin, Hurry: o.Hurry,
					Planned: subject == regent && (e.name == switchover || e.name == stop),
					Done: func(all []trials.Trial) error {
						for _, t := range all {
							cell.Trials = append(cell.Trials, Trial{t.Outage, t.Lost, t.Two, t.Clients, t.Handover, t.Values, t.Failure(), t.Load})
						}
						r.Cells = append(r.Cells, cell)
						return o.Save()
					},
				}
				switch {
				case p.long:
					c.Trials = o.Long
				case p.overhead:
					c.Trials, c.Within = 1, overheadWithin
				}
				cases = append(cases, c)
			}
		}
	}
	return cases
}

func (o Options) cluster(p part, subject string) *trials.Cluster {
	c := &trials.Cluster{Options: o.Options, Store: sandbox.Etcd3Store, Program: sandbox.Regent, Primed: true, Busy: p.database == busy}
	c.Pace, c.KeepSettings = live.Beside, true
	if subject == patroni {
		c.Program = sandbox.Patroni
	}
	if o.Manual {
		c.Ways = []ways.Way{ways.MultiHost}
	}
	switch {
	case p.allWays:
		c.Pace, c.Ways = live.Slow, ways.All()
		c.First = asAfterInit + "wait ttl" // in failsafe mode, an agent takes nothing over so soon after its first start
	case p.overhead:
		c.Pace, c.Ways = live.Slow, nil
	case p.long:
		c.RemoteWriter = perHost
	case p.database == archived:
		c.RestoreDelay = restoreDelay
	}
	return c
}

func (o Options) steps(e event, subject string) string {
	switch subject {
	case bare:
		e.steps = e.floor
	case patroni: // it is not held to Regent's guarantees, so these are only counted
		e.steps += "; allow lost rows; allow two primaries"
	}
	if !o.Manual {
		return e.steps
	}
	// A fault lasts until the application has recovered too. A host that returned earlier would end a hang.
	return strings.ReplaceAll(e.steps, writes, writes+"; wait for the application writes within 30s")
}

// Replace takes over the cells of a later run, and marks them as such.
func (r *Results) Replace(later Results) {
	for _, c := range later.Cells {
		c.Again = &later.Machine
		r.Cells = append(slices.DeleteFunc(r.Cells, func(old Cell) bool { return old.name() == c.name() }), c)
	}
}
