package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
)

// The files container_*.go do what the section regent.container asks for. They show PostgreSQL's log in the container's output,
// follow a mounted certificate and passwords, and apply a declared dynamic configuration.
//
// It works beside the state machine, so its steps are logged, but not journaled. The machine sees only their results: a reload,
// or a changed dynamic configuration.

const (
	declareTimeout = 10 * time.Second
	declareRetry   = 5 * time.Second
)

// mountedDeclaration applies regent.container.dynamic to the dynamic configuration, once in a run of the agent. The members of a
// rollout have different declarations, so more than once would make them undo each other's.
type mountedDeclaration struct {
	Values json.RawMessage
	Store  dcs.Store
	Log    *slog.Logger

	done bool
}

// Try makes one attempt. Call it before PostgreSQL starts, so that parameters which need a restart take effect.
func (d *mountedDeclaration) Try(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, declareTimeout)
	defer cancel()
	if err := d.apply(ctx); err != nil {
		d.Log.Warn("the declared dynamic configuration can't be checked yet", "err", err)
	}
}

// Finish repeats the attempt until one has succeeded, or ctx ends.
func (d *mountedDeclaration) Finish(ctx context.Context) {
	for !d.done && routines.Pause(ctx, declareRetry) {
		attempt, cancel := context.WithTimeout(ctx, declareTimeout)
		_ = d.apply(attempt) // Try has logged it, and the agent reports a store that is away
		cancel()
	}
}

func (d *mountedDeclaration) apply(ctx context.Context) error {
	raw, err := d.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		return fmt.Errorf("read the store: %w", err)
	}
	v := dcs.Decode(raw)
	if v.Config.Version == 0 {
		return nil // the leader has yet to write it
	}
	next, err := config.Declare(v.Config.Raw, d.Values)
	if next != nil {
		next = dcs.KeepMove(v.Move, next)
		err = errors.Join(config.Errors(config.Introduced(v.Config.Raw, next)), config.ChangeKeptByAll(v.Config.Raw, next, v.Members))
	}
	if err != nil {
		d.Log.Error("the declared dynamic configuration is not applied; correct it, or use `regent edit-config`", "err", err)
	}
	if d.done = err != nil || next == nil; d.done {
		return nil
	}
	if _, err = d.Store.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{{Key: dcs.KeyConfig, Version: v.Config.Stored()}},
		Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, next)},
	}); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	d.done = true
	d.Log.Info("the declared dynamic configuration was applied")
	return nil
}
