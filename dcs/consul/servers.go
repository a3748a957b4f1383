package consul

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/dcs"
)

// Servers implements dcs.Surveyor. Reading their health needs a token with operator:read. Without one, only the voters'
// addresses are known.
func (s *Store) Servers(ctx context.Context) (out []dcs.Server, _ error) {
	why := "Consul has not checked it yet"
	if health, err := s.client.Operator().AutopilotServerHealth(s.query(ctx)); err != nil {
		why = err.Error()
	} else {
		for _, h := range health.Servers {
			server := dcs.Server{Name: h.Name, Addr: h.Address, Voter: h.Voter}
			if !h.Healthy {
				server.Down = "Consul finds it unhealthy (" + h.SerfStatus + ")"
			}
			out = append(out, server)
		}
	}
	if len(out) > 0 {
		return out, nil
	}
	peers, err := s.client.Status().PeersWithQueryOptions(s.query(ctx))
	if err != nil {
		return nil, fmt.Errorf("list Consul's servers: %w: %w", dcs.ErrUnavailable, err)
	}
	for _, addr := range peers {
		out = append(out, dcs.Server{Name: addr, Addr: addr, Voter: true, Unasked: why})
	}
	return out, nil
}
