package changeover

import (
	"context"
	"errors"
	"sync"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// job is one try of a duty.
type job struct {
	*Member
	situation situation
	change    Change
	duty      duty
	settings  events.Settings
	cfg       pgmgr.Config
	pg        *pgmgr.Manager
}

// untilOvertaken does the duty, and breaks it off when something else is decided.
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
			v, was := *j.seen.Load(), j.situation.record
			r, err := Read(v)
			proposalCounts := j.duty == check || j.duty == copying || j.duty == analyze
			if err == nil && v.Revision > j.situation.view.Revision && (r.Serial != was.Serial || proposalCounts && r.proposal() != was.proposal()) {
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

func (r *Record) proposal() string {
	if r.Proposed == nil {
		return ""
	}
	return r.Proposed.To.ID
}

func (j *job) do(ctx context.Context) error {
	if err := j.configure(ctx); err != nil {
		return err
	}
	return map[duty]func(context.Context) error{
		remember: j.remember, remind: j.remind, scrap: j.scrap, settle: j.settle,
		check: j.check, withdraw: j.withdraw, resign: j.resign, announce: j.announce, tidy: j.tidy, analyze: j.analyze, copying: j.copying,
		leave: j.leave, measure: j.measure, stop: j.stop, proceed: j.proceed, build: j.build, exchange: j.exchange, open: j.open, rejoin: j.rejoin,
	}[j.duty](ctx)
}

// configure makes a manager for the data that is there now.
func (j *job) configure(ctx context.Context) (err error) {
	if j.settings, j.cfg, err = j.Settings(j.situation.view.Config.Raw); err != nil {
		return err
	}
	j.cfg.BinDir = j.Note().BinDir(ctx, j.cfg)
	j.pg, err = pgmgr.New(j.cfg, j.Keeper, j.Log)
	return err
}

func (j *job) update(ctx context.Context, edit func(*Record)) error {
	return Update(ctx, j.Store, j.situation.record.Serial, func(r *Record, _ dcs.View, _ *dcs.Txn) error {
		edit(r)
		return nil
	})
}

var errLeader = errors.New("somebody holds the leader key")

// unled is an update that holds only while nobody leads. It has room for two writes.
func (j *job) unled(ctx context.Context, edit func(*Record, dcs.View) []dcs.Write) error {
	return Update(ctx, j.Store, j.situation.record.Serial, func(r *Record, v dcs.View, t *dcs.Txn) error {
		if dcs.Decode(v).Leader.Locked() {
			return errLeader
		}
		t.Guards, t.Writes = append(t.Guards, asRead(v, dcs.KeyLeader)), edit(r, v)
		return nil
	})
}

// report edits what this member says: of the proposal if it checks one.
func (j *job) report(ctx context.Context, edit func(*Report)) error {
	return j.update(ctx, func(r *Record) {
		c := &r.Change
		if j.duty == check {
			if c = r.Proposed; r.proposal() != j.situation.record.proposal() {
				return
			}
		}
		c.report(j.Name, func(r *Report) {
			r.Doing, r.Problem = "", ""
			edit(r)
		})
	})
}

func (j *job) remember(context.Context) error {
	j.built = nil
	err := j.keep(func(n *Note) {
		n.Record = j.situation.record
		n.Record.Proposed = nil
	})
	if j.agent != nil && j.change.Phase == Finished {
		j.agent.Reload() // see Note.Adjust
	}
	return err
}

// remind gives the store the record that it has lost, unless somebody has made another cluster here since.
func (j *job) remind(ctx context.Context) error {
	mine := j.Note().Record
	if has := j.situation.machine.System; has.Valid() && has != mine.Generation.System && !j.situation.barred() {
		return j.keep(func(n *Note) { n.Record, n.Has = Record{}, Generation{} })
	}
	return Update(ctx, j.Store, j.situation.record.Serial, func(r *Record, v dcs.View, t *dcs.Txn) error {
		if *r = mine; !mine.Change.Halts() && dcs.Decode(v).Initialize.SystemID == closed { // the store is back at a time of the outage
			t.Writes = append(t.Writes, initialize(mine.Generation.System))
		}
		return nil
	})
}

func (j *job) settle(context.Context) error { return j.keep(func(n *Note) { n.Fresh = false }) }

func (j *job) scrap(ctx context.Context) error {
	if err := j.pg.ScrapUpgrade(ctx, j.Note().Draft); err != nil {
		return err
	}
	return j.keep(func(n *Note) { n.Draft = "" })
}
