package fsm_test

import (
	"context"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/daemon/agent/wire"
)

// The agent's packages import fsm, so only this outer test package can import them. It hands their code to the simulator.
func init() {
	fsm.Shipped.Transaction = wire.Transaction
	fsm.Shipped.History = wire.History
	fsm.Shipped.OnTarget = func(self events.NodeName, from, to dcs.Store, id func() events.LeaseID, a fsm.Action) (events.Result, error) {
		return wire.Migration{Self: self, Source: from, Target: to, NewLeaseID: id}.Execute(context.Background(), a)
	}
}
