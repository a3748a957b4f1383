package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	var answers []string // the one that knows the reason need not be the last
	for _, addr := range s.cfg.members() {
		asking, cancel := context.WithTimeout(ctx, 3*helloMax)
		_, err := s.peers.ask(asking, addr, request{Verb: verbChange, Change: &change{Add: s.cfg.SelfAddr}, Relay: true})
		cancel()
		if err == nil {
			return
		}
		answers = append(answers, addr+": "+err.Error())
	}
	s.quiet.warn("the store's cluster still has this node's former address; check raft.self_addr and raft.partner_addrs on all nodes",
		"", "self_addr", s.cfg.SelfAddr, "err", strings.Join(answers, "; "))
}

// whyNotMoved returns why the node at addr may not take the server's place, or "". It could have a copy of the server's directory,
// and the two would vote twice. Silence at the old address proves nothing, so then the operator's list must have dropped that.
func (s *Store) whyNotMoved(ctx context.Context, server raft.Server, addr string) string {
	old, listed := string(server.Address), s.cfg.members()
	h, err := s.ask(ctx, old)
	switch {
	case err == nil && h.ID == server.ID && h.Addr == addr: // both addresses lead to it
		return ""
	case err == nil && h.ID == server.ID:
		return fmt.Sprintf("it has a copy of the raft directory of %s, which is running", old)
	case !slices.Contains(listed, addr) || err != nil && slices.Contains(listed, old):
		return fmt.Sprintf("it has the raft directory of %s, or a copy. If that node has moved, change its address in raft.partner_addrs "+
			"of %s too, and restart the agent there", old, s.cfg.Name)
	}
	return ""
}

// impostor reports whether a candidate has a server's id, at an address that this node has not accepted for it.
func (t *transport) impostor(candidate *raft.RPCHeader, known raft.Configuration) bool {
	return slices.ContainsFunc(known.Servers, func(server raft.Server) bool {
		to, _ := t.moved.Load(server)
		addr := raft.ServerAddress(candidate.Addr)
		return server.ID == raft.ServerID(candidate.ID) && server.Address != addr && to != addr
	})
}

// errMoving drops an answer to a request for a server's former address. Raft would count it by reading that server's entry without
// a lock, while its leader's loop replaces the entry. It sends the request again, to the new address.
var errMoving = errors.New("the server's address is changing")

// moveMember stores a server's new address. It keeps its vote.
func (s *Store) moveMember(ctx context.Context, server raft.Server, addr string) error {
	if why := s.whyNotMoved(ctx, server, addr); why != "" {
		return fmt.Errorf("%w: %s", dcs.ErrRefused, why)
	}
	set := func(was raft.Server, to raft.ServerAddress) error {
		key := string(was.ID) + idSeparator + string(was.Address)
		s.transport.moving.Store(key, true)
		defer s.transport.moving.Delete(key)
		return s.configure(ctx, func() raft.Future { return s.raft.AddNonvoter(was.ID, to, 0, queueTime(ctx)) })
	}
	// Raft allows an address only once. Its former owner has moved too, and has only its id until it says where to.
	for _, other := range s.configuration().Servers {
		if string(other.Address) == addr {
			if err := set(other, raft.ServerAddress(other.ID)); err != nil {
				return err
			}
		}
	}
	s.log.Info("a server of the store's cluster has moved", "id", string(server.ID), "from", string(server.Address), "to", addr)
	return set(server, raft.ServerAddress(addr))
}
