package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// This file is the process's side of a DCS migration (ADR 0024). The agent's run ends with agent.ErrMoved. The process
// then reassembles the agent on the target store, which is already open. It keeps the old store open until no member
// needs it.

// targetStore is the store of regent.dcs_target, open or not.
type targetStore struct {
	store dcs.Store
	as    *config.Config // the configuration that it was opened with
}

// migration is what a run hands to the next one after a DCS migration.
type migration struct {
	target targetStore
	moved  stores.Moved
	left   dcs.Store      // the old store
	lease  events.LeaseID // this member's lease in it
	others []events.NodeName
}

// openTarget opens the target store, or returns the one that is open. to is the migration's description of the target,
// or "" if that is not known yet.
func (d *daemon) openTarget(to string) (dcs.Store, error) {
	d.targeting.Lock()
	defer d.targeting.Unlock()
	d.mu.Lock()
	file := d.file
	d.mu.Unlock()
	c, ok := file.Target()
	switch {
	case !ok:
		return nil, fmt.Errorf("open the target: %w: the file of %s has no regent.dcs_target; add it, and reload", dcs.ErrBroken, file.Name)
	case to != "" && stores.Describe(c) != to:
		return nil, fmt.Errorf("open the target: %w: the migration's target is %q, and regent.dcs_target of %s is %q", dcs.ErrBroken,
			to, file.Name, stores.Describe(c))
	case d.target.store != nil && stores.Same(d.target.as, c):
		return d.target.store, nil
	case d.target.store != nil:
		if err := d.target.store.Close(); err != nil {
			d.log.Warn("the former target could not be closed", "err", err)
		}
		d.target = targetStore{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	store, err := openStore(ctx, c, d.log)
	if err != nil {
		return nil, err
	}
	d.target = targetStore{store: store, as: c}
	return store, nil
}

// describeTarget answers an operator who prepares a migration. It reports what this member's file says, and whether the
// target is reachable.
func (d *daemon) describeTarget(ctx context.Context, key string) api.TargetReport {
	d.mu.Lock()
	file, local := d.file, d.local
	d.mu.Unlock()
	r := api.TargetReport{InForce: stores.Describe(local), File: stores.Describe(file), Epoch: d.moved.Epoch}
	c, ok := file.Target()
	if !ok {
		r.Problem = "regent.dcs_target is not in its file"
		return r
	}
	r.Target, r.Digest = stores.Describe(c), stores.Digest(c, key)
	store, err := d.openTarget("")
	if err == nil {
		_, err = store.View(ctx, dcs.Linearizable)
	}
	if err != nil {
		r.Problem = err.Error()
	}
	return r
}

// migrate prepares the run on the target.
func (d *daemon) migrate(s *fsm.State) (*migration, error) {
	// A member that learns of the migration late has not opened the target yet.
	if _, err := d.openTarget(s.Store.View.Move.Destination()); err != nil {
		return nil, fmt.Errorf("%w: the cluster has been moved to another store (docs/stores.md): %w", agent.ErrExit, err)
	}
	d.targeting.Lock()
	defer d.targeting.Unlock()
	m := &migration{
		target: d.target, left: d.store, lease: s.Lease.ID,
		moved: stores.Moved{Epoch: s.Move.Epoch, From: stores.Describe(d.file), To: stores.Describe(d.target.as),
			Base: d.moved.Base + s.Newest()},
	}
	for _, other := range s.Store.View.Members {
		m.others = append(m.others, other.Name)
	}
	if err := m.moved.Write(d.local.Regent.RunDir); err != nil {
		d.log.Warn("after a restart the agent will first connect to the old store, and be redirected from there", "err", err)
	}
	d.log.Warn("the cluster has been moved to another store; change this member's file now", "from", m.moved.From, "to", m.moved.To)
	d.store, d.target = nil, targetStore{} // the next run owns them
	return m, nil
}

// These are the timeouts for leaving the old store.
const (
	leaveRetry  = 200 * time.Millisecond
	leaveWithin = 10 * time.Minute
)

// leave revokes this member's lease in the old store, and closes that store. It first waits for all other members to
// arrive in the new one: they learn where to go from the old store, and an embedded one needs this member's vote.
func (m *migration) leave(ctx context.Context, d *daemon, a *agent.Agent) {
	ctx, cancel := context.WithTimeout(ctx, leaveWithin)
	defer cancel()
	_ = a.Wait(ctx, func(s *fsm.State) bool {
		if !s.Store.View.Move.Is(events.MoveSettled) {
			return false
		}
		return !slices.ContainsFunc(m.others, func(n events.NodeName) bool {
			_, here := s.Store.View.Member(n)
			return !here
		})
	}) // or leaveWithin has passed
	for m.lease != "" && ctx.Err() == nil {
		call, done := context.WithTimeout(ctx, 2*time.Second)
		err := m.left.Revoke(call, m.lease)
		done()
		if err == nil {
			break
		}
		routines.Pause(ctx, leaveRetry)
	}
	if err := m.left.Close(); err != nil {
		d.log.Warn("the old store could not be closed", "err", err)
	}
	d.log.Info("the old store is not used any more")
}
