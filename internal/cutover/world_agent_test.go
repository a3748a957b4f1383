package cutover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// agent is a model of the member's state machine. It keeps a lease, leads, follows and copies, based on the views that
// the Member lets it see. It is less careful than the real one, which package fsm tests: it takes a free leader key
// whatever the generation of its data. Only the Member's barring prevents that.
type agent struct {
	*node
	member *Member
	store  dcs.Store
	lease  events.LeaseID
	end    context.CancelFunc
	// free is since when the leader key has been seen free, or zero if it is held.
	free time.Time

	// The world's mutex guards these.
	machine cutover.Machine
	hold    bool
}

func (a *agent) Machine() (m cutover.Machine) {
	a.w.locked(func() { m = a.machine })
	return m
}

func (a *agent) Reload() {
	var cfg pgmgr.Config
	Adjust(a.member.Note(), &cfg)
	a.w.locked(func() { a.hold, a.held = cfg.Held, cfg.Held })
}

func (a *agent) Withdraw() { a.end() }

func (a *agent) Resign() error {
	a.w.locked(func() { a.machine.Ends = true })
	return nil
}

func (a *agent) run(ctx context.Context) {
	ctx, a.end = context.WithCancel(ctx)
	var beside sync.WaitGroup
	defer beside.Wait()
	defer a.end()
	a.Reload()
	beside.Go(func() { a.member.Beside(ctx, a) })
	for ; ctx.Err() == nil; routines.Pause(ctx, tick) {
		if a.Machine().Ends {
			a.w.locked(func() { a.w.replicate(); a.running = false })
			_ = a.store.Revoke(ctx, a.lease) // else it runs out
			return
		}
		if v, err := a.store.View(ctx, dcs.Linearizable); err == nil && a.member.Passes(v) {
			a.step(ctx, v)
		}
	}
}

func (a *agent) step(ctx context.Context, raw dcs.View) {
	v, sent := dcs.Decode(raw), time.Now()
	if v.Leader.Name == a.name && v.Leader.Lease != a.lease { // of its last run, or from a backup of the store
		var primary bool
		a.w.locked(func() { primary = a.dir != nil && !a.dir.standby })
		if !primary {
			return
		}
		a.lease = v.Leader.Lease
	}
	if _, err := a.store.Renew(ctx, a.lease); err != nil {
		lease, err := a.store.Grant(ctx, events.LeaseID(rand.Text()), ttl)
		if err != nil {
			return
		}
		a.lease = lease.ID
	}
	if v.Leader.Locked() {
		a.free = time.Time{}
	} else if a.free.IsZero() {
		a.free = sent
	}
	var key string
	var take *dcs.Txn
	a.w.locked(func() {
		a.act(v, sent)
		state, stream := "stopped", ""
		p := a.w.primary()
		if a.running {
			state = "running"
			if p != nil && p.name == v.Leader.Name && p != a.node {
				stream = "streaming"
			}
		}
		key = fmt.Sprintf(`{"conn_url":"postgres://%s:1/p","state":%q,"replication_state":%q,"regent":"1"}`, a.name, state, stream)
		if a.mayLead(v) {
			take = &dcs.Txn{
				Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}, asRead(raw, dcs.KeyConfig)},
				Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(a.name), Lease: a.lease}, initialize(a.dir.system)},
			}
		}
	})
	if old, _ := raw.Get(dcs.MemberKey(a.name)); string(old.Value) != key || old.Lease != a.lease {
		// or the next time
		_, _ = a.store.Commit(ctx, dcs.Txn{Writes: []dcs.Write{{Key: dcs.MemberKey(a.name), Value: []byte(key), Lease: a.lease}}})
	}
	if _, there := raw.Get(dcs.KeyConfig); !there && v.Leader.Name == a.name {
		_, _ = a.store.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(settings))}}) // likewise
	}
	if take != nil {
		_, _ = a.store.Commit(ctx, *take) // likewise
	}
}

// mayLead reports whether the member may take the leader key. A primary's data may at once. A standby waits, and leaves
// the key to a member with more WAL.
func (a *agent) mayLead(v events.ClusterView) bool {
	if v.Leader.Locked() || a.dir == nil || a.dir.half || v.Initialize.SystemID.Valid() && v.Initialize.SystemID != a.dir.system {
		return false
	}
	other := a.w.primary()
	return (other == nil || other == a.node) && (!a.dir.standby || time.Since(a.free) > 5*ttl && a.dir.rows >= a.w.acked[a.dir.generation])
}

// act brings the server in line with the view.
func (a *agent) act(v events.ClusterView, renewed time.Time) {
	p := a.w.primary()
	switch leads := v.Leader.Name == a.name; {
	case leads:
		a.fence = renewed.Add(ttl - tick)
		a.machine.Trouble = ""
		if !a.running || a.dir.standby {
			if err := a.start(false); err != nil {
				a.machine.Trouble = err.Error()
			}
		}
	case p == nil || p.name != v.Leader.Name:
		a.running = a.running && a.dir.standby
	case a.dir == nil && !a.machine.Copies:
		a.machine.Copies = true
	case a.dir == nil:
		a.dir, a.machine.Copies = &data{generation: p.dir.generation, system: p.dir.system, rows: p.dir.rows, standby: true,
			files: new(files)}, false
	case a.dir.generation != p.dir.generation:
		a.w.fail("%s follows %s with generation %q (S48)", a.name, p.name, a.dir.generation)
	case !a.running:
		_ = a.start(true) // it stays down
	}
	a.machine.Serves = a.w.primary() == a.node
	a.machine.Follows = a.running && !a.machine.Serves
	if a.dir != nil {
		a.machine.System = a.dir.system
	}
}

func (a *agent) start(standby bool) error {
	d := a.dir
	switch {
	case d == nil || d.half || d.disabled:
		return errors.New("the data is not usable")
	case d.generation == newID && a.w.play.neverStarts:
		return errors.New(`invalid authentication method "radius"`)
	case d.files.ranAs == newID && d.generation != newID:
		a.w.fail("%s starts old data on files that the new has changed (S51)", a.name)
	case !standby && d.rows < a.w.acked[d.generation]:
		a.w.fail("%s leads with %d of %d rows", a.name, d.rows, a.w.acked[d.generation])
	case !standby && d.generation == newID && d.system == upgradedSystem && d.rows < a.w.acked[""]:
		a.w.fail("the upgraded data has %d of the old data's %d rows (S49)", d.rows, a.w.acked[""])
	case !standby && d.generation == "" && a.w.acked[newID] > 0 && !a.w.discarded:
		a.w.fail("%s leads with the old data, and nobody has agreed to lose the new data's writes (S48)", a.name)
	}
	a.w.tell("%s: starts generation %q, standby: %t", a.name, d.generation, standby)
	d.starts++
	d.standby, d.files.ranAs, a.running, a.held = standby, d.generation, true, a.hold
	return nil
}
