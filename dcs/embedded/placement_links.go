package embedded

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A node can use the store only while it reaches raft's leader. If a single link between two sites fails, the leader may
// keep its majority, and the nodes at the other end cannot elect another one. So a leader with a site hands over to a
// voter that reaches a server which it does not reach itself.
//
// No move of any kind goes to a voter that is known to miss a server which the leader reaches. So leadership does not
// come back while the link is down.

// reachLimit is how long a node waits for the others when it checks which of them it reaches. It is half of what the
// leader waits for that node.
const reachLimit = (askVoter + siteDetour) / 2

// silent returns the names of the servers that have accepted nothing from this leader for as long as a request of raft
// may take. It is empty on a node without a site.
func (s *Store) silent() (names []string) {
	leadership, limit := s.current(), requestLimit(s.cfg.Timings)
	if leadership == nil || s.site() == "" || s.cfg.now().Sub(leadership.origin) < limit {
		return nil
	}
	for _, server := range s.configuration().Servers {
		if server.ID != s.raftDir.id && !s.transport.pacing.heardSince(server.ID, leadership.term, time.Now().Add(-limit)) {
			names = append(names, nameOf(server.ID))
		}
	}
	return names
}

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

// askReach returns the status of the voters that could lead without cutting a server off. Those that reach a silent
// server which this leader does not reach are also in better, if they have a site. One without would not check the links
// before it passed the leadership on. Both have nil for the other voters.
func (s *Store) askReach(ctx context.Context, voters []raft.Server) (answers, better []*Status) {
	if s.site() == "" {
		return s.askStatus(ctx, voters, false), make([]*Status, len(voters))
	}
	var own []string
	var wg sync.WaitGroup
	wg.Go(func() { own = s.reaches(ctx) })
	answers = s.askStatus(ctx, voters, true)
	wg.Wait()
	lost := slices.DeleteFunc(s.silent(), func(name string) bool { return slices.Contains(own, name) })
	answers = only(answers, func(st *Status) bool { return !slices.ContainsFunc(own, st.misses) })
	return answers, only(answers, func(st *Status) bool {
		return st.Site != "" && slices.ContainsFunc(lost, func(name string) bool { return slices.Contains(st.Reaches, name) })
	})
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

// fittestAnywhere is fittest for the best site that has a healthy voter. The lock holder's node comes last.
func (l layout) fittestAnywhere(voters []raft.Server, answers []*Status, h health) (best raft.Server, found bool) {
	if best, found = l.fittestAbove(withHolder, voters, answers, h); found {
		return best, true
	}
	if best, found = fittest(voters, only(answers, func(st *Status) bool { return st.Name != string(l.holder) }), h); found {
		return best, true
	}
	return fittest(voters, answers, h)
}
