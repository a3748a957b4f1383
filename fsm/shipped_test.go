package fsm_test

import (
	"context"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/agent/wire"
	"github.com/pgregent/regent/internal/client/restclient"
)

// The agent's packages import fsm, so only this outer test package can import them. It hands their code to the simulator.
func init() {
	fsm.Shipped.Transaction = wire.Transaction
	fsm.Shipped.Ask = ask
	fsm.Shipped.Candidate = wire.Candidate
	fsm.Shipped.History = wire.History
	fsm.Shipped.OnTarget = func(self events.NodeName, from, to dcs.Store, id func() events.LeaseID, a fsm.Action) (events.Result, error) {
		return wire.Migration{Self: self, Source: from, Target: to, NewLeaseID: id}.Execute(context.Background(), a)
	}
}

// ask is GET /patroni without HTTP: the peer's agent writes the body, and the asker's reads it.
func ask(peer *fsm.State, probe *events.PostgresState, now events.Instant, wall time.Time, ttl time.Duration) (events.Peer, string, error) {
	var seen *sensors.Query
	if probe != nil {
		seen = &sensors.Query{Began: now, Ended: now, State: *probe}
	}
	body := api.Status(peer, now, seen, api.Surroundings{Name: peer.Self, Scope: peer.Scope, Version: peer.Version, Wall: wall})
	status, err := restclient.ParseStatus(body)
	answer := restclient.Answer{Status: status, Responded: true, Date: wall.Truncate(time.Second)}
	return wire.Peer(peer.Self, answer, ttl), status.Regent.LeaseDigest, err
}
