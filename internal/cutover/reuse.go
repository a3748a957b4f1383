package cutover

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// These steps let a standby build its new data from its own relation files, after an upgrade with --link.

func (j *job) mirror(ctx context.Context) error {
	generation := j.change.To.ID
	if j.forProposal() {
		generation = j.situation.Record.Proposal()
	}
	if err := j.keep(func(n *cutover.Note) { n.Mirror = generation }); err != nil {
		return err
	}
	var g pgmgr.Gauge
	if err := j.withProgress(ctx, g.Look, func() error { return j.pg.MirrorRelations(ctx, generation, &g) }); err != nil {
		return err
	}
	j.memory.Mirrored = !j.forProposal()
	return j.report(ctx, func(r *cutover.Report) { r.Mirrored = true })
}

func (j *job) dropMirror(context.Context) error {
	if err := j.pg.DropMirror(j.Note().Mirror); err != nil {
		return err
	}
	return j.keep(func(n *cutover.Note) { n.Mirror = "" })
}

func (j *job) reuse(ctx context.Context) error {
	c := j.change
	o := upgrade.ReuseOptions{From: c.From.ID, To: c.To.ID, KeepOld: c.Fallback == j.Name}
	primary, _ := dcs.Decode(j.view).Member(c.Primary)
	var known bool
	if o.Source, known = primary.Upstream(); !known {
		return fmt.Errorf("the agent of %s doesn't run", c.Primary)
	}
	var err error
	if o.KeepOld {
		err = j.keep(func(n *cutover.Note) { n.Mirror = o.To }) // ReuseFiles creates a mirror if there is none
	} else {
		err = j.report(ctx, func(r *cutover.Report) { r.Lacks = true }) // first, so that no revert picks this member (S51)
	}
	if err != nil {
		return err
	}
	var g pgmgr.Gauge
	if err := j.withProgress(ctx, g.Look, func() error { return j.pg.ReuseFiles(ctx, o, &g) }); err != nil {
		return err
	}
	if err := j.report(ctx, func(r *cutover.Report) { r.Reused = true }); err != nil {
		return err
	}
	return j.keep(func(n *cutover.Note) { n.Reusing = false })
}

func (j *job) abandonReuse(ctx context.Context) error {
	j.Log.Warn("this standby doesn't reuse its files", "reason", j.Why)
	if err := j.pg.AbandonReuse(ctx,
		upgrade.ReuseOptions{From: j.change.From.ID, To: j.Note().Has.ID, KeepOld: j.change.Fallback == j.Name}); err != nil {
		return err
	}
	if err := j.report(ctx, func(r *cutover.Report) { r.NotReused = j.Why }); err != nil {
		return err
	}
	return j.keep(func(n *cutover.Note) { n.Reusing = false })
}
