// Package apply does the work of `regent apply`: it makes all hosts match the plan.
//
// A run connects to all hosts (hosts.go), finds what differs (survey.go), shows that and asks (summary.go), and then goes
// from host to host (steps.go). A rotation does that three times (rotate.go), and a patch day follows it (patch.go).
//
// Every step is chosen from what the hosts are now, so a run that was interrupted is simply repeated. The few things that
// no host can tell are in plan.Pending.
package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/ctl/setup/install"
	"github.com/pgregent/regent/internal/ctl/setup/onhost"
	"github.com/pgregent/regent/internal/ctl/setup/plan"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// CodeDiffers is the exit code of a check that has found a difference.
const CodeDiffers = 3

// Options are those of the command.
type Options struct {
	Name, Dir                   string
	Check, Yes, Restart, Rotate bool
	Patch                       string
	// Skip has names of hosts, and perhaps spec.Clients for the clients outside the plan.
	Skip []string
	// Join has the options for the hosts. Directories are only for new members.
	Join install.Options
	// Who names this run to one that has to wait for it.
	Who string
}

// Conn is a connection to a host.
type Conn interface {
	Call(ctx context.Context, request, reply any, out, errs io.Writer) error
	Close()
}

// Dialer connects to hosts.
type Dialer struct {
	// Dial's error continues a sentence that begins with the host's name.
	Dial func(ctx context.Context, destination, user string) (Conn, error)
	// Prompts is set if a login may ask the user, so that only one can be under way.
	Prompts bool
}

// run is one call of the command.
type run struct {
	Options
	app    *session.App
	dialer Dialer
	// clusters has the one that was named. In a rotation, its standby clusters follow.
	clusters []*cluster
	// rounds are those of a rotation that come after the first draft.
	rounds []int
}

// cluster is one plan, and what was found of it.
type cluster struct {
	dir string
	*plan.Draft
	// hosts are all that the plan has, and leaving those that it has had.
	hosts, leaving []*host
	// state is zero if unknown is set, or if the cluster has yet to be created.
	state   onhost.State
	unknown error
	// roles get their passwords.
	roles []string
	// drift is what differs from the plan, and this run leaves alone.
	drift []string
}

// Run carries out the command.
func Run(ctx context.Context, a *session.App, o Options, d Dialer) error {
	r := &run{Options: o, app: a, dialer: d}
	defer r.disconnect()
	if err := r.plan(); err != nil {
		return err
	}
	if err := r.connect(ctx); err != nil {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	faults := r.survey(ctx, r.clusters)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	hasWork := r.summarize()
	switch {
	case faults != nil:
		return fmt.Errorf("%w\nNothing was changed", faults)
	case r.Check && hasWork:
		a.Println("Without --check, the command would apply this.")
		return &session.ExitError{Code: CodeDiffers}
	case r.Check:
		return r.conclude()
	case !hasWork:
		if err := r.settle(); err != nil {
			return err
		}
		return r.conclude()
	}
	if err := r.ask(ctx); err != nil {
		return err
	}
	if err := r.carryOut(ctx); err != nil {
		return r.stopped(ctx, err)
	}
	return r.conclude()
}

// plan makes the drafts. Nothing is written yet.
func (r *run) plan() error {
	round, err := r.firstRound()
	if err != nil {
		return err
	}
	first, err := r.newCluster(r.Name, r.Dir, round)
	if err != nil {
		return err
	}
	r.clusters = []*cluster{first}
	for _, other := range first.StandbyClusters {
		if !r.Rotate {
			break
		}
		c, err := r.newCluster(other[0], other[1], 0)
		if err != nil {
			return fmt.Errorf("plan the standby cluster %s: %w", other[0], err)
		}
		r.clusters = append(r.clusters, c)
	}
	return r.checkSkip()
}

func (r *run) newCluster(name, dir string, round int) (*cluster, error) {
	d, err := r.draft(name, dir, round)
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir, Draft: d}
	c.listHosts(r.Skip)
	return c, nil
}

func (r *run) draft(name, dir string, round int) (*plan.Draft, error) {
	request := plan.Reread(name, dir)
	request.Rotate, request.Now, request.CAPassword = round, r.app.Env.Now(), r.app.Variable("REGENT_CA_PASSWORD")
	return plan.Prepare(request)
}

func (r *run) ask(ctx context.Context) error {
	if r.Yes {
		return nil
	}
	yes, err := r.app.Confirm(ctx, "Apply this?")
	switch {
	case errors.Is(err, session.ErrAborted) && ctx.Err() == nil:
		r.app.Println("")
		return errors.New("there was no answer, so nothing was changed. In a script, add --yes")
	case err == nil && !yes:
		return session.Failure("Nothing was changed")
	}
	r.app.Println("")
	return err
}

func (r *run) carryOut(ctx context.Context) error {
	if err := r.applyRound(ctx); err != nil {
		return err
	}
	for _, round := range r.rounds {
		if err := r.nextRound(ctx, round); err != nil {
			return err
		}
	}
	if err := r.settle(); err != nil {
		return err
	}
	for _, c := range r.clusters {
		if err := r.restart(ctx, c); err != nil {
			return err
		}
	}
	if r.Patch != "" {
		if err := r.patch(ctx, r.clusters[0]); err != nil {
			return err
		}
	}
	for _, c := range r.clusters {
		c.look(ctx)
		c.findDrift(ctx)
		r.warn(append(c.pendingRestart(), c.drift...)...)
	}
	if !r.Rotate {
		for _, other := range r.clusters[0].StandbyClusters {
			r.app.Printf("The standby cluster %s depends on this plan. Also run `regent apply %[1]s --dir %s`.\n", other[0], other[1])
		}
	}
	return nil
}

// settle writes the plan if it wasn't, and forgets what was pending and has been done.
func (r *run) settle() error {
	for _, c := range r.clusters {
		if err := c.Commit(); err != nil {
			return err
		}
		err := plan.UpdatePending(c.dir, func(p *plan.Pending) {
			p.ApplicationPassword = p.ApplicationPassword && c.unknown != nil
			p.TakeoverAfter = p.TakeoverAfter && !c.exists()
			p.LastRound = p.LastRound && (c.Round != plan.RoundDrop || len(r.skipped()) > 0 || !r.Rotate && len(c.StandbyClusters) > 0)
		})
		if err == nil && c.Cluster.CloneOf != nil && c.exists() { // the bundles then lose the original's keys
			request := plan.Reread(c.Cluster.Name, c.dir)
			request.Now, request.Options = r.app.Env.Now(), func(c *spec.Cluster) { c.CloneOf = nil }
			_, err = plan.Apply(request)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) stopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		r.app.Errorf("\nTo go on, run the same command again.\n")
		return ctx.Err()
	}
	if errors.As(err, new(halt)) {
		return err
	}
	return fmt.Errorf("%w\nStopped here. When the cause is gone, run the same command again", err)
}

// halt is a stop whose text says how to go on.
type halt struct{ error }

// conclude says whether all is as planned. Missing knowledge is an error.
func (r *run) conclude() error {
	for _, c := range r.clusters {
		if c.unknown != nil {
			return fmt.Errorf("the hosts' files are as planned, but the state of the cluster %s is unknown: %w", c.Cluster.Name, c.unknown)
		}
	}
	first, except := r.clusters[0], ""
	if skipped := r.skipped(); len(skipped) > 0 {
		except = ", but " + join(skipped) + " was skipped"
	}
	drifts := slices.ContainsFunc(r.clusters, func(c *cluster) bool { return len(c.drift)+len(c.state.PendingRestart) > 0 })
	switch {
	case drifts && r.Check:
		return &session.ExitError{Code: CodeDiffers}
	case drifts:
		r.app.Printf("Apart from these warnings, the cluster %s is as planned%s.\n", r.Name, except)
	default:
		r.app.Printf("The cluster %s is as planned%s.\n", r.Name, except)
	}
	switch {
	case first.Round == plan.RoundTrust || first.Round == plan.RoundSwitch:
		r.app.Printf("Its authority is being replaced, and this is round %d of 3. To go on, add --rotate.\n", first.Round)
	case r.Rotate:
		r.app.Println("The former authority no longer works, nor do the former passwords `raft` and `rest`. The others have stayed.\n" +
			"Give the new `rest` to scripts that use the REST API, and renew your copy of the directory.")
	}
	return nil
}
