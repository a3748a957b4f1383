package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// Status is what one node knows of raft, for operators.
type Status struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	Addr string `json:"addr"`
	// Role is "leader", "voter", "non-voter" or "outside" (no part of the cluster).
	Role       string `json:"role"`
	LeaderID   string `json:"leader_id,omitempty"`
	LeaderName string `json:"leader_name,omitempty"`
	LeaderAddr string `json:"leader_addr,omitempty"`
	Term       uint64 `json:"term"`
	Applied    uint64 `json:"applied"`
	// Servers of the cluster, in the configuration's order.
	Servers []Server `json:"servers,omitempty"`
	// Age is how long ago the node was known to hold everything that is committed. It is negative if that has not been so
	// since the node started.
	Age time.Duration `json:"age"`
	// Write is how long storing an entry usually takes here. Slow is true if that is too long for a leader.
	Write time.Duration `json:"write,omitempty"`
	Slow  bool          `json:"slow,omitempty"`
	// Trouble describes a problem with the raft directory. It is empty if the last write succeeded.
	Trouble string `json:"trouble,omitempty"`
	// Site is empty if the node has none.
	Site events.Site `json:"site,omitempty"`
	// Reaches names the servers that answer this node, including itself. It is nil unless the request asked for it.
	Reaches []string `json:"reaches,omitempty"`
}

// Server is a server of the Raft cluster.
type Server struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Addr  string `json:"addr"`
	Voter bool   `json:"voter"`
	// Site is the last one that is known. It is empty if the server has none, or has never answered.
	Site events.Site `json:"site,omitempty"`
}

// The roles in a Status.
const (
	RoleLeader   = "leader"
	RoleVoter    = "voter"
	RoleNonVoter = "non-voter"
	RoleOutside  = "outside"
)

// Status returns this node's status. It contacts no other node, and fails only if the store is closed.
func (s *Store) Status(ctx context.Context) (Status, error) {
	if err := s.alive(ctx); err != nil {
		return Status{}, fmt.Errorf("status: %w", err)
	}
	return s.status(), nil
}

func (s *Store) status() Status {
	addr, id := s.raft.LeaderWithID()
	out := Status{
		ID: string(s.raftDir.id), Name: string(s.cfg.Name), Addr: s.cfg.SelfAddr, Role: RoleOutside,
		LeaderID: string(id), LeaderAddr: string(addr), Term: s.raft.CurrentTerm(),
		Applied: s.raft.AppliedIndex(), Servers: s.servers(), Age: s.ownView().Age, Site: s.site(),
	}
	if id != "" {
		out.LeaderName = nameOf(id)
	}
	out.Write = s.disk.speed.usual()
	out.Slow = out.Write >= s.disk.speed.slow
	if err := s.disk.problem(); err != nil {
		out.Trouble = err.Error()
	}
	inside := s.participating()
	for _, server := range out.Servers {
		if server.ID != out.ID || !inside {
			continue
		}
		switch {
		case s.raft.State() == raft.Leader:
			out.Role = RoleLeader
		case server.Voter:
			out.Role = RoleVoter
		default:
			out.Role = RoleNonVoter
		}
	}
	return out
}

func (s *Store) servers() []Server {
	var out []Server
	for _, server := range s.configuration().Servers {
		known := serverOf(server)
		known.Site = s.siteOf(known.ID)
		out = append(out, known)
	}
	return out
}

func serverOf(server raft.Server) Server {
	return Server{
		ID: string(server.ID), Name: nameOf(server.ID), Addr: string(server.Address), Voter: server.Suffrage == raft.Voter,
	}
}

// Status returns the status of the nodes that this client knows, in the order of its addresses. Nodes that do not
// answer are left out, and the error says which and why.
func (c *Client) Status(ctx context.Context) ([]Status, error) {
	var out []Status
	var failed error
	for _, addr := range c.addrs {
		answer, err := c.peers.ask(ctx, addr, request{Verb: verbStatus})
		if err != nil || answer.Status == nil {
			failed = errors.Join(failed, fmt.Errorf("status of %s: %w: %w", addr, dcs.ErrUnavailable, err))
			continue
		}
		out = append(out, *answer.Status)
	}
	return out, failed
}
