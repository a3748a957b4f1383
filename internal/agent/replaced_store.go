package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// restoreInitialize writes the system identifier into whatever store answers at the configured address, unless that has
// a cluster. It needs a client of its own, because this run's client accepts only the original store.
func (a *Agent) restoreInitialize(ctx context.Context, id events.SystemID) error {
	if a.opt.Reopen == nil {
		return fmt.Errorf("restore the initialize key: %w: the store can't be opened again", dcs.ErrRefused)
	}
	store, err := a.opt.Reopen(ctx)
	if err != nil {
		return fmt.Errorf("restore the initialize key: %w: %w", dcs.ErrUnavailable, err)
	}
	defer store.Close()
	for {
		v, err := store.View(ctx, dcs.Linearizable)
		if err != nil {
			return fmt.Errorf("restore the initialize key: %w", err)
		}
		t, missing := dcs.RestoreInitialize(v, id)
		if !missing {
			return nil
		}
		switch _, err := store.Commit(ctx, t); {
		case err == nil:
			a.log.Warn("an empty DCS answers; wrote the system identifier into it, so that no second cluster is created")
			return nil
		case !errors.Is(err, dcs.ErrRefused): // a refusal means that the key has just changed
			return fmt.Errorf("restore the initialize key: %w", err)
		}
	}
}
