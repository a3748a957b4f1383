package cutover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/fsm/cutover"
)

type steadyAgent struct {
	Agent
	machine cutover.Machine
}

func (a steadyAgent) Machine() cutover.Machine { return a.machine }

func TestTheEndOfAHoldIsConfirmedOnlyWhenARunningServerAdmitsClients(t *testing.T) {
	for _, c := range []struct {
		machine     cutover.Machine
		held, waits bool
	}{
		{cutover.Machine{Serves: true}, true, true},
		{cutover.Machine{Follows: true}, true, true},
		{cutover.Machine{Follows: true}, false, false},
		{cutover.Machine{}, true, false}, // its next start rewrites pg_hba.conf
	} {
		synctest.Test(t, func(t *testing.T) {
			r := restoring(cutover.Serving)
			m, _ := member(t, r, cutover.Note{Record: r, Has: r.Generation})
			m.agent = steadyAgent{machine: c.machine}
			v, _ := m.stored(t)
			m.see(v)
			s, err := m.situation(v)
			must(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			j := &job{Member: m, view: v, situation: s, change: &s.Record.Change, pg: &node{w: &world{}, held: c.held}}
			err = j.tidy(ctx)
			_, now := m.stored(t)
			confirmed := now.Change.Reports["a"].Tidied == r.Serial
			if confirmed == c.waits || errors.Is(err, context.DeadlineExceeded) != c.waits {
				t.Errorf("%+v: confirmed: %t, error: %v", c, confirmed, err)
			}
		})
	}
}
