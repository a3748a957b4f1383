package live

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/sandbox"
)

// storeFaults injects faults into a store's servers, or into the voters of the embedded store.
type storeFaults interface {
	// stop makes the store unavailable, and run undoes that.
	stop(ctx context.Context) error
	run(ctx context.Context) error
	// moveLeader makes another server the store's leader.
	moveLeader(ctx context.Context) error
	// lose kills a minority or a majority of the servers, restore starts them again.
	lose(ctx context.Context, share string) error
	restore(ctx context.Context) error
}

// storeFaults returns the implementation for this run's store.
func (r *run) storeFaults() storeFaults {
	if r.key.store.OnKubernetes() {
		return apiServer{servers{r}}
	}
	if r.Stores != nil {
		return servers{r}
	}
	return voters{r}
}

// servers implements storeFaults for etcd and Consul.
type servers struct{ r *run }

func (s servers) stop(context.Context) error { return s.r.eachServer((*sandbox.StoreServer).Freeze) }
func (s servers) run(context.Context) error  { return s.r.eachServer((*sandbox.StoreServer).Thaw) }

func (s servers) moveLeader(ctx context.Context) error {
	_, _, err := s.r.Stores.MoveLeader(ctx)
	return err
}

// lose spares the server that the primary's agent contacts first, because with Consul each member uses only one server.
func (s servers) lose(_ context.Context, share string) error {
	all := s.r.Stores.Members
	serverOf := func(name string) *sandbox.StoreServer {
		return all[slices.Index(s.r.Cluster.Nodes(), s.r.names[name])%len(all)]
	}
	for _, name := range standbysFromTheLast(s.r.script.Members) {
		server := serverOf(name)
		if server == serverOf("primary") || slices.Contains(s.r.lostServers, server) || len(s.r.lostServers) == shareOf(share, len(all)) {
			continue
		}
		if err := server.Kill(); err != nil {
			return err
		}
		s.r.lostServers = append(s.r.lostServers, server)
	}
	return nil
}

// shareOf is the largest minority, or the smallest majority, of an odd number.
func shareOf(share string, all int) int {
	if share == "majority" {
		return all/2 + 1
	}
	return all / 2
}

// standbysFromTheLast has the synchronous standby last, so that a minority does not include it.
func standbysFromTheLast(members int) []string {
	names := memberNames(members)[1:]
	slices.Reverse(names)
	return names
}

func (s servers) restore(ctx context.Context) error {
	if len(s.r.lostServers) == 0 {
		return errors.New("no server was lost")
	}
	for _, m := range s.r.lostServers {
		if err := m.Start(); err != nil {
			return err
		}
	}
	s.r.lostServers = nil
	return s.r.Stores.Await(ctx)
}

// voters implements storeFaults for the embedded store, whose voters are the agents.
type voters struct{ r *run }

// stop kills enough standbys' agents that the primary's agent has no quorum.
func (v voters) stop(ctx context.Context) error { return v.lose(ctx, "majority") }
func (v voters) run(ctx context.Context) error  { return v.restore(ctx) }

func (v voters) lose(_ context.Context, share string) error {
	var err error
	for _, name := range standbysFromTheLast(v.r.script.Members)[:shareOf(share, v.r.script.Members)] {
		v.r.names[name].PowerOff()
		err = errors.Join(err, v.r.names[name].KillAgent())
	}
	return err
}

func (v voters) restore(ctx context.Context) error {
	var err error
	for _, name := range memberNames(v.r.script.Members)[1:] {
		err = errors.Join(err, powerOn(ctx, v.r.names[name]))
	}
	return err
}

// moveLeader kills the agent that is the Raft leader. The agent is restarted, and the others elect a new leader.
func (v voters) moveLeader(ctx context.Context) error {
	n, err := v.r.raftLeader(ctx)
	if err != nil {
		return err
	}
	return n.KillAgent()
}

// raftLeader returns the Raft leader, waiting for an election to end if necessary.
func (r *run) raftLeader(ctx context.Context) (n *sandbox.Node, err error) {
	err = await(ctx, func(ctx context.Context) (err error) {
		n, err = r.Cluster.RaftLeader(ctx)
		return err
	})
	return n, err
}

// primaryLeadsRaft switches over until the primary also leads raft. It may take several tries, because the store moves its
// leader away from the primary (S18).
func primaryLeadsRaft(c call) error {
	for {
		// Until a replica streams, only the primary has its latest WAL, and the others would wait for it after a crash.
		primary, err := c.Cluster.AwaitStreaming(c.ctx)
		if err != nil {
			return err
		}
		leader, err := c.raftLeader(c.ctx)
		if err != nil {
			return err
		}
		if leader != primary {
			if _, err := primary.Switchover(c.ctx, primary.Name(), leader.Name()); err != nil {
				return err
			}
			continue
		}
		for name, n := range c.names {
			if n == primary {
				c.names[name], c.names["primary"] = c.names["primary"], primary
				break
			}
		}
		return nil
	}
}

func killStore(c call) error {
	return c.eachServer(func(s *sandbox.StoreServer) error {
		c.lostServers = append(c.lostServers, s)
		return s.Kill()
	})
}

// whileStoreIsDown returns a step that changes the files of a server. The change gets the directory for a copy of them.
func whileStoreIsDown(change func(s *sandbox.StoreServer, copy string) error) func(call) error {
	return func(c call) error {
		c.lostServers = nil
		return c.eachServer(func(s *sandbox.StoreServer) error {
			return errors.Join(s.Kill(), change(s, filepath.Join(c.Cluster.Dir(), "store-copy")), s.Start(), s.Await(c.ctx))
		})
	}
}
