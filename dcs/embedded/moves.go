package embedded

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
)

// A server that starts with another self_addr asks the leader to store that. If a majority has moved there is no leader, so
// nodes without one look for the servers' ids at their partners' addresses.

// hasMoved reports whether the configuration has another address for this node than self_addr.
func (s *Store) hasMoved() bool {
	own, ok := s.server(s.raftDir.id)
	return ok && string(own.Address) != s.cfg.SelfAddr
}

// announceMove goes through any node, because a leader that has the old address is not heard here.
func (s *Store) announceMove(ctx context.Context) {
	if !s.hasMoved() {
		return
	}
	var err error
	for _, addr := range s.cfg.members() {
		asking, cancel := context.WithTimeout(ctx, 3*helloMax)
		_, err = s.peers.ask(asking, addr, request{Verb: verbChange, Change: &change{Add: s.cfg.SelfAddr}, Relay: true})
		cancel()
		if err == nil {
			return
		}
	}
	s.quiet.warn("the store's cluster still has this node's former address; check raft.self_addr and raft.partner_addrs on all nodes",
		"", "self_addr", s.cfg.SelfAddr, "err", err)
}

// hasTwin reports whether the server still runs at its old address. The node at addr then has a copy of its directory, and the
// two would vote twice.
func (s *Store) hasTwin(ctx context.Context, server raft.Server, addr string) bool {
	h, err := s.ask(ctx, string(server.Address))
	return err == nil && h.ID == server.ID && h.Addr != addr
}

// moveMember stores a server's new address. It keeps its vote.
func (s *Store) moveMember(ctx context.Context, server raft.Server, addr string) error {
	if s.hasTwin(ctx, server, addr) {
		return fmt.Errorf("%w: it has a copy of the raft directory of %s, which is running", dcs.ErrRefused, server.Address)
	}
	set := func(id raft.ServerID, to raft.ServerAddress) error {
		return s.configure(ctx, func() raft.Future { return s.raft.AddNonvoter(id, to, 0, queueTime(ctx)) })
	}
	// Raft allows an address only once. Its former owner has moved too, and has only its id until it says where to.
	for _, other := range s.configuration().Servers {
		if string(other.Address) == addr {
			if err := set(other.ID, raft.ServerAddress(other.ID)); err != nil {
				return err
			}
		}
	}
	s.log.Info("a server of the store's cluster has moved", "id", string(server.ID), "from", string(server.Address), "to", addr)
	return set(server.ID, raft.ServerAddress(addr))
}
