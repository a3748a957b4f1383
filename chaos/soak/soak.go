// Package soak does one random fault after the other to one cluster, for a long time, and checks that the agents' use of
// memory, descriptors and disk stays within a budget. The faults are scripts of package live.
package soak

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options say how long to go on. The first limit that is reached ends the soak; at least one must be set.
type Options struct {
	// Options name the binaries, the directory and the timings. Out receives a line for each fault, and the summary.
	live.Options
	Store sandbox.StoreKind
	// Sync turns synchronous mode on. No acknowledged row may be lost then.
	Sync bool
	// Strikes is how many faults, and For how long; zero means no limit.
	Strikes int
	For     time.Duration
	// Seed decides the faults, their order, their lengths and the role that each hits. How the cluster reacts is not repeatable.
	Seed uint64
	// Only chooses the kinds of faults whose names contain one of these; none means all.
	Only []string
}

// ErrInterrupted is wrapped by the error of a soak whose context ended before its limits did.
var ErrInterrupted = errors.New("interrupted")

// Run does faults until a limit or the first violation. Then it stops the agents and replays their journals. The result is
// valid whatever the error is.
func Run(ctx context.Context, o Options) (result Result, err error) {
	result = Result{Seed: o.Seed, Began: time.Now(), Store: o.Store, Sync: o.Sync, TTL: o.TTL}
	if err := judge.SelfTest(); err != nil {
		return result, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	if len(o.kinds()) == 0 {
		return result, fmt.Errorf("no kind of fault is named like %q", o.Only)
	}
	o.OneWriter, o.Once, o.KeepSettings = true, true, true
	session := live.NewSession(o.Options)
	defer func() { err = errors.Join(err, session.Close(errors.Is(err, chaos.ErrViolation))) }()
	chaos.Printf(o.Out, "seed %d, ttl %s, directory %s\n", o.Seed, o.TTL, o.Dir)
	err = o.strikes(ctx, session, &result)
	result.Took = time.Since(result.Began)
	if err == nil && session.Cluster() != nil {
		if result.Replays, err = arena.ReplayJournals(ctx, session.Cluster()); err != nil {
			err = fmt.Errorf("%w: %w", chaos.ErrViolation, err)
		}
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w after %d faults: %w", ErrInterrupted, result.Strikes, context.Cause(ctx))
	}
	if err == nil {
		err = result.overBudget()
	}
	if err != nil {
		result.Trouble = err.Error()
	}
	result.Text(o.Out)
	return result, err
}

// maxUncounted is how many faults may go uncounted because the host was too busy to watch them.
const maxUncounted = 20

func (o Options) strikes(ctx context.Context, session *live.Session, result *Result) error {
	var grown growth
	defer func() { result.Usage, result.unmeasured = grown.usages(), grown.trouble }()
	next := o.schedule()
	f := next()
	for (o.Strikes == 0 || result.Strikes < o.Strikes) && (o.For == 0 || time.Since(result.Began) < o.For) {
		script, err := live.Compose(f.kind, f.steps)
		if err != nil {
			return err
		}
		r := session.Play(ctx, script, o.Store, sandbox.Regent)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		chaos.Printf(o.Out, "%4d  %s  %s\n", result.Strikes+1, clock(time.Since(result.Began)), describe(f, r))
		why := strings.Join(r.Why, "\n")
		switch {
		case r.Outcome == live.Kept:
			result.add(r)
			f = next()
		case r.Unwatched:
			chaos.Printf(o.Out, "      doesn't count: %s\n", why)
			if result.Uncounted++; result.Uncounted > maxUncounted {
				return fmt.Errorf("this host is too busy to watch the cluster: %s", why)
			}
		default:
			return fmt.Errorf("%w by `%s`:\n%s\nThe cluster's directory is kept in %s", chaos.ErrViolation, f.steps, why, o.Dir)
		}
		grown.sample(ctx, session.Cluster())
	}
	return nil
}

func describe(f fault, r live.Result) string {
	text := fmt.Sprintf("%-58s outage %7s  lost %d  all stream after %s", f.kind+" ("+f.target+")", chaos.Seconds(r.Outage), r.Lost,
		chaos.Seconds(r.Streaming))
	if r.Window > 0 {
		text += fmt.Sprintf("  still primary for %s after the thaw", r.Window.Round(100*time.Microsecond))
	}
	if r.Failovers > 0 {
		text += "  failover"
	}
	return text
}

func clock(d time.Duration) string {
	d = d.Round(time.Second)
	return fmt.Sprintf("%02d:%02d", int(d.Minutes()), int(d.Seconds())%60)
}
