package session

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/config"
)

// readOnly is Consul for a token that may not write.
type readOnly struct{ dcs.Store }

func (readOnly) View(_ context.Context, how dcs.Consistency) (dcs.View, error) {
	if how == dcs.Linearizable {
		return dcs.View{}, fmt.Errorf("%w: Permission denied", dcs.ErrBroken)
	}
	return dcs.View{Revision: 7}, nil
}

func TestAReadOnlyConsulTokenIsEnoughToLook(t *testing.T) {
	s := &Session{App: &App{}, Config: &config.Config{Store: "consul"}, Store: readOnly{}}
	if c, err := s.Look(t.Context()); err != nil || c.Stored.Revision != 7 {
		t.Errorf("for display: revision %d, %v", c.Stored.Revision, err)
	}
	if _, err := s.View(t.Context()); !errors.Is(err, dcs.ErrBroken) {
		t.Errorf("for a decision: %v", err)
	}
}
