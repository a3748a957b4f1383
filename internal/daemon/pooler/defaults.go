package pooler

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/daemon/link"
	"github.com/pgregent/regent/internal/health"
)

// PgBouncer gives each client the TimeZone, DateStyle and the like of its pool's first login to the server, and sets them in every
// session that it lends to that client. RECONNECT makes it forget them, which KILL, a restart of the server, and RELOAD in general
// don't. A client that is connected keeps its values even then.

// SetDefaults tells the sidecars the digest of those settings, or "" if it is not known.
func (h *Hub) SetDefaults(digest string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.defaults != digest {
		h.defaults = digest
		h.changed.Raise()
	}
}

// Evict has the sidecars disconnect the clients of a database, and forget its settings. It returns the poolers that have not
// confirmed that. A sidecar that connects later is not asked, because its clients may have begun to work by then.
func (h *Hub) Evict(ctx context.Context, database string) (missed []string) {
	id := rand.Text()
	h.change(func() { h.evict = link.Eviction{ID: id, Database: database} })
	h.await(ctx, func(r *link.Report) bool { return r.Evicted == id })
	h.change(func() {
		h.evict = link.Eviction{}
		for name, e := range h.roster {
			if r := h.connected(name); !e.Retired && !health.IsRouter(name) && (r == nil || r.Evicted != id) {
				missed = append(missed, name)
			}
		}
	})
	slices.Sort(missed)
	return missed
}

// refresh makes PgBouncer forget its settings if the leader has others, and carries out an eviction.
func (s *sidecar) refresh(ctx context.Context, leader *link.Notice) error {
	s.defaults = cmp.Or(s.defaults, leader.Defaults)
	outdated := leader.Defaults != "" && leader.Defaults != s.defaults
	evicts := leader.Evict.ID != "" && leader.Evict.ID != s.evicted
	if !outdated && !evicts || s.sweepUntil != 0 { // a sweep would kill the connections that RECONNECT has marked
		return nil
	}
	have, err := s.console.databases(ctx)
	if err != nil {
		return err
	}
	var replaced []string
	for name, database := range have {
		evicted := evicts && database["database"] == leader.Evict.Database
		if !leadsTo(database, leader) || !outdated && !evicted {
			continue
		}
		s.Log.Info("the pool forgets the settings that it has cached", "database", name, "disconnects_clients", evicted)
		if _, err := s.console.run(ctx, on("RECONNECT", name)); err != nil {
			return err
		}
		if evicted && database["paused"] == "0" { // an operator's pause is not ours to end
			replaced = append(replaced, name)
		}
	}
	if err := s.kill(ctx, replaced); err != nil {
		return err
	}
	s.defaults, s.evicted = cmp.Or(leader.Defaults, s.defaults), cmp.Or(leader.Evict.ID, s.evicted)
	return nil
}

// defaultsComment begins the last line of the included file. It passes the digest on to the next sidecar.
const defaultsComment = "; defaults "

func (s *sidecar) defaultsLine() string {
	if s.defaults == "" {
		return ""
	}
	return defaultsComment + s.defaults + "\n"
}

func defaultsIn(path string) string {
	text, _ := readOwn(path) // the next attempt to write it reports the error
	_, digest, _ := strings.Cut(text, "\n"+defaultsComment)
	return strings.TrimSpace(digest)
}
