package cutover

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/pgmgr"
)

// The steps that a member takes while its state machine is suspended.

func (j *job) resume(context.Context) error {
	j.ended = &Return{}
	return nil
}

func (j *job) leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	v := dcs.Decode(j.view)
	if v.Leader.Name == j.Name {
		return ofStore(j.Store.Revoke(ctx, v.Leader.Lease))
	}
	me, _ := v.Member(j.Name)
	return ofStore(j.Store.Revoke(ctx, me.Lease))
}

func (j *job) stop(ctx context.Context) error {
	if c := j.change; c.Reuse && !c.Back && j.Name != c.Primary && c.Halts() {
		j.pg.CatchUp(ctx) // only replayed files can be reused
	}
	if err := j.pg.Stop(ctx, j.Name == j.change.Last); err != nil {
		return err
	}
	j.memory.Down = true
	return j.report(ctx, func(r *cutover.Report) { r.Stopped = j.situation.Record.Serial })
}

func (j *job) measure(ctx context.Context) error {
	reach := j.pg.Reach(ctx)
	return j.report(ctx, func(r *cutover.Report) { r.Reached = &reach })
}

func initialize(id events.SystemID) dcs.Write {
	return dcs.Write{Key: dcs.KeyInitialize, Value: dcs.EncodeInitialize(id), Delete: !id.Valid()}
}

// proceed ends the phase in which the members leave. The last leader was not barred in that phase, and may be trying to
// take the leader key.
func (j *job) proceed(ctx context.Context) error {
	return j.commit(ctx, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		view := dcs.Decode(v)
		if view.Leader.Locked() {
			return errLeader
		}
		Bar(v, t)
		t.Writes = append(t.Writes, initialize(cutover.Closed))
		saved := map[string]string{}
		for _, key := range generationKeys() {
			if kv, ok := v.Get(key); ok {
				saved[key] = string(kv.Value)
			}
		}
		r.Stopped(saved, view.History.Timeline(), time.Now())
		return nil
	})
}

func (j *job) build(ctx context.Context) error {
	c, work := j.change, Server.Upgrade
	if c.Kind == cutover.Upgrade {
		if err := j.keep(func(n *cutover.Note) { n.Draft = c.To.ID }); err != nil {
			return err
		}
	} else {
		work = Server.Restore
		if j.Note().Has.ID != c.To.ID { // restore methods are configured to write to the data directory itself
			if err := j.exchangeFor(ctx, c.To); err != nil {
				return err
			}
		}
	}
	var g pgmgr.Gauge
	return j.withProgress(ctx, g.Look, func() error {
		made, err := work(j.pg, ctx, c, &g)
		if err != nil {
			return err
		}
		return j.keep(func(n *cutover.Note) { n.Made = &made })
	})
}

func (j *job) adopt(ctx context.Context) error {
	return j.updateWithoutLeader(ctx, func(r *cutover.Record) []dcs.Write {
		r.Built(*j.situation.Note.Made, time.Now())
		return nil
	})
}

func (j *job) goBack(ctx context.Context) error {
	j.Log.Error("the new data could not be built or started; the cluster goes back to the old data", "err", j.Why)
	return j.update(ctx, func(r *cutover.Record) { r.Failed(j.Why, time.Now()) })
}

func (j *job) exchange(ctx context.Context) error {
	if next := j.Note().Next; next != nil {
		return j.exchangeFor(ctx, *next)
	}
	if j.situation.UndoesLinks() {
		if undone, err := j.pg.UndoLinks(ctx, j.change.From.ID, j.change.To.ID); err != nil {
			return err
		} else if !undone {
			return errors.New("the new data has been started by hand, so the old data is unusable: run --revert with --member and a standby")
		}
	}
	return j.exchangeFor(ctx, j.situation.Record.Generation)
}

// exchangeFor moves the current data to a retained directory, and moves generation g into its place. If g is not
// retained here, the data directory is left empty.
func (j *job) exchangeFor(ctx context.Context, g cutover.Generation) error {
	if j.Note().Next == nil {
		programs, err := j.pg.Programs(ctx, g)
		if err != nil {
			return err
		}
		there := g.ID != "" && j.pg.Stamp() == g.ID // the member has lost its note, or the data was copied by hand
		there = there || j.situation.PassedRestore(func() cutover.Reach { return j.pg.Reach(ctx) })
		err = j.keep(func(n *cutover.Note) {
			n.Next, n.Shelved, n.Draft, n.Reusing = &g, there, "", !there && j.situation.MayReuse()
			n.Exchanged = j.situation.Record.Serial
			maps.Copy(n.Programs, programs)
		})
		if err != nil {
			return err
		}
	}
	if n := j.Note(); !n.Shelved {
		if err := j.pg.Shelve(ctx, n.Has.ID); err != nil {
			return err
		}
		if err := j.keep(func(n *cutover.Note) { n.Shelved = true }); err != nil {
			return err
		}
	}
	if err := j.pg.Unshelve(g.ID); err != nil {
		return err
	}
	return j.keep(func(n *cutover.Note) { n.Has, n.Next, n.Shelved = g, nil, false })
}

// lead updates the store to describe the active generation, and takes the leader key for this member's next run of the
// state machine. A primary's data is therefore started as a primary, and never reads the other generation's archive in
// a recovery.
func (j *job) lead(ctx context.Context) error {
	c, system := j.change, j.situation.Record.Generation.System
	if !c.Races() {
		if err := j.pg.PrepareToLead(ctx, system, c.GivenUp()); err != nil {
			return err
		}
	}
	set, err := j.Host.Settings(j.config(j.view))
	if err != nil {
		return err
	}
	for writes := range slices.Chunk(openingKeys(c, set.Slots), dcs.MaxTxnKeys-1) {
		if err := j.updateWithoutLeader(ctx, func(*cutover.Record) []dcs.Write { return writes }); err != nil {
			return err
		}
	}
	if c.Races() {
		return j.updateWithoutLeader(ctx, func(r *cutover.Record) []dcs.Write {
			r.Started(time.Time{}, time.Now())
			return []dcs.Write{initialize(system)}
		})
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // it never fails
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	lease, err := j.Store.Grant(ctx, events.LeaseID(hex.EncodeToString(id[:])), set.TTL)
	if err != nil {
		return ofStore(err)
	}
	err = j.updateWithoutLeader(ctx, func(*cutover.Record) []dcs.Write {
		return []dcs.Write{initialize(system), {Key: dcs.KeyLeader, Value: []byte(j.Name), Lease: lease.ID}}
	})
	if err == nil {
		j.ended = &Return{Lease: lease.ID}
	}
	return err
}
