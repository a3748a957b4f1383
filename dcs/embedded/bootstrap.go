package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
)

// This file bootstraps a Raft cluster without ever creating two.
//
// Every node sends a hello to every other node in its member list. The cluster is created only if all have answered,
// all have the same list, and none has ever had raft state. Each node then writes the same first entry by itself: the
// sorted servers, with the ids that they exchanged and keep in their directories. Because the entry is the same, it
// does not matter which node writes it first, or whether one dies in between.
//
// A node with an empty directory that finds an existing cluster does not change it. If the cluster's configuration has
// its id, the node missed the bootstrap, and the leader will send it the log. If not, its directory was lost, and it is
// now a different server. It uses the store through the others, and logs what an operator has to do.

const (
	helloEvery = 200 * time.Millisecond
	helloMax   = time.Second
	// helloSlow is the interval after hellos have had no result for a while. A node that is added to an existing cluster
	// learns that from the leader, not from hellos.
	helloSlow = 2 * time.Second
)

// findCluster runs while this node is not part of a cluster.
func (s *Store) findCluster(ctx context.Context) {
	every := helloEvery
	for {
		leaderChanged := s.leaderChanged.Next()
		if s.participating() {
			break
		}
		found := s.askAround(ctx)
		if ctx.Err() != nil {
			return
		}
		s.missing.Store(found.missing)
		switch {
		case found.cluster != nil:
			s.meet(*found.cluster)
		case found.missing != "":
			s.quiet.info("waiting for all members before the store's cluster is created", found.missing, "reason", found.missing)
		default:
			s.bootstrap(found.servers)
		}
		select {
		case <-ctx.Done():
		case <-leaderChanged:
		case <-time.After(every):
		}
		every = min(every*5/4, helloSlow)
	}
}

// findings is the result of one round of hellos. Exactly one field is set.
type findings struct {
	// cluster is the answer of a peer that knows a cluster.
	cluster *hello
	// missing says why a cluster cannot be created yet.
	missing string
	// servers is set if all members answered and none has a cluster.
	servers []raft.Server
}

func (s *Store) askAround(ctx context.Context) findings {
	partners := s.cfg.partners()
	answers := make([]hello, len(partners))
	failures := make([]error, len(partners))
	var wg sync.WaitGroup
	for i, addr := range partners {
		wg.Go(func() { answers[i], failures[i] = s.ask(ctx, addr) })
	}
	wg.Wait()
	for i := range answers {
		if failures[i] == nil && len(answers[i].Servers) > 0 {
			return findings{cluster: &answers[i]}
		}
	}
	servers := []raft.Server{{ID: s.raftDir.id, Address: raft.ServerAddress(s.cfg.SelfAddr)}}
	var missing []string
	for i, addr := range partners {
		why := s.objection(answers[i], failures[i], addr, servers)
		if why != "" {
			missing = append(missing, addr+": "+why)
			continue
		}
		servers = append(servers, raft.Server{ID: answers[i].ID, Address: raft.ServerAddress(addr)})
	}
	if len(missing) > 0 {
		return findings{missing: strings.Join(missing, "; ")}
	}
	if !s.raftDir.fresh {
		// This node has raft state but no configuration. Only a leader that knows it can bring it in.
		return findings{missing: "this node has voted in a cluster that it doesn't know"}
	}
	return findings{servers: servers}
}

// objection returns why a partner's answer prevents creating the cluster, or "".
func (s *Store) objection(h hello, failure error, addr string, known []raft.Server) string {
	switch {
	case failure != nil && settingsError(failure):
		return failure.Error()
	case failure != nil:
		return "doesn't answer"
	case h.Addr != addr:
		return fmt.Sprintf("calls itself %s: spell addresses the same everywhere", h.Addr)
	case !slices.Equal(h.Members, s.cfg.members()):
		return fmt.Sprintf("has another member list: %s; this node's: %s", strings.Join(h.Members, ", "), strings.Join(s.cfg.members(), ", "))
	case !h.Fresh:
		return "has voted in a cluster that it doesn't know"
	}
	for _, other := range known {
		if nameOf(other.ID) == nameOf(h.ID) {
			return fmt.Sprintf("has the same name as %s: names must differ", other.Address)
		}
	}
	return ""
}

func (s *Store) ask(ctx context.Context, addr string) (hello, error) {
	ctx, cancel := context.WithTimeout(ctx, helloMax)
	defer cancel()
	answer, err := s.peers.ask(ctx, addr, request{Verb: verbHello})
	if err == nil && answer.Hello == nil {
		err = fmt.Errorf("%w: an empty answer", dcs.ErrUnavailable)
	}
	if err != nil {
		return hello{}, err
	}
	return *answer.Hello, nil
}

func (s *Store) hello() hello {
	_, leader := s.raft.LeaderWithID()
	return hello{
		Leader: leader,
		ID:     s.raftDir.id, Addr: s.cfg.SelfAddr, Members: s.cfg.members(),
		Fresh:   s.raftDir.fresh && s.raft.LastIndex() == 0,
		Servers: s.servers(), Replaced: s.raftDir.replaced,
	}
}

// bootstrap writes the first entry. It is fine if the entry already exists.
func (s *Store) bootstrap(servers []raft.Server) {
	slices.SortFunc(servers, func(a, b raft.Server) int { return strings.Compare(string(a.Address), string(b.Address)) })
	err := s.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		s.quiet.warn("cannot create the store's cluster", "", "err", err)
		return
	}
	s.log.Info("created the store's cluster", "members", len(servers), "self", string(s.raftDir.id))
}

// meet logs what it means for this node that a peer knows a cluster.
func (s *Store) meet(h hello) {
	for _, server := range h.Servers {
		if server.ID == string(s.raftDir.id) {
			s.quiet.info("found the store's cluster, which knows this node; waiting for its leader", "", "through", h.Addr)
			return
		}
	}
	for _, server := range h.Servers {
		if server.Name == string(s.cfg.Name) {
			s.quiet.warn("this node's raft directory is new, and the cluster knows another server under its name: it can't vote in the "+
				"old one's place, and uses the store through the others. Remove the old id and add the new one (regent raft "+
				"member remove, regent raft member add)", "", "old", server.ID, "new", string(s.raftDir.id))
			return
		}
	}
	s.quiet.warn("the store's cluster exists and doesn't know this node: it uses the store through the others. "+
		"Add it (regent raft member add) if it should vote", "", "new", string(s.raftDir.id), "through", h.Addr)
}
