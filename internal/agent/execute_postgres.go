package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/restore"
)

// forever means "until it is cancelled". The state machine decides how long a start or a stop may take.
const forever = 365 * 24 * time.Hour

func grantOf(f fsm.Fence) keeper.Grant {
	return keeper.Grant{Revision: f.Revision, Deadline: f.Deadline, Budget: f.Budget, Config: f.Config}
}

// operate carries out one PostgreSQL operation. It reports the outcome together with a fresh observation of the server.
func (a *Agent) operate(ctx context.Context, o fsm.Ordered) {
	var r events.Result
	before := a.Snapshot().Postgres.State.Data.GivenUp
	switch o.Action.(type) {
	case fsm.Follow, fsm.StartStandby, fsm.RestartStandby:
		a.applyArchiveRule()
	case fsm.Stop:
		// The guard must see the overdue call, or the start would ask again. No other stop may wait for the run directory.
		if s := a.Snapshot(); s.Phase == fsm.Restarting && s.Bypass.Restarted {
			a.applyArchiveRule()
		}
	}
	err := a.protectBacklog(ctx, o.Action)
	if err == nil {
		err = a.perform(pgmgr.RecordChoices(ctx, &r), o, &r)
	}
	if phase := a.Snapshot().Phase; err != nil && ctx.Err() == nil && (phase == fsm.Promoting || phase == fsm.Restarting) {
		a.log.Warn("an operation on PostgreSQL has failed", "operation", o.Action.Kind(), "err", err) // other phases give it as their reason
	}
	r.Backlog, r.Stalled, r.Gone = errors.Is(err, pgmgr.ErrBacklog), errors.Is(err, pgmgr.ErrNoWAL), errors.Is(err, pgmgr.ErrWALGone)
	switch o.Action.(type) {
	case fsm.Rewind, fsm.StartStandby:
		r.Obstacle = err != nil && !errors.Is(err, pgmgr.ErrUnusable)
	}
	if ctx.Err() == nil || err == nil {
		probeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		if p, obsErr := a.opt.Postgres.Observe(probeCtx); obsErr == nil {
			if p.Running { // it may have been started by hand meanwhile, and the next operation needs the keeper to know it
				a.adoptForeign(probeCtx)
			}
			r.Postgres = &p
			if g := p.Data.GivenUp; g != nil && (before == nil || *g != *before) {
				r.GivenUp = g
			}
		}
	}
	a.finished(o, pgmgr.ClassOf(err), err, r)
}

func (a *Agent) perform(ctx context.Context, o fsm.Ordered, r *events.Result) error {
	pg := a.opt.Postgres
	switch act := o.Action.(type) {
	case fsm.Bootstrap:
		return pg.Bootstrap(ctx, restore.New(pg).PlanBootstrap)
	case fsm.PostBootstrap:
		return pg.PostBootstrap(ctx)
	case fsm.Clone:
		if a.opt.AdmitCopy != nil {
			if err := a.opt.AdmitCopy(a.Snapshot().Store.View); err != nil {
				a.end(fmt.Errorf("%w: %w", ErrExit, err))
				return fmt.Errorf("copy a member: %w: %w", pgmgr.ErrRefused, err)
			}
		}
		if act.From.Remote && act.Replace {
			return pg.Clone(ctx, act.From, pgmgr.CloneOptions{Replace: true})
		}
		if act.From.Remote {
			return pg.Seed(ctx, act.From, act.Cluster)
		}
		if act.From.Name == "" {
			return pg.Restore(ctx, act.Cluster)
		}
		return pg.Clone(ctx, act.From, pgmgr.CloneOptions{Replace: act.Replace, Cause: act.Cause, Primary: a.primary(), Direct: act.Direct})
	case fsm.StartStandby:
		s := a.Snapshot()
		return pg.StartFollowing(ctx, pgmgr.StartOptions{
			Standby: true, Upstream: act.Upstream, Timeout: forever, Diverged: s.Relay.Diverged && act.Upstream == nil,
			Timeline: s.LastTimeline(), Position: max(s.Store.View.Status.Optime, s.Memory.Position),
		})
	case fsm.StartPrimary:
		return a.startPrimary(ctx, act, r)
	case fsm.Stop:
		return a.stop(ctx, o.ID, act, r)
	case fsm.Promote:
		return a.promote(ctx, act, r)
	case fsm.SetSyncNames:
		at, err := pg.SetSyncNames(ctx, act.Sync)
		r.Position = at
		return err
	case fsm.Follow:
		return a.follow(ctx, act, r)
	case fsm.RestartStandby:
		return pg.RestartStandby(ctx, act.Upstream)
	case fsm.Judge:
		return a.compare(ctx, act, r)
	case fsm.Rewind:
		if act.Acknowledged {
			return pg.RewindAcknowledged(ctx, act.Upstream)
		}
		return pg.Rewind(ctx, act.Upstream)
	default:
		return fmt.Errorf("operate on PostgreSQL: %w: no executor for %s", pgmgr.ErrBroken, o.Action.Kind())
	}
}

// compare checks for divergence, and for whatever would prevent the new copy that its result calls for.
func (a *Agent) compare(ctx context.Context, act fsm.Judge, r *events.Result) error {
	d, err := a.opt.Postgres.Judge(ctx, act.Upstream)
	if err == nil || d.Why != "" { // a divergence may be certain although its remedy is not
		r.Divergence = &d
	}
	if cause, would := a.Snapshot().WouldReplace(d); would && err == nil {
		if obstacle := a.opt.Postgres.CheckClone(ctx, act.Upstream, pgmgr.CloneOptions{Replace: true, Cause: cause}); obstacle != nil {
			d.NoCopy = obstacle.Error()
		}
	}
	return err
}

// promote takes its grant last, because the steps before may outlast a lease.
func (a *Agent) promote(ctx context.Context, act fsm.Promote, r *events.Result) error {
	pg := a.opt.Postgres
	if err := stillGranted(act.Fence); err != nil {
		return err
	}
	own := a.Snapshot().Postgres.State.Timeline
	a.applyArchiveRule()
	if err := pg.AwaitArchiveGuard(ctx); err != nil {
		return err
	}
	if act.Sync != nil { // first, so that pre_promote doesn't run twice
		err := pg.HoldBefore(ctx, *act.Sync)
		if err == nil && act.Verify {
			err = pg.VerifyNames(ctx)
		}
		switch {
		case err == nil:
		case act.Verify:
			r.Obstacle = true
			return fmt.Errorf("promote: %w: %v", pgmgr.ErrRefused, err) // whatever its class, nothing was signaled
		case act.Sync.Hold:
			return err
		default: // the sync key names no standby, and so is true whatever commits wait for
			a.log.Warn("cannot set synchronous_standby_names before the promotion; it is set afterwards", "err", err)
		}
	}
	if err := pg.MayPromote(ctx, prePromoteTimeout(a.Snapshot())); err != nil {
		return err
	}
	if err := errors.Join(pg.ReserveTimelines(act.Taken), pg.ReserveUpTo(own, act.Above)); err != nil {
		a.log.Warn("the new timeline's number may already be in use by another member", "err", err)
	}
	tl, err := pg.Promote(ctx, grantOf(a.Snapshot().Freshest(act.Fence)), nil)
	r.Timeline = tl
	return err
}

// prePromoteTimeout is short at first, so that a script that hangs lets another member take over. After a failed promotion it is
// long, or a script that is only slow would prevent every failover.
func prePromoteTimeout(s *fsm.State) time.Duration {
	if s.Unfit.Count == 0 {
		return s.Settings.TTL
	}
	return max(s.Settings.TTL, s.Settings.PrimaryStartTimeout)
}

// historyTimeout is the timeout for reading a new upstream's timeline history. An upstream that doesn't answer is
// followed anyway, because it may only be busy.
const historyTimeout = 500 * time.Millisecond

// follow points the standby to another upstream by a reload, or reports that this needs a restart. It refuses if the standby's
// timeline is not the one that the state machine assumed.
func (a *Agent) follow(ctx context.Context, act fsm.Follow, r *events.Result) error {
	pg := a.opt.Postgres
	if act.Upstream != nil && act.Timeline != 0 {
		probeCtx, cancel := a.allowing(ctx, historyTimeout, loginTrips, act.Upstream.Name)
		defer cancel()
		if why, err := pg.Namesake(probeCtx, act.Timeline, *act.Upstream); err == nil && why != "" {
			r.Divergence = &events.Divergence{Why: why, LocalTimeline: act.Timeline}
			return fmt.Errorf("follow %s: %w: %s", act.Upstream.Name, pgmgr.ErrRefused, why)
		}
		if st, err := pg.Observe(ctx); err == nil && st.Ready && st.Timeline != act.Timeline {
			return fmt.Errorf("follow %s: %w: the server is on timeline %d, but its history was checked for timeline %d", act.Upstream.Name,
				pgmgr.ErrRefused, st.Timeline, act.Timeline)
		}
	}
	err := pg.Repoint(ctx, act.Upstream, act.Certain)
	r.Upstream, r.NeedsRestart = act.Upstream, errors.Is(err, pgmgr.ErrNeedsRestart)
	return err
}

func stillGranted(f fsm.Fence) error {
	if now := mono.Now(); now >= f.Deadline.Add(-f.Budget) {
		return fmt.Errorf("grant of revision %d: %w: it has expired", f.Revision, pgmgr.ErrRefused)
	}
	return nil
}

// primary returns the address of the leader's PostgreSQL according to the current view, or nil if it is unknown.
func (a *Agent) primary() *events.Upstream {
	v := a.Snapshot().Store.View
	m, _ := v.Member(v.Leader.Name)
	at, ok := m.Upstream()
	if !ok {
		return nil
	}
	at.Recovering = m.Role == events.RoleStandbyLeader
	return &at
}

// startPrimary starts the server as a primary, but only on the data directory that the sync key records for this
// member.
func (a *Agent) startPrimary(ctx context.Context, act fsm.StartPrimary, r *events.Result) (err error) {
	pg := a.opt.Postgres
	if err := stillGranted(act.Fence); err != nil {
		return err
	}
	if err := pg.MustHaveIdentity(act.Data); err != nil {
		return err
	}
	if r.Position, err = pg.MustReach(ctx, act.Reach); err != nil {
		return err
	}
	return pg.Start(ctx, pgmgr.StartOptions{Grant: new(grantOf(a.Snapshot().Freshest(act.Fence))), Timeout: forever})
}
