package consul

import (
	"context"
	"fmt"
	"time"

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

// LeavesOnStop reports whether the Consul agent leaves its cluster when it is stopped by SIGTERM or SIGINT. That ends all
// sessions of its node. Asking needs a token with agent:read.
func (s *Store) LeavesOnStop(ctx context.Context) (bool, error) {
	var self struct {
		DebugConfig struct{ LeaveOnTerm, SkipLeaveOnInt *bool }
	}
	if _, err := s.client.Raw().Query("/v1/agent/self", &self, s.query(ctx)); err != nil {
		return false, fmt.Errorf("read the Consul agent's configuration: %w: %w", dcs.ErrUnavailable, err)
	}
	c := self.DebugConfig
	if c.LeaveOnTerm == nil || c.SkipLeaveOnInt == nil {
		return false, fmt.Errorf("read the Consul agent's configuration: %w: it doesn't show these settings", dcs.ErrUnavailable)
	}
	return *c.LeaveOnTerm || !*c.SkipLeaveOnInt, nil
}

// ElectionTimeout returns the Raft election timeout of the Consul agent, which is a second for each unit of its raft_multiplier.
// It fails if that agent is no server: Consul doesn't show the settings of other nodes. Asking needs a token with agent:read.
func (s *Store) ElectionTimeout(ctx context.Context) (time.Duration, error) {
	var self struct {
		DebugConfig struct {
			ServerMode                bool
			ConsulRaftElectionTimeout string
		}
	}
	if _, err := s.client.Raw().Query("/v1/agent/self", &self, s.query(ctx)); err != nil {
		return 0, fmt.Errorf("read the Consul agent's configuration: %w: %w", dcs.ErrUnavailable, err)
	}
	timeout, err := time.ParseDuration(self.DebugConfig.ConsulRaftElectionTimeout)
	if err != nil || !self.DebugConfig.ServerMode {
		return 0, fmt.Errorf("read the Consul agent's configuration: %w: it doesn't show a server's timings", dcs.ErrUnavailable)
	}
	return timeout, nil
}
