package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	choreTimeout = 10 * time.Second
	// choreRetry is the pause before a chore is done again.
	choreRetry = time.Second
	// courtesy is how long a chore is left to the client that is probably doing it.
	courtesy = 500 * time.Millisecond
)

// A chore is work that another store's server would do. It is due once the mirrors have shown it for a while. They may be
// stale, so do reads again.
type chore struct {
	id    string
	after time.Duration
	do    func(ctx context.Context) error
}

func (s *Store) chores() (all []chore) {
	state, pods, _ := s.mirrored(false)
	if state == nil {
		return nil
	}
	for id, l := range state.Leases {
		pulse := state.Pulse(id, pods)
		all = append(all, chore{fmt.Sprint("lease ", id, " ", pulse), l.TTL, func(ctx context.Context) error { return s.expire(ctx, id, pulse) }})
	}
	if state.Pending() {
		all = append(all, chore{"note " + state.Note.Nonce, courtesy, func(ctx context.Context) error {
			_, err := s.settled(ctx)
			return err
		}})
	}
	if s.cfg.Pod == "" {
		return all
	}
	all = append(all, s.toolChores(state)...)
	if state.Drifts() {
		all = append(all, chore{"versions", courtesy, func(ctx context.Context) error {
			_, err := s.update(ctx, false, func(c *layout.Change) (bool, error) { return c.Drifts(), nil })
			return err
		}})
	}
	wait := courtesy
	if state.Holder() == s.cfg.Pod {
		wait = 0
	}
	for name, pod := range pods.Items {
		if _, needed := s.untidy(state, pod); needed {
			all = append(all, chore{fmt.Sprint("pod ", name, " ", pod.Version), wait, func(ctx context.Context) error { return s.tidy(ctx, name) }})
		}
	}
	return all
}

// expire ends a lease that still has this pulse.
func (s *Store) expire(ctx context.Context, id events.LeaseID, pulse string) error {
	_, err := s.update(ctx, false, func(c *layout.Change) (_ bool, err error) {
		var pods layout.List
		l, exists := c.Leases[id]
		if l.Pod != "" && !c.Anchored(id) {
			pods, err = s.list(ctx, s.pods, "")
		}
		if err != nil || !exists || c.Pulse(id, pods) != pulse {
			return false, err
		}
		c.Expire(id)
		return true, nil
	})
	return err
}

// doChores runs until the store is closed. Chores run side by side, so that one that hangs delays no failover.
func (s *Store) doChores() {
	var (
		due          map[string]events.Instant // on the clock of contact
		busy, warned sync.Map
	)
	run := func(do func(context.Context) error) {
		ctx, cancel := context.WithTimeout(s.life, max(choreTimeout, s.requests(10)))
		defer cancel()
		if err := do(ctx); errors.Is(err, errForbidden) {
			if _, before := warned.LoadOrStore(err.Error(), true); !before {
				s.cfg.Log.Warn("can't maintain the cluster's objects", "err", err)
			}
		}
	}
	for s.life.Err() == nil {
		changed, chores := s.changes.Next(), s.chores()
		now, down := s.contact.clock(s.now) // after the mirrors were read, so that no TTL starts early
		if down {
			run(func(ctx context.Context) error { _, err := s.read(ctx, false); return err })
			routines.Pause(s.life, choreRetry/2)
			continue
		}
		was, wake := due, now.Add(time.Hour)
		due = map[string]events.Instant{}
		for _, c := range chores {
			at, known := was[c.id]
			if !known {
				at = now.Add(c.after)
			}
			if at <= now {
				if _, running := busy.LoadOrStore(c.id, true); !running {
					s.group.Start(func() { run(c.do); busy.Delete(c.id) })
				}
				at = now.Add(choreRetry)
			}
			due[c.id], wake = at, min(wake, at)
		}
		select {
		case <-changed:
		case <-time.After(wake.Sub(now)):
		case <-s.life.Done():
		}
	}
}

// contact keeps a clock that stands still while the API server doesn't answer. Nobody can renew in that time, so the end
// of an outage must not be the end of all leases. The clock never runs faster than the real one.
type contact struct {
	mu sync.Mutex
	// answered is the time of the last answer. since is when the current outage began, or 0. lost sums the earlier ones.
	answered, since events.Instant
	lost            time.Duration
}

// note records a request's outcome, and reports whether an outage has begun.
func (c *contact) note(sent, now events.Instant, answered bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case answered && c.since != 0:
		c.lost += max(0, now.Sub(c.since))
		fallthrough
	case answered:
		c.answered, c.since = now, 0
	case c.since == 0:
		c.since = max(sent, c.answered)
		return true
	}
	return false
}

// clock returns the time, which means nothing during an outage.
func (c *contact) clock(now func() events.Instant) (_ events.Instant, down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now().Add(-c.lost), c.since != 0
}

// bypass keeps the addresses of the API servers current.
func (s *Store) bypass() {
	for again := true; again; again = routines.Pause(s.life, 30*time.Second) {
		ctx, cancel := context.WithTimeout(s.life, choreTimeout)
		err := s.server.Bypass(ctx)
		cancel()
		if errors.Is(err, errForbidden) {
			s.cfg.Log.Warn("kubernetes.bypass_api_service is ignored", "err", err)
			return
		}
	}
}
