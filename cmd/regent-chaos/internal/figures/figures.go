// Package figures measures the table of docs/reference/performance.md: how long each event stops writes with Regent, with Patroni
// and with PostgreSQL alone, in one run.
package figures

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// Both agents get the shortest timings that Patroni accepts.
const ttl, loopWait, retryTimeout = 20 * time.Second, time.Second, 3 * time.Second

// The subjects of the comparison, and the databases.
const (
	regent, patroni, bare = "Regent", "Patroni", "bare PostgreSQL"
	empty, busy           = "empty", "busy"
)

// event is something that stops writes.
type event struct {
	name, title string
	steps       string // see live.Compose
	// goal is the longest median outage that Regent aims for, by database.
	goal map[string]time.Duration
	// onBare does the same to servers without an agent. It is nil for the long events, which are those that an agent has to detect.
	onBare func(*sandbox.Bare, context.Context) error
}

func events() []event {
	const (
		ms     = time.Millisecond
		writes = "; wait for writes are acknowledged within 2ttl+20s"
		// The cable goes first, so that no connection is closed or refused.
		hostDies = "cut primary from everything; kill node of primary" + writes + "; wait 500ms; heal primary; start agent of primary"
	)
	return []event{
		{"switchover", "Switchover", "switchover from primary to replica" + writes,
			map[string]time.Duration{empty: 300 * ms, busy: 600 * ms}, bareSwitchover},
		{"stop", "The primary's agent is stopped", "stop agent of primary" + writes + "; start agent of primary",
			map[string]time.Duration{empty: 500 * ms, busy: 600 * ms}, (*sandbox.Bare).StopAndPromote},
		{crash, "The postmaster is killed", "crash postgres of primary" + writes,
			map[string]time.Duration{empty: time.Second}, (*sandbox.Bare).Crash},
		{"agent", "The primary's agent is killed, and stays away for 30 s",
			"allow lost rows; kill agent of primary; wait 30s; start agent of primary", nil, nil},
		{"host", "The primary's host dies silently", "allow lost rows; " + hostDies,
			map[string]time.Duration{empty: ttl + time.Second}, nil},
		// This one comes last, because its setting stays.
		{"host-sync", "The primary's host dies silently, in synchronous mode", "settings synchronous_mode=true; " + hostDies,
			map[string]time.Duration{empty: retryTimeout + 800*ms}, nil},
	}
}

// crash names the event after which the same server is the primary.
const crash = "crash"

func (e event) long() bool { return e.onBare == nil }

// Results are the raw results of a run.
type Results struct {
	Machine chaos.Machine `json:"machine"`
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
}

// Trial is one measurement.
type Trial struct {
	// Outage is zero if the trial failed before it had figures.
	Outage time.Duration `json:"outage_ns"`
	Lost   int           `json:"lost_rows,omitempty"`
	Two    time.Duration `json:"two_primaries_ns,omitempty"`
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
	// Only chooses the cells whose "subject/database/event" contains it.
	Only string
	// Hurry is the time from which each cell gets only one trial.
	Hurry time.Time
}

// Measure returns a cell for everything that it was to measure. A trial that fails is noted in its cell, and the run goes on.
func Measure(ctx context.Context, o Options) ([]Cell, error) {
	if err := judge.SelfTest(); err != nil {
		return nil, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	o.TTL, o.LoopWait, o.RetryTimeout = ttl, loopWait, retryTimeout
	var cells []Cell
	var errs []error
	for _, part := range []struct {
		database string
		long     bool
		subjects []string
	}{
		{empty, false, []string{regent, patroni, bare}}, {busy, false, []string{regent, patroni, bare}}, {empty, true, []string{regent, patroni}},
	} {
		for _, subject := range part.subjects {
			chosen := slices.DeleteFunc(events(), func(e event) bool {
				return e.long() != part.long || !strings.Contains(subject+"/"+part.database+"/"+e.name, o.Only)
			})
			s := series{Options: o, subject: subject, database: part.database, long: part.long}
			for _, e := range chosen {
				cells = append(cells, s.cell(ctx, e))
			}
			errs = append(errs, s.close())
		}
	}
	return cells, errors.Join(errs...)
}

// servers are a cluster under the writer and the watcher.
type servers interface {
	DSN() string
	// play makes the event happen, and returns when the cluster has recovered.
	play(context.Context, event) (Trial, error)
	close() error
}

// series makes trials on one cluster. It replaces the cluster after a trial that failed.
type series struct {
	Options
	subject, database string
	long              bool
	servers           servers
}

const (
	// trialWithin limits a trial, with the creation of its cluster.
	trialWithin = 150 * time.Second
	// mostFailures is after how many failed trials a cell is given up.
	mostFailures = 2
)

func (s *series) cell(ctx context.Context, e event) Cell {
	c := Cell{Event: e.name, Database: s.database, Subject: s.subject}
	trials := s.Short
	if s.long {
		trials = s.Long
	}
	for i := range trials {
		if ctx.Err() != nil || c.failures() == mostFailures || i > 0 && time.Now().After(s.Hurry) {
			break
		}
		began := time.Now()
		// Each trial meets the agents at another point of their cycle.
		t, err := s.trial(ctx, e, loopWait*time.Duration(i)/time.Duration(trials))
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			t.Failure = errors.Join(err, s.close()).Error()
		}
		t.Load = chaos.LoadAverage()
		c.Trials = append(c.Trials, t)
		chaos.Printf(s.Out, "%s %-32s trial %d of %d: outage %s, %d rows lost, two primaries %s; took %.0f s, load %.1f %s\n",
			time.Now().Format(time.TimeOnly), c.name(), i+1, trials, chaos.Seconds(t.Outage), t.Lost, chaos.Seconds(t.Two),
			time.Since(began).Seconds(), t.Load, t.Failure)
	}
	return c
}

func (s *series) trial(ctx context.Context, e event, delay time.Duration) (Trial, error) {
	limited, cancel := context.WithTimeout(ctx, trialWithin)
	defer cancel()
	if s.servers == nil {
		if err := s.open(ctx, limited); err != nil {
			return Trial{}, fmt.Errorf("create the cluster: %w", err)
		}
	}
	stop, err := s.prime(limited)
	defer stop()
	if err == nil {
		err = sandbox.Pause(limited, delay)
	}
	if err != nil {
		return Trial{}, fmt.Errorf("prepare the trial: %w", err)
	}
	return s.servers.play(limited, e)
}

// open creates the cluster within limited. Its servers may live as long as ctx.
func (s *series) open(ctx, limited context.Context) (err error) {
	if s.subject == bare {
		s.servers, err = newBare(ctx, s.Options.Options)
	} else {
		s.servers, err = newAgents(limited, s.Options.Options, s.subject, s.long)
	}
	if err == nil && s.database == busy {
		err = s.fill(limited)
	}
	return err
}

func (s *series) close() (err error) {
	if s.servers != nil {
		err = s.servers.close()
	}
	s.servers = nil
	return err
}
