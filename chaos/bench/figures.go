package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Results are the raw results of a run.
type Results struct {
	Machine testbed.Machine `json:"machine"`
	// Patroni is its name with its version.
	Patroni string `json:"patroni"`
	// Build is a digest of regent and regent-keeper. Their version does not tell two changed trees apart.
	Build string `json:"build,omitempty"`
	Cells []Cell `json:"cells"`
}

// Cell holds the trials of one event, on one database, for one subject.
type Cell struct {
	Event    string  `json:"event"`
	Database string  `json:"database"`
	Subject  string  `json:"subject"`
	Trials   []Trial `json:"trials"`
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
	Handover Handover           `json:"handover_ns,omitempty"`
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

// These limit a trial, with the creation of its cluster and of its data.
const trialWithin, growthWithin = 150 * time.Second, 8 * time.Minute

// Measure adds a cell for everything that it is to measure. A trial that fails is noted in its cell, and the run goes on.
func (r *Results) Measure(ctx context.Context, o Options) error { return Run(ctx, r.cases(o)) }

func (r *Results) cases(o Options) (cases []Case) {
	for _, p := range parts() {
		for _, subject := range []string{regent, bare, patroni} {
			on := o.cluster(p, subject)
			for _, e := range p.events {
				cell := Cell{Event: e.name, Database: p.database, Subject: subject}
				if chosen(cell.name(), o.Only) && r.applies(p, e, subject, o.Manual) {
					cases = append(cases, r.caseOf(o, p, e, cell, on))
				}
			}
		}
	}
	return cases
}

// applies reports whether an event is measured for a subject.
func (r *Results) applies(p part, e event, subject string, manual bool) bool {
	switch {
	case p.allWays || p.database == ofInit:
		return subject == regent && manual
	case subject == bare:
		return e.floor != ""
	case subject == patroni:
		lacksQuorum := strings.HasPrefix(r.Patroni, "Patroni 2.") || strings.HasPrefix(r.Patroni, "Patroni 3.")
		return !e.onlyRegent && (p.database != sick && p.database != quorum || !lacksQuorum)
	default:
		return true
	}
}

func (r *Results) caseOf(o Options, p part, e event, cell Cell, on *Cluster) Case {
	c := Case{
		Name: cell.name(), On: on, Steps: o.steps(e, cell.Subject), Probe: e.probe, Trials: o.Short, Within: trialWithin, Hurry: o.Hurry,
		Planned: cell.Subject == regent && (e.name == switchover || e.name == stop),
		Done: func(all []measurement) error {
			for _, t := range all {
				cell.Trials = append(cell.Trials, Trial{t.Outage, t.Lost, t.Two, t.Clients, t.Handover, t.Values, t.Failure(), t.Load})
			}
			r.Cells = append(r.Cells, cell)
			return o.Save()
		},
	}
	switch {
	case e.long:
		c.Trials = o.Long
	case e.alone != nil:
		c.Trials = 1
		c.Alone = func(ctx context.Context) measurement {
			return e.alone(ctx, rig{Options: on.Options, Program: on.Program})
		}
	case e.name == cost:
		c.Trials = 1
	}
	if p.database == grown {
		c.Within = growthWithin
	}
	return c
}

func (o Options) cluster(p part, subject string) *Cluster {
	c := &Cluster{Options: o.Options, Store: sandbox.Etcd3Store, Program: sandbox.Regent, Primed: true, Busy: p.database == busy}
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
	case p.database == ofInit:
		c.Store, c.Installed, c.RemoteWriter = sandbox.RaftStore, true, perHost
		c.Ways, c.First = ways.Installed(), inQuorum+"wait 1ms"
	case p.database == quorum:
		c.TTL, c.LoopWait, c.RetryTimeout = ways.InstalledTTL, ways.InstalledLoopWait, ways.InstalledRetryTimeout
		c.RemoteWriter, c.First = perHost, inQuorum+"wait 1ms"
	case p.remote:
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

// Replace takes over the cells of a later run. It refuses those of other binaries.
func (r *Results) Replace(later Results) error {
	if err := r.SameBuild(later); err != nil {
		return err
	}
	for _, c := range later.Cells {
		r.Cells = append(slices.DeleteFunc(r.Cells, func(old Cell) bool { return old.name() == c.name() }), c)
	}
	return nil
}

// SameBuild returns an error unless both runs have the same agents, PostgreSQL and processors.
func (r Results) SameBuild(later Results) error {
	describe := func(r Results) string {
		return fmt.Sprintf("Regent's build %q, %s and %s on %d × %s", r.Build, r.Patroni, r.Machine.Postgres, r.Machine.Cores, r.Machine.CPU)
	}
	if r.Build == "" || describe(r) != describe(later) {
		return fmt.Errorf("the kept results are of %s, and this is %s: use the same binaries, or measure all cells", describe(r), describe(later))
	}
	return nil
}

// Unfinished returns the names of the cells that are missing, or have a failed trial.
func (r Results) Unfinished() (names []string) {
	for _, want := range r.cases(Options{Manual: true}) {
		if !slices.ContainsFunc(r.Cells, func(c Cell) bool { return c.name() == want.Name && len(c.Trials) > 0 && c.failures() == 0 }) {
			names = append(names, want.Name)
		}
	}
	return names
}

// FiguresFiles returns the files of a checkout that must be beside the regent binary, to measure the manual's ways to connect.
func FiguresFiles(root string) []string { return ways.ManualFiles(root) }
