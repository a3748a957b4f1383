package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
)

// ErrMoved is wrapped by Run's error when the cluster has migrated to another store. The next run must use that store.
// PostgreSQL and the keeper's deadline are unchanged.
var ErrMoved = errors.New("the cluster has been moved to another store")

// ErrReplaced is wrapped by Run's error when the store was replaced by a different one, or by an older copy of itself.
// PostgreSQL is unchanged. The caller must reopen the client and start another run.
var ErrReplaced = errors.New("the DCS has been replaced by a different one")

// executeTarget carries out the actions on the target store of a DCS migration (ADR 0024). It doesn't update
// storeHealth, because a failure of the target says nothing about the current store.
func (a *Agent) executeTarget(ctx context.Context, o fsm.Ordered) {
	r := events.Result{SentAt: mono.Now()}
	target, err := a.target()
	if err == nil {
		switch act := o.Action.(type) {
		case fsm.OpenTarget:
			var v dcs.View
			v, err = target.View(ctx, dcs.Linearizable)
			r = act.Result(dcs.Decode(v))
		case fsm.GrantTarget:
			var l dcs.Lease
			l, err = target.Grant(ctx, newLeaseID(), act.TTL)
			r.Lease, r.TTL = l.ID, l.TTL
		case fsm.RenewTarget:
			var l dcs.Lease
			l, err = target.Renew(ctx, act.Lease)
			r.Lease, r.TTL, r.Held = act.Lease, l.TTL, slices.Contains(l.Keys, dcs.KeyLeader)
		case fsm.CopyTarget:
			r.Revision, err = a.copyTarget(ctx, target, act)
		case fsm.AcquireTarget:
			_, err = target.Commit(ctx, dcs.Txn{
				Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}, {Key: dcs.KeyConfig, Version: act.Config}},
				Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(a.opt.Name), Lease: act.Lease}},
			})
		}
	}
	a.finished(o, dcs.ClassOf(err), err, r)
}

var errNoTarget = errors.New("regent.dcs_target is missing from this member's file, or is not the migration's target")

// target returns the target store of the current migration. It fails if the member's file has been changed to name a
// different target.
func (a *Agent) target() (dcs.Store, error) {
	if a.opt.Target == nil {
		return nil, fmt.Errorf("open the target: %w: %w", dcs.ErrBroken, errNoTarget)
	}
	return a.opt.Target(a.Snapshot().Store.View.Move.Destination())
}

func (a *Agent) copyTarget(ctx context.Context, target dcs.Store, act fsm.CopyTarget) (events.Revision, error) {
	from, err := a.opt.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		return 0, err
	}
	if v := dcs.Decode(from); v.Config.Stored() != act.Config || v.Sync.Version != act.Sync {
		return 0, fmt.Errorf("copy to the target: %w: the configuration has changed meanwhile", dcs.ErrRefused)
	}
	to, err := target.View(ctx, dcs.Linearizable)
	if err != nil {
		return 0, err
	}
	t, err := dcs.CopyMove(from, to, act.Epoch)
	if err != nil {
		return 0, err
	}
	rev, err := target.Commit(ctx, t)
	if err != nil {
		return 0, err
	}
	if _, err := target.Commit(ctx, dcs.CopyRest(from, rev)); err != nil {
		return 0, err
	}
	_, err = target.Commit(ctx, dcs.CopyTerm(from, rev))
	return rev, err
}

// moveTransaction builds the transaction for an action that changes the migration marker in the config key.
func (a *Agent) moveTransaction(action fsm.Action) (dcs.Txn, error) {
	s := a.Snapshot()
	v := s.Store.View
	if v.Move == nil {
		return dcs.Txn{}, fmt.Errorf("%s: %w: there is no move any more", action.Kind(), dcs.ErrRefused)
	}
	m := *v.Move
	at := events.Revision(0)
	var further []dcs.Guard
	next := &m
	switch act := action.(type) {
	case fsm.ClaimMove:
		at, m.By, m.Run, further = act.Config, a.opt.Name, s.Run, []dcs.Guard{a.mine(act.Lease, 0)}
	case fsm.SwitchStore:
		at, m.Phase = act.Config, events.MoveTarget
		further = []dcs.Guard{a.mine(act.Lease, 0), versionGuard(dcs.KeySync, act.Sync)}
	case fsm.WithdrawMove:
		at, next, further = act.Config, nil, []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}}
	case fsm.SettleMove:
		at, m.Phase = act.Config, events.MoveSettled
	}
	if v.Config.Stored() != at {
		return dcs.Txn{}, fmt.Errorf("%s: %w: the configuration has changed meanwhile", action.Kind(), dcs.ErrRefused)
	}
	t := dcs.MarkMove(v.Config, next)
	t.Guards = append(t.Guards, further...)
	return t, nil
}
