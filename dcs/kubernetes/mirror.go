package kubernetes

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// maxLag is how long a watch may lack a version that another request has shown. A watch can stall without an error.
	maxLag = 3 * time.Second
	// relistEvery is the least time between two lists for a watch, and listTimeout is the timeout of each.
	relistEvery = time.Second
	listTimeout = 15 * time.Second
)

// A mirror is the newest known list of a resource. Its watch and every whole list feed it.
type mirror struct {
	of      selection
	changes *routines.Signal

	mu   sync.Mutex // guards the rest
	list layout.List
	// current is when the last list was requested.
	current events.Instant
	// watched is how far the watch has come, and restart ends it. timed is set while it owes a version.
	watched events.Revision
	restart context.CancelFunc
	timed   bool
}

func (m *mirror) get() (layout.List, events.Instant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list, m.current
}

func (m *mirror) load(list layout.List, sent events.Instant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = max(m.current, sent)
	if list.Revision > m.list.Revision {
		m.list = list
		m.changes.Raise()
	}
}

func (m *mirror) apply(o layout.Object, gone bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watched = o.Version
	if o.Version <= m.list.Revision {
		return
	}
	m.list = layout.List{Revision: o.Version, Items: maps.Clone(m.list.Items)}
	m.list.Items[o.Name] = o
	if gone {
		delete(m.list.Items, o.Name)
	}
	m.changes.Raise()
}

// expect restarts the watch unless it shows this version within maxLag, and the time that it may need to open.
func (m *mirror) expect(version events.Revision, opening time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.restart == nil || m.timed || version <= m.watched {
		return
	}
	m.timed = true
	time.AfterFunc(maxLag+opening, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.timed = false
		if m.watched < version {
			m.restart()
		}
	})
}

// follow feeds a mirror until the store is closed. If only the watch fails, the lists make it poll.
func (s *Store) follow(m *mirror) {
	warned := false
	for s.life.Err() == nil {
		began := s.now()
		err := s.listAndWatch(m)
		forbidden := errors.Is(err, errForbidden)
		if forbidden && !warned {
			s.cfg.Log.Warn("can't watch the cluster", "err", err)
		}
		warned = forbidden
		routines.Pause(s.life, relistEvery-s.now().Sub(began))
	}
}

func (s *Store) listAndWatch(m *mirror) error {
	listing, cancel := context.WithTimeout(s.life, listTimeout)
	defer cancel()
	list, err := s.list(listing, m, "")
	if err != nil {
		return err
	}
	watching, restart := context.WithCancel(s.life)
	defer restart()
	m.mu.Lock()
	m.watched, m.restart = list.Revision, restart
	m.mu.Unlock()
	return s.server.Watch(watching, m.of, list.Revision, m.apply)
}
