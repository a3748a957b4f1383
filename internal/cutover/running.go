package cutover

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// The steps that a member takes while its state machine runs.

// pollEvery is how often a step polls the state machine that it waits for.
const pollEvery = 20 * time.Millisecond

func (j *job) check(ctx context.Context) error {
	p := j.situation.Record.Proposed
	if err := j.report(ctx, func(r *cutover.Report) { r.Doing = "checking" }); err != nil {
		return err
	}
	if p.Kind == cutover.Upgrade {
		if err := j.keep(func(n *cutover.Note) { n.Draft = p.To.ID }); err != nil {
			return err
		}
	}
	found := j.pg.Check(ctx, p, p.Primary == j.Name, j.Note().Has.ID)
	if p.Kind == cutover.Upgrade {
		if err := j.scrap(context.WithoutCancel(ctx)); err != nil {
			return err
		}
	}
	return j.report(ctx, func(r *cutover.Report) { r.Findings = &found })
}

// checkpoint only shortens the outage, so its failure is ignored.
func (j *job) checkpoint(ctx context.Context) error {
	if err := j.pg.Checkpoint(ctx); err != nil {
		j.Log.Warn("no checkpoint before the stop", "err", err)
	}
	return j.report(ctx, func(r *cutover.Report) { r.Checkpointed = true })
}

func (j *job) suspend(context.Context) error {
	j.agent.Withdraw()
	j.ended = &Return{}
	return nil
}

// resign makes the leader shut down. It first runs a checkpoint while clients are still served, so that the outage
// begins only with the stop.
func (j *job) resign(ctx context.Context) error {
	if j.situation.Machine.Serves {
		if err := j.pg.Checkpoint(ctx); err != nil {
			j.Log.Warn("no checkpoint before the stop", "err", err)
		}
		if err := j.update(ctx, func(r *cutover.Record) { r.Change.Down = time.Now() }); err != nil {
			return err
		}
	}
	if err := j.agent.Resign(); err != nil {
		return err
	}
	return j.await(ctx, func(m cutover.Machine) bool { return m.Ends })
}

func (j *job) await(ctx context.Context, until func(cutover.Machine) bool) error {
	for ctx.Err() == nil && !until(j.agent.Machine()) {
		routines.Pause(ctx, pollEvery)
	}
	return context.Cause(ctx)
}

func (j *job) settle(context.Context) error { return j.keep(func(n *cutover.Note) { n.Fresh = false }) }

// awaitStart waits for PostgreSQL's start, and fails if that fails. It returns early if the record must be written back
// to the store.
func (j *job) awaitStart(ctx context.Context) error {
	began, trouble := time.Now(), ""
	err := j.withProgress(ctx, func() pgmgr.Headway {
		if time.Since(began) < 2*again || j.situation.Memory.Failing == j.Step {
			return pgmgr.Headway{}
		}
		return pgmgr.Headway{Step: j.agent.Machine().Reason}
	}, func() error {
		return j.await(ctx, func(m cutover.Machine) bool {
			if !m.Serves {
				trouble = m.Trouble
			}
			return m.Serves || trouble != "" || j.storeHasMoved()
		})
	})
	if err == nil && trouble != "" {
		return errors.New("PostgreSQL doesn't start: " + trouble)
	}
	return err
}

// storeHasMoved reports whether the latest view has a different record than the step was decided on, or bars this
// member.
func (j *job) storeHasMoved() bool {
	v := *j.seen.Load()
	if v.Revision == j.view.Revision {
		return false
	}
	s, err := j.Member.situation(v)
	return err == nil && (s.Record.Serial != j.situation.Record.Serial || s.Barred())
}

func (j *job) giveUp(context.Context) error {
	return j.keep(func(n *cutover.Note) { n.Failure = j.Why })
}

func (j *job) announce(ctx context.Context) error {
	up := time.Now()
	if j.change.Held() {
		if err := j.pg.VerifyHold(ctx); err != nil {
			return err
		}
	}
	if j.change.Kind == cutover.Restore && !j.change.Back {
		if err := j.pg.EnsureRoles(ctx); err != nil {
			return err
		}
	}
	return j.update(ctx, func(r *cutover.Record) { r.Started(up, time.Now()) })
}

// tidy reports the retained data directories. It deletes them if the operator has finished the change, and this member
// took part in it (S51).
func (j *job) tidy(ctx context.Context) error {
	if j.situation.MayDeleteRetained() {
		if err := errors.Join(j.pg.ClearShelves(), j.pg.DropSeed()); err != nil {
			return err
		}
	}
	if j.agent != nil && !j.situation.Note.Held() { // so that --open returns only when clients can connect
		over := func(m cutover.Machine) bool {
			return !m.Serves && !m.Follows || !j.pg.HoldsClients() || j.storeHasMoved()
		}
		if err := j.await(ctx, over); err != nil {
			return err
		}
	}
	kept, err := j.pg.Shelves()
	if err != nil {
		return err
	}
	_, usable := j.pg.Shelf(j.change.From.ID)
	return j.report(ctx, func(r *cutover.Report) {
		r.Kept, r.Lacks, r.Tidied = kept, j.change.Open() && !usable, j.situation.Record.Serial
	})
}

func (j *job) analyze(ctx context.Context) error {
	var g pgmgr.Gauge
	if err := j.withProgress(ctx, g.Look, func() error { return j.pg.Analyze(ctx, &g) }); err != nil {
		return err
	}
	return j.update(ctx, func(r *cutover.Record) {
		r.Change.Analyzed = true
		r.Change.Tell(j.Name, func(r *cutover.Report) { r.Doing, r.Problem = "", "" })
	})
}

// prepareArchive also starts a backup, because the earlier ones don't fit the current data. One that fails is reported and
// repeated like any other, by `regent backup`.
func (j *job) prepareArchive(ctx context.Context) error {
	before := j.change.From.System
	if j.change.Back {
		before = j.change.To.System
	}
	state, err := j.pg.UpgradeStanza(ctx, before, cmp.Or(j.change.Up, j.change.Down))
	if err != nil {
		return err
	}
	backsUp := state != events.ArchiveManual && j.BackUp != nil && j.BackUp()
	return j.update(ctx, func(r *cutover.Record) {
		if r.Change.Archive == "" {
			r.Change.Archive, r.Change.BacksUp = state, backsUp
		}
		r.Change.Tell(j.Name, func(r *cutover.Report) { r.Prepared = true })
	})
}

func (j *job) watchCopy(ctx context.Context) error {
	err := j.withProgress(ctx, func() pgmgr.Headway {
		return pgmgr.Headway{Step: "copying", Bytes: j.pg.DataBytes(), Of: j.change.Bytes}
	}, func() error {
		return j.await(ctx, func(m cutover.Machine) bool { return !m.Copies || j.storeHasMoved() })
	})
	if err != nil {
		return err
	}
	return j.report(ctx, func(*cutover.Report) {})
}
