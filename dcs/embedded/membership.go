package embedded

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A node is inside the cluster while the cluster's configuration has its server id. It is outside before it is added
// and after it is removed, and then uses the store through the others. A node's own view of this decides only how it
// reaches the store. Raft alone decides whose vote counts.

// phase is a period inside or outside the cluster. over ends with the phase, or when the store is closed.
type phase struct {
	inside bool
	over   context.Context
	end    context.CancelFunc
}

// enter begins a new phase, unless the node is already on that side.
func (s *Store) enter(inside bool) {
	s.entering.Lock()
	defer s.entering.Unlock()
	old := s.side.Load()
	if old != nil && old.inside == inside {
		return
	}
	next := &phase{inside: inside}
	next.over, next.end = context.WithCancel(s.life)
	s.side.Store(next)
	if old != nil {
		old.end()
	}
}

// participating reports whether this node is inside.
func (s *Store) participating() bool {
	if s.side.Load().inside {
		return true
	}
	if !s.named() {
		return false
	}
	if s.expelled.Load() {
		if _, leader := s.raft.LeaderWithID(); leader == "" {
			return false
		}
		s.expelled.Store(false) // a leader contacts it, so it is a server after all
	}
	s.enter(true)
	return true
}

// named reports whether this node is in the newest configuration that it has received.
func (s *Store) named() bool {
	_, ok := s.server(s.raftDir.id)
	return ok
}

func (s *Store) server(id raft.ServerID) (raft.Server, bool) {
	for _, server := range s.configuration().Servers {
		if server.ID == id {
			return server, true
		}
	}
	return raft.Server{}, false
}

// membership tracks whether this node is inside or outside the cluster, until ctx ends.
func (s *Store) membership(ctx context.Context) {
	for ctx.Err() == nil {
		s.findCluster(ctx)
		s.stay(ctx)
	}
}

// stay returns when this node has been removed. A node may miss its own removal. It then no longer hears from a leader,
// and learns from a partner that it is not in the configuration.
func (s *Store) stay(ctx context.Context) {
	for ctx.Err() == nil {
		leaderChanged := s.leaderChanged.Next()
		if !s.named() {
			s.leave(false)
			return
		}
		var recheck <-chan time.Time
		if _, leader := s.raft.LeaderWithID(); leader == "" || s.hasMoved() {
			recheck = time.After(helloSlow)
		}
		select {
		case <-ctx.Done():
		case <-leaderChanged:
		case <-recheck:
			if s.missed(ctx) {
				s.leave(true)
				return
			}
			s.announceMove(ctx)
		}
	}
}

// missed reports whether a partner has a leader and a configuration without this node. It also notes the partners that have moved.
func (s *Store) missed(ctx context.Context) bool {
	for _, addr := range s.cfg.partners() {
		h, err := s.ask(ctx, addr)
		if err != nil {
			continue
		}
		if server, ok := s.server(h.ID); ok && string(server.Address) != h.Addr && s.whyNotMoved(ctx, server, h.Addr) == "" {
			s.transport.moved.Store(server, raft.ServerAddress(h.Addr))
		}
		if h.Leader != "" && len(h.Servers) > 0 &&
			!slices.ContainsFunc(h.Servers, func(server Server) bool { return server.ID == string(s.raftDir.id) }) {
			return true
		}
	}
	return false
}

func (s *Store) leave(untold bool) {
	s.expelled.Store(untold)
	s.enter(false)
	s.log.Warn("this node was removed from the store's cluster: it has no vote, and uses the store through the others. "+
		"To let it vote again, stop it, remove its raft directory, start it, and add it (regent raft member add)",
		"self", string(s.raftDir.id))
}
