package pooler

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/link"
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
	if s.seen.Name != leader.Name || s.seen.Timeline == 0 { // a reload to another address makes it forget
		s.seen = *leader
	}
	// After a restore the leader is polled at first, which tells its timeline and no Defaults.
	outdated := leader.Defaults != "" && leader.Defaults != s.defaults || leader.Timeline != 0 && leader.Timeline != s.seen.Timeline
	// An eviction waits for the end of a pause, whose note it would replace.
	evicts := leader.Evict.ID != "" && leader.Evict.ID != s.evicted && s.paused == nil
	if !outdated && !evicts || s.sweepUntil != 0 { // a sweep would kill the connections that RECONNECT has marked
		return nil
	}
	// SHOW DATABASES hides a database of the "*" line while that has no connection, but its settings stay cached.
	err := s.console.betweenLogins(ctx, func() error {
		for _, name := range s.names() {
			if _, err := s.console.run(ctx, on("RECONNECT", name)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		s.loaded = ""
		return err
	}
	s.Log.Info("the pools have forgotten the settings that they had cached")
	have, err := s.console.databases(ctx)
	if err != nil {
		return err
	}
	var replaced []string
	for name, database := range have { // an operator's pause is not ours to end
		if evicts && database["database"] == leader.Evict.Database && leadsTo(database, leader) && database["paused"] == "0" {
			s.Log.Info("the database was replaced; its clients have to connect again", "database", name)
			replaced = append(replaced, name)
		}
	}
	if err := s.kill(ctx, replaced); err != nil {
		return err
	}
	s.defaults, s.seen = cmp.Or(leader.Defaults, s.defaults), *leader
	if evicts {
		s.evicted = leader.Evict.ID
	}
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
