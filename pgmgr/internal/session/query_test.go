package session

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestClassesOfErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want events.Class
	}{
		{nil, events.Done},
		{fail.Broken("x", ErrNoRow), events.Refused},
		{fail.FromKeeper("x", fmt.Errorf("y: %w", keeper.ErrRefused)), events.Refused},
		{fail.FromKeeper("x", keeper.ErrUnavailable), events.Unavailable},
		{fmt.Errorf("of the agent's own calls: %w", keeper.ErrRefused), events.Refused},
		{keeper.ErrUnavailable, events.Unavailable},
		{fail.FromKeeper("x", keeper.ErrUnknown), events.Unknown},
		{fail.OrUnavailable("x", fail.Refused("y", ErrNoRow)), events.Refused},
		{ErrNoRow, events.Unknown},
	} {
		if got := fail.ClassOf(c.err); got != c.want {
			t.Errorf("%v is %s, want %s", c.err, got, c.want)
		}
	}
}
