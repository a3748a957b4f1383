package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/pgmgr/script"
)

// Callback returns the command line for an event (on_start, …), or "" if there is none.
func (m *Manager) Callback(on string) string { return m.Config().Callbacks[on] }

// errVetoed means that pre_promote failed or timed out.
var errVetoed = errors.New("pre_promote did not allow it")

// MayPromote runs pre_promote, if there is one. A timeout counts as a veto.
func (m *Manager) MayPromote(ctx context.Context, within time.Duration) error {
	line := m.Config().PrePromote
	if line == "" {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, within, fmt.Errorf("no answer within %s", within.Round(time.Second)))
	defer cancel()
	if _, err := (script.Command{Line: line, Lane: m.scripts.PrePromote, Grace: hookGrace}).Run(ctx); err != nil {
		return Refused("promote", fmt.Errorf("%w: %w", errVetoed, err))
	}
	m.Log.Info("pre_promote allows the promotion")
	return nil
}

// BeforeStop runs before_stop, if there is one. A failure or a timeout is only logged.
func (m *Manager) BeforeStop(ctx context.Context, within time.Duration) {
	line := m.Config().BeforeStop
	if line == "" {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, within, fmt.Errorf("not finished within %s", within.Round(time.Second)))
	defer cancel()
	if said, err := (script.Command{Line: line, Lane: m.scripts.BeforeStop, Grace: hookGrace}).Run(ctx); err != nil {
		m.Log.Warn("before_stop failed; stopping PostgreSQL anyway", "err", err, "said", said)
	}
}
