package pgmgr

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestClassesOfErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want events.Class
	}{
		{nil, events.Done},
		{Broken("x", ErrNoRow), events.Refused},
		{fromKeeper("x", fmt.Errorf("y: %w", keeper.ErrRefused)), events.Refused},
		{fromKeeper("x", keeper.ErrUnavailable), events.Unavailable},
		{fmt.Errorf("of the agent's own calls: %w", keeper.ErrRefused), events.Refused},
		{keeper.ErrUnavailable, events.Unavailable},
		{fromKeeper("x", keeper.ErrUnknown), events.Unknown},
		{OrUnavailable("x", Refused("y", ErrNoRow)), events.Refused},
		{ErrNoRow, events.Unknown},
	} {
		if got := ClassOf(c.err); got != c.want {
			t.Errorf("%v is %s, want %s", c.err, got, c.want)
		}
	}
}
