package wire

import (
	"context"
	"fmt"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// markMigration changes the marker of a DCS migration in the config key (ADR 0024). The new value is made from the
// member's view of that key. So the view must still have the version on which the action was decided.
func (w writer) markMigration(action fsm.Action, config events.Revision, guards ...dcs.Guard) (dcs.Txn, error) {
	v := w.Store.View
	if v.Move == nil {
		return dcs.Txn{}, fmt.Errorf("%s: %w: there is no move any more", action.Kind(), dcs.ErrRefused)
	}
	if v.Config.Stored() != config {
		return dcs.Txn{}, fmt.Errorf("%s: %w: the configuration has changed meanwhile", action.Kind(), dcs.ErrRefused)
	}
	marker := new(*v.Move)
	switch action.(type) {
	case fsm.ClaimMove:
		marker.By, marker.Run = w.Self, w.Run
	case fsm.SwitchStore:
		marker.Phase = events.MoveTarget
	case fsm.SettleMove:
		marker.Phase = events.MoveSettled
	case fsm.WithdrawMove:
		marker = nil
	}
	t := dcs.MarkMove(v.Config, marker)
	t.Guards = append(t.Guards, guards...)
	return t, nil
}

// Migration is a member with its clients of the two stores of a DCS migration.
type Migration struct {
	Self           events.NodeName
	Source, Target dcs.Store
	// NewLeaseID returns an id that no lease has had.
	NewLeaseID func() events.LeaseID
}

// Execute carries out an action on the target store.
func (m Migration) Execute(ctx context.Context, action fsm.Action) (events.Result, error) {
	switch act := action.(type) {
	case fsm.OpenTarget:
		v, err := m.Target.View(ctx, dcs.Linearizable)
		return act.Result(dcs.Decode(v)), err
	case fsm.GrantTarget:
		l, err := m.Target.Grant(ctx, m.NewLeaseID(), act.TTL)
		return events.Result{Lease: l.ID, TTL: l.TTL}, err
	case fsm.RenewTarget:
		l, err := m.Target.Renew(ctx, act.Lease)
		return events.Result{Lease: act.Lease, TTL: l.TTL, Held: slices.Contains(l.Keys, dcs.KeyLeader)}, err
	case fsm.CopyTarget:
		copied, err := m.copyKeys(ctx, act)
		return events.Result{Revision: copied}, err
	case fsm.AcquireTarget:
		copyUnchanged := dcs.Guard{Key: dcs.KeyConfig, Version: act.Config}
		_, err := m.Target.Commit(ctx, guarded(leaderKey(m.Self, act.Lease), absent(dcs.KeyLeader), copyUnchanged))
		return events.Result{}, err
	default:
		return events.Result{}, errNoExecutor
	}
}

// copyKeys copies the permanent keys to the target, and returns the version of the config key there. They are too many
// for one transaction.
func (m Migration) copyKeys(ctx context.Context, act fsm.CopyTarget) (events.Revision, error) {
	from, err := m.Source.View(ctx, dcs.Linearizable)
	if err != nil {
		return 0, err
	}
	if v := dcs.Decode(from); v.Config.Stored() != act.Config || v.Sync.Version != act.Sync {
		return 0, fmt.Errorf("copy to the target: %w: the configuration has changed meanwhile", dcs.ErrRefused)
	}
	to, err := m.Target.View(ctx, dcs.Linearizable)
	if err != nil {
		return 0, err
	}
	t, err := dcs.CopyMove(from, to, act.Epoch)
	if err != nil {
		return 0, err
	}
	copied, err := m.Target.Commit(ctx, t)
	if err != nil {
		return 0, err
	}
	if _, err := m.Target.Commit(ctx, dcs.CopyRest(from, copied)); err != nil {
		return 0, err
	}
	_, err = m.Target.Commit(ctx, dcs.CopyTerm(from, copied))
	return copied, err
}
