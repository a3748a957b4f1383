package embedded

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Leadership does not move to a voter that misses a server which the leader reaches. That server would need a detour, and
// an older version takes none.

// reachLimit is how long a node waits for the others when it checks which of them it reaches. It is half of what the
// leader waits for that node.
const reachLimit = (askVoter + siteDetour) / 2

// reaches returns the names of the servers that answer this node now, including its own.
func (s *Store) reaches(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	servers := s.servers()
	names := make([]string, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		if server.ID == string(s.raftDir.id) {
			names[i] = server.Name
			continue
		}
		wg.Go(func() {
			if _, err := s.ask(ctx, server.Addr); err == nil {
				names[i] = server.Name
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// askReach returns the status of the voters that could lead without cutting a server off, and nil for the others.
func (s *Store) askReach(ctx context.Context, voters []raft.Server) []*Status {
	var own []string
	var wg sync.WaitGroup
	wg.Go(func() { own = s.reaches(ctx) })
	answers := s.askStatus(ctx, voters, true)
	wg.Wait()
	return only(answers, func(st *Status) bool { return !slices.ContainsFunc(own, st.misses) })
}

// misses reports whether the node says that it does not reach the server of that name. An older version says nothing.
func (st *Status) misses(name string) bool {
	return st.Reaches != nil && !slices.Contains(st.Reaches, name) &&
		slices.ContainsFunc(st.Servers, func(s Server) bool { return s.Name == name })
}

// only returns a copy of the answers, with nil in place of those that are not to be kept.
func only(answers []*Status, keep func(*Status) bool) []*Status {
	kept := make([]*Status, len(answers))
	for i, st := range answers {
		if st != nil && keep(st) {
			kept[i] = st
		}
	}
	return kept
}
