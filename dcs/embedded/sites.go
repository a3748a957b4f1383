package embedded

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Sites are in neither the log nor the snapshots, so versions that know nothing of them can be in the same cluster. Each
// node tells its own site in its status, with those that it remembers of the other servers. So the site of a dead server
// stays known until all other nodes are down at the same time.

// These are the pauses between two rounds of asking for the sites: while a server has never answered, and afterwards.
const (
	askSitesSoon  = 10 * time.Second
	askSitesLater = time.Minute
)

// siteMemory holds this node's site, and the last known site of each server, by id.
type siteMemory struct {
	changed routines.Signal // signals a change of this node's own site

	mu    sync.Mutex // guards the rest
	own   events.Site
	known map[string]events.Site
}

// SetSite changes this node's site. A first site lengthens the timeouts, except the leader's lease, which raft cannot
// change while it runs.
func (s *Store) SetSite(site events.Site) {
	m := &s.sites
	m.mu.Lock()
	changed := m.own != site
	m.own = site
	m.mu.Unlock()
	if changed {
		m.changed.Raise()
	}
}

// Sites returns the last known site of each server, by name. It contacts no other node.
func (s *Store) Sites() map[string]events.Site {
	sites := map[string]events.Site{}
	for _, server := range s.servers() {
		sites[server.Name] = server.Site
	}
	return sites
}

// allow adds extra to a limit if this node has a site. It also does if the node was opened with one, because raft's
// timeouts must not be shorter than the leader's lease.
func (s *Store) allow(limit, extra time.Duration) time.Duration {
	if s.site() != "" {
		return limit + extra
	}
	return s.cfg.allow(limit, extra)
}

func (s *Store) site() events.Site { return s.siteOf(string(s.raftDir.id)) }

func (s *Store) siteOf(id string) events.Site {
	s.sites.mu.Lock()
	defer s.sites.mu.Unlock()
	if id == string(s.raftDir.id) {
		return s.sites.own
	}
	return s.sites.known[id]
}

// remember replaces what is known by the members' sites.
func (m *siteMemory) remember(members []Member) {
	known := make(map[string]events.Site, len(members))
	for _, member := range members {
		known[member.ID] = member.Site
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known = known
}

// completeSites sets each member's site to what it answered. One that didn't answer keeps the site that it has, or gets
// the one that another member remembers.
func completeSites(members []Member) {
	for i := range members {
		m := &members[i]
		if m.Status != nil {
			m.Site = m.Status.Site
			continue
		}
		for _, other := range members {
			if m.Site != "" || other.Status == nil {
				continue
			}
			if at := slices.IndexFunc(other.Status.Servers, func(s Server) bool { return s.ID == m.ID }); at >= 0 {
				m.Site = other.Status.Servers[at].Site
			}
		}
	}
}

// learnSites asks the other servers for their sites until ctx ends. A node without a site never asks.
func (s *Store) learnSites(ctx context.Context) {
	for {
		own, leaderChanged, health := s.sites.changed.Next(), s.leaderChanged.Next(), s.health.Next()
		var again <-chan time.Time
		if s.site() != "" {
			pause := askSitesLater
			if slices.ContainsFunc(s.askMembers(ctx), func(m Member) bool { return m.Status == nil && m.Site == "" }) {
				pause = askSitesSoon
			}
			again = time.After(pause)
		}
		select {
		case <-ctx.Done():
			return
		case <-own:
		case <-leaderChanged:
		case <-health:
		case <-again:
		}
	}
}
