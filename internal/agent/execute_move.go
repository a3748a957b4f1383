package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/wire"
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
	var r events.Result
	sent := mono.Now()
	target, err := a.target()
	if err == nil {
		r, err = wire.Migration{Self: a.opt.Name, Source: a.opt.Store, Target: target, NewLeaseID: newLeaseID}.Execute(ctx, o.Action)
	}
	r.SentAt = sent
	a.finishedInStore(o, err, r)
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
