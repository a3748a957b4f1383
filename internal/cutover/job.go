package cutover

import (
	"context"
	"errors"
	"sync"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/scrub"
)

// job is one attempt at a step.
type job struct {
	*Member
	cutover.Decision
	view      dcs.View
	situation cutover.Situation
	change    *cutover.Change
	pg        Server
}

// untilOvertaken runs the step, and cancels it if the record shows a newer decision.
func (j *job) untilOvertaken(ctx context.Context) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-j.news:
			}
			v, was := *j.seen.Load(), j.situation.Record
			r, err := Read(v)
			proposalCounts := j.forProposal() || j.Step == cutover.WatchCopy || j.Step == cutover.Analyze
			// An older record, from a restored store, is not a new decision. It must not cancel hours of work.
			if err == nil && (r.Serial > was.Serial || v.Revision > j.view.Revision && proposalCounts && r.Proposal() != was.Proposal()) {
				cancel(ErrOvertaken)
			}
		}
	})
	err := j.do(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// forProposal reports whether the step belongs to the proposed change, and not to the running one.
func (j *job) forProposal() bool {
	return j.Step == cutover.Check || j.Step == cutover.Checkpoint || j.Step == cutover.MirrorFiles && !j.situation.Note.Suspended
}

func (j *job) do(ctx context.Context) (err error) {
	type steps map[cutover.Step]func(context.Context) error
	// These must work whatever is wrong with PostgreSQL's settings or the keeper.
	if do := (steps{
		cutover.Remember: j.remember, cutover.Remind: j.remind, cutover.Forget: j.forget, cutover.Settle: j.settle, cutover.Suspend: j.suspend,
		cutover.AwaitStart: j.awaitStart, cutover.GiveUp: j.giveUp, cutover.Leave: j.leave, cutover.Proceed: j.proceed, cutover.Adopt: j.adopt,
		cutover.GoBack: j.goBack, cutover.Resume: j.resume, cutover.Recognize: j.recognize,
	})[j.Step]; do != nil {
		return do(ctx)
	}
	if err := j.connect(ctx); err != nil {
		return err
	}
	return steps{
		cutover.ScrapDraft: j.scrap, cutover.Check: j.check, cutover.Resign: j.resign, cutover.Announce: j.announce, cutover.Tidy: j.tidy,
		cutover.Analyze: j.analyze, cutover.WatchCopy: j.watchCopy, cutover.Measure: j.measure, cutover.Stop: j.stop, cutover.Build: j.build,
		cutover.Checkpoint: j.checkpoint, cutover.Exchange: j.exchange, cutover.Lead: j.lead, cutover.PrepareArchive: j.prepareArchive,
		cutover.MirrorFiles: j.mirror, cutover.DropMirror: j.dropMirror, cutover.Reuse: j.reuse, cutover.AbandonReuse: j.abandonReuse,
	}[j.Step](ctx)
}

// connect finds the server for the data that is there now.
func (j *job) connect(ctx context.Context) (err error) {
	j.pg, err = j.Host.Server(ctx, j.config(j.view), j.Note())
	return err
}

// storeError is a failure of the store, which says nothing about this member or its data.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

func ofStore(err error) error {
	if err == nil {
		return nil
	}
	return storeError{err}
}

// commit edits the record. It fails if the record has changed since the step was decided.
func (j *job) commit(ctx context.Context, edit func(*cutover.Record, dcs.View, *dcs.Txn) error) error {
	return ofStore(Update(ctx, j.Store, j.situation.Record.Serial, edit))
}

func (j *job) update(ctx context.Context, edit func(*cutover.Record)) error {
	return j.commit(ctx, func(r *cutover.Record, _ dcs.View, _ *dcs.Txn) error {
		edit(r)
		return nil
	})
}

var errLeader = errors.New("a member holds the leader key")

// updateWithoutLeader edits the record on condition that no member holds the leader key. edit may return up to two more
// writes.
func (j *job) updateWithoutLeader(ctx context.Context, edit func(*cutover.Record) []dcs.Write) error {
	return j.commit(ctx, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		if dcs.Decode(v).Leader.Locked() {
			return errLeader
		}
		t.Guards, t.Writes = append(t.Guards, asRead(v, dcs.KeyLeader)), edit(r)
		return nil
	})
}

// report edits this member's report. If the step belongs to the proposed change, it edits the report there.
func (j *job) report(ctx context.Context, edit func(*cutover.Report)) error {
	return j.update(ctx, func(r *cutover.Record) {
		c := &r.Change
		if j.forProposal() {
			c = r.Proposed
			if r.Proposal() != j.situation.Record.Proposal() {
				return
			}
		}
		c.Tell(j.Name, func(r *cutover.Report) {
			r.Doing, r.Problem, r.Failures, r.Format = "", "", 0, cutover.PreparedFormat
			edit(r)
			*r = scrub.Messages(j.Secrets, *r)
		})
	})
}

func (j *job) remember(context.Context) error {
	j.memory = cutover.Memory{Down: j.memory.Down, Mirrored: j.memory.Mirrored && j.change.Phase == cutover.Starting}
	err := j.keep(func(n *cutover.Note) {
		if n.Record.Serial != j.situation.Record.Serial {
			n.Made, n.Failure = nil, ""
		}
		n.Record, n.Config = j.situation.Record, ""
		n.Record.Proposed = nil
		if j.change.Halts() {
			n.Config = string(j.config(j.view))
		}
	})
	if now := j.Note(); j.agent != nil && (j.change.Phase == cutover.Finished || now.Held() != j.situation.Note.Held()) {
		j.agent.Reload() // see Adjust
	}
	return err
}

// remind writes the record back to a store that has lost it (S50).
func (j *job) remind(ctx context.Context) error {
	note := j.Note()
	mine := note.Record
	return j.commit(ctx, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		*r = mine
		switch {
		case mine.Change.Phase == cutover.Building:
			t.Writes = append(t.Writes, initialize(cutover.Closed))
		case mine.Change.Phase == cutover.Starting && j.situation.Cluster.System == cutover.Closed: // taking the lock reopens it
		case j.situation.StaleSystem():
			t.Writes = append(t.Writes, initialize(mine.Generation.System))
		}
		if _, there := v.Get(dcs.KeyConfig); !there && note.Config != "" {
			t.Guards, t.Writes = append(t.Guards, asRead(v, dcs.KeyConfig)), append(t.Writes, dcs.Put(dcs.KeyConfig, []byte(note.Config)))
		}
		return nil
	})
}

func (j *job) recognize(context.Context) error {
	defer j.agent.Reload() // see Adjust
	return j.keep(func(n *cutover.Note) { n.Has = j.situation.Current() })
}

func (j *job) forget(context.Context) error {
	defer j.agent.Reload() // the record may have kept applications out (--hold)
	return j.keep(func(n *cutover.Note) { n.Record, n.Has = cutover.Record{}, cutover.Generation{} })
}

func (j *job) scrap(ctx context.Context) error {
	if err := j.pg.ScrapUpgrade(ctx, j.Note().Draft); err != nil {
		return err
	}
	return j.keep(func(n *cutover.Note) { n.Draft = "" })
}
