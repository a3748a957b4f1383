// Package apply does the work of `regent apply`: it makes all hosts match the plan.
//
// A run connects to all hosts (hosts.go), finds what differs (survey.go), shows that and asks (summary.go). It then
// changes what all members share (settings.go), and goes from host to host (steps.go). A rotation does that three times (rotate.go),
// and so does the end of a host's access (shutout.go). A patch day comes last (patch.go).
//
// Every step is chosen from what the hosts are now, so a run that was interrupted is simply repeated. The few things that
// no host can tell are in plan.Pending.
package apply

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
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

// Dialer connects to a host, beside any number of others. Its error continues a sentence that begins with the host's name.
type Dialer func(ctx context.Context, destination, user string) (Conn, error)

// run is one call of the command.
type run struct {
	Options
	app    *session.App
	dialer Dialer
	// clusters has the one that was named. In a rotation, its standby clusters follow.
	clusters []*cluster
	// rounds are those of a rotation that come after the first draft.
	rounds []int
	// rotated is set once the passwords that a former host knows have been replaced.
	rotated bool
}

// cluster is one plan, and what was found of it.
type cluster struct {
	name, dir string
	*plan.Draft
	// The next draft gets these: the round of a rotation, the settings to take over, what is pending, and the shutting out.
	round    int
	adopts   func(*plan.Cluster)
	pending  *plan.Pending
	shutsOut bool
	// hosts are all that the plan has, and staying their addresses. leaving and formerClients are those that it has had.
	hosts, leaving, formerClients []*host
	staying                       []string
	// unplaced are former hosts whose addresses are unknown.
	unplaced []string
	// asked is the member that has told the state.
	asked   *host
	record  plan.Applied
	catalog catalog.Findings
	// adopted are the settings that cluster.yml takes over. shared is set once the cluster has the draft's.
	adopted []string
	shared  bool
	// unasked are the members whose own settings are still unknown, and lockedOut the users that this run has locked out.
	unasked, lockedOut []string
	// state is zero if unknown is set, or if the cluster has yet to be created.
	state   onhost.State
	unknown error
	// roles get their passwords.
	roles []string
	// advised are the members whose need of a restart the run has named.
	advised []string
	// drift is what differs from the plan, and this run leaves alone.
	drift []string
}

// Run carries out the command.
func Run(ctx context.Context, a *session.App, o Options, d Dialer) error {
	r := &run{Options: o, app: a, dialer: d}
	defer r.disconnect()
	if err := r.prepare(ctx); err != nil {
		return err
	}
	defer func() {
		for _, c := range r.clusters {
			r.warn(plan.Protect(ctx, c.dir)...)
		}
	}()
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
		return r.conclude(ctx)
	case !hasWork:
		for _, c := range r.clusters { // the record may lack what changes no host
			if err := r.converge(ctx, c); err != nil {
				return err
			}
		}
		if err := r.settle(); err != nil {
			return err
		}
		return r.conclude(ctx)
	}
	if err := r.ask(ctx); err != nil {
		return err
	}
	if err := r.carryOut(ctx); err != nil {
		return r.stopped(ctx, err)
	}
	return r.conclude(ctx)
}

// prepare makes the drafts, and connects. Nothing is written yet.
func (r *run) prepare(ctx context.Context) error {
	round, err := r.firstRound()
	if err != nil {
		return err
	}
	r.Who += "\n" + rand.Text()
	if err := r.add(ctx, &cluster{name: r.Name, dir: r.Dir, round: round}); err != nil {
		return err
	}
	for _, other := range r.clusters[0].StandbyClusters {
		if !r.Rotate && !r.clusters[0].replacesPasswords() {
			break
		}
		if err := r.add(ctx, &cluster{name: other[0], dir: other[1]}); err != nil {
			return fmt.Errorf("the standby cluster %s: %w", other[0], err)
		}
	}
	return r.checkSkip()
}

func (r *run) add(ctx context.Context, c *cluster) (err error) {
	if c.Draft, err = r.draft(c); err != nil {
		return err
	}
	c.listHosts(r.Skip)
	r.clusters = append(r.clusters, c)
	if err = r.connect(ctx, c); err == nil {
		err = c.observe(ctx)
	}
	if err == nil && c.exists() && c.Cluster.CloneOf != nil && !c.Pending.Cloning {
		err = fmt.Errorf("%s has data already, and --clone-of copies only into a cluster without any. For a fresh copy, use new hosts, "+
			"or first uninstall the cluster from these. To keep the data, delete clone_of from cluster.yml", c.Cluster.Name)
	}
	if err == nil {
		err = r.findLeavers(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	return nil
}

func (r *run) draft(c *cluster) (*plan.Draft, error) {
	request := plan.Reread(c.name, c.dir)
	request.Rotate, request.Now, request.CAPassword = c.round, r.app.Env.Now(), r.app.Variable("REGENT_CA_PASSWORD")
	c.amend(&request)
	return plan.Prepare(request)
}

// commit writes the draft, so that the next one needs no amendment.
func (c *cluster) commit() error {
	c.round, c.adopts, c.pending = 0, nil, nil
	return c.Commit()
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
	existed := r.clusters[0].exists()
	if err := r.applyRound(ctx); err != nil {
		return err
	}
	if err := r.shareLate(ctx, existed); err != nil {
		return err
	}
	for _, round := range r.rounds {
		if err := r.nextRound(ctx, round); err != nil {
			return err
		}
	}
	if err := r.shutOut(ctx); err != nil {
		return err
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
		if err := r.verify(ctx, c); err != nil {
			return err
		}
	}
	if len(r.clusters) == 1 {
		for _, other := range r.clusters[0].StandbyClusters {
			r.app.Printf("The standby cluster %s depends on this plan. Also run `regent apply %[1]s --dir %s`.\n", other[0], other[1])
		}
	}
	return nil
}

// shareLate is for a cluster whose DCS works only now, because this run has created or repaired it.
func (r *run) shareLate(ctx context.Context, existed bool) error {
	c := r.clusters[0]
	if c.shared {
		return nil
	}
	if err := r.planAgain(c, 0); err != nil {
		return err
	}
	if err := r.surveyAgain(ctx, r.clusters[:1]); err != nil || c.state.Dynamic == nil {
		return err
	}
	if r.showCluster(c) && (existed || r.Join.Restore) {
		if err := r.ask(ctx); err != nil {
			return err
		}
	}
	return r.converge(ctx, c)
}

// verify asks the cluster once more, after it has made the extensions that have waited for a restart.
func (r *run) verify(ctx context.Context, c *cluster) error {
	waited := len(c.catalog.Waiting) > 0
	if err := c.observe(ctx); err != nil {
		return err
	}
	if err := c.compareCatalog(ctx); err != nil {
		return err
	}
	if waited && len(c.catalog.Steps) > 0 {
		if err := r.convergeCatalog(ctx, c); err != nil {
			return err
		}
		if err := c.compareCatalog(ctx); err != nil {
			return err
		}
	}
	if err := c.choosePasswords(ctx); err != nil {
		return err
	}
	r.findDrift(c)
	lines, _, behind := c.settingChanges()
	for _, text := range slices.Concat(lines, behind, c.catalog.Steps, c.passwordSteps()) {
		c.drift = append(c.drift, "this is still to be done: "+strings.TrimSpace(text))
	}
	r.warn(append(c.pendingRestart(), c.drift...)...)
	return nil
}

// settle writes the plan if it wasn't, and forgets what was pending and has been done.
func (r *run) settle() error {
	for _, c := range r.clusters {
		if err := c.commit(); err != nil {
			return err
		}
		err := plan.UpdatePending(c.dir, func(p *plan.Pending) {
			p.ApplicationPassword = p.ApplicationPassword && c.unknown != nil
			p.Recovered, p.Cloning = p.Recovered && len(r.skipped()) > 0, p.Cloning && !c.exists()
			p.LastRound = p.LastRound && (c.Round != plan.RoundDrop || len(r.skipped()) > 0 || !r.Rotate && len(c.StandbyClusters) > 0)
		})
		if err == nil && (c.Cluster.CloneOf != nil && c.exists() || len(c.lockedOut) > 0) { // a clone's bundles lose the original's keys
			request := plan.Reread(c.Cluster.Name, c.dir)
			request.Now, request.Options, request.FormerUsers = r.app.Env.Now(), func(c *plan.Cluster) { c.CloneOf = nil }, c.lockedOut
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

// syncWait is how long the primary may take to make a standby synchronous.
const syncWait = 30 * time.Second

// lacksSync reports whether commits wait for no standby, although the plan has one for that, which streams.
func (c *cluster) lacksSync() bool {
	leader, _ := c.Cluster.Host(c.state.Leader)
	sites := c.state.Dynamic.Text("synchronous_cross_site")
	return c.state.CommitsAlone && isSynchronous(c.state.Dynamic) && slices.ContainsFunc(c.members(), func(h *host) bool {
		tags := c.Cluster.SettingsOf(h.Host).Tags
		barred := slices.ContainsFunc([]string{"nosync", "nofailover", "replicatefrom", "failover_priority", "sync_priority"}, tags.Has) ||
			sites == "remote_only" && h.Site == leader.Site || sites == "local_only" && h.Site != leader.Site
		return !barred && h.Name != leader.Name && slices.Contains(c.state.Streaming, h.Name)
	})
}

// conclude says whether all is as planned. Missing knowledge is an error.
func (r *run) conclude(ctx context.Context) error {
	for _, c := range r.clusters {
		for begun := time.Now(); c.lacksSync() && time.Since(begun) < syncWait && routines.Pause(ctx, 200*time.Millisecond); {
			c.look(ctx)
		}
		for _, h := range those(c.helpers(), func(h *host) bool { return h.server.Runs }) {
			c.unknown = errors.Join(c.unknown,
				fmt.Errorf("PostgreSQL on %s runs, but cannot be asked: %s", h.Name, session.Printable(h.server.Down)))
		}
		const alone = "synchronous mode is on and a standby streams, but commits wait for no standby. `regent list` says why"
		switch {
		case c.unknown != nil:
			return fmt.Errorf("the hosts' files are as planned, but the state of the cluster %s is unknown: %w", c.Cluster.Name, c.unknown)
		case c.lacksSync() && r.Check:
			r.warn(alone + ".")
			return &session.ExitError{Code: CodeDiffers}
		case c.lacksSync():
			return errors.New(alone)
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
	case first.OnlyPasswords:
	case first.Round == plan.RoundTrust || first.Round == plan.RoundSwitch:
		r.app.Printf("Its authority is being replaced, and this is round %d of 3. To go on, add --rotate.\n", first.Round)
	case r.Rotate:
		r.app.Println("The former authority no longer works, nor do the former passwords `raft` and `rest`. The others have stayed.\n" +
			"Give the new `rest` to scripts that use the REST API, and renew your copy of the directory.")
	}
	return nil
}
