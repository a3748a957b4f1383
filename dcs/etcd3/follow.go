package etcd3

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// These are the timeouts and intervals of the watch.
const (
	// readMax limits each attempt at the read that precedes a watch.
	readMax = 3 * time.Second
	// resumeMin and resumeMax are the pauses before a watch is started over.
	resumeMin, resumeMax = 20 * time.Millisecond, time.Second
	// idleQuiets is after how many times Config.quiet an idle watch asks for a keepalive. It is only for a watch that dies
	// unnoticed: one whose server fails a call, such as the renewal in each loop_wait, moves at once.
	idleQuiets = 5
)

func (s *Store) startFollowing() {
	s.following.Do(func() { s.calls.Start(s.follow) })
}

// follow keeps the mirror up to date until the store is closed. It reads all keys, watches one server for changes, and
// starts over when the watch ends for any reason. So a fresh read bridges any gap (compaction, a new leader, a dead
// server).
func (s *Store) follow() {
	pause, checked := resumeMin, false
	for s.life.Err() == nil {
		ctx, cancel := context.WithTimeout(s.life, s.allow(readMax))
		now, err := s.read(ctx)
		cancel()
		if err == nil && !checked {
			checked = true
			s.calls.Start(s.checkVersion)
		}
		if err == nil {
			began := s.cfg.now()
			err = s.stream(now.revision)
			if s.cfg.now().Sub(began) > s.cfg.quiet {
				pause = resumeMin // the watch worked for a while, so reset the backoff
			}
		}
		if s.life.Err() != nil {
			return
		}
		s.log.Info("restarting the watch of etcd", "why", err)
		routines.Pause(s.life, pause)
		pause = min(2*pause, resumeMax)
	}
}

var (
	errNoKeepalive = errors.New("the server sent no keepalive")
	errOvertaken   = errors.New("calls go to another server now")
)

// stream applies one server's changes after a revision until it ends, and says why it did.
func (s *Store) stream(after events.Revision) error {
	e := s.pool.order()[0]
	prepared, err := e.prepared(s.life, s.login.Load())
	if err != nil {
		return err
	}
	ctx, wire := withWire(prepared)
	watcher := clientv3.NewWatcher(e.client)
	// Start at the revision that is already known, because servers report no progress before a watch's first revision.
	changes := watcher.Watch(ctx, s.cfg.Prefix, clientv3.WithPrefix(), clientv3.WithRev(int64(after)))
	err = s.apply(ctx, e, watcher, changes)
	wire.end(nil)
	if errors.Is(err, errNoKeepalive) {
		s.pool.failed(e, s.cfg.now())
	}
	return fmt.Errorf("etcd server %s: %w", e.url, errors.Join(err, watcher.Close()))
}

// apply processes watch responses until the server fails to answer even a keepalive request. Only events show how far a
// watch has come, so the revision in a response header is not used. In servers before 3.4.25 and 3.5.8, a progress
// notification may arrive before the events that it covers.
func (s *Store) apply(ctx context.Context, e *endpoint, watcher clientv3.Watcher, changes clientv3.WatchChan) error {
	idle := idleQuiets * s.cfg.quiet
	if s.cfg.Proxied {
		idle = s.cfg.quiet // calls succeed although the proxy has lost its own watch
	}
	quiet := time.NewTimer(idle)
	defer quiet.Stop()
	asked := false
	for {
		select {
		case r, open := <-changes:
			if !open {
				return context.Cause(ctx)
			}
			if err := s.take(e, r); err != nil {
				return err
			}
			asked = false
		case <-s.pool.moved:
			if s.pool.order()[0] != e {
				return errOvertaken
			}
			continue
		case <-quiet.C:
			if asked {
				return errNoKeepalive
			}
			// etcd's proxy does not support progress requests, and may have lost its own watch. Read the keys instead.
			limited, cancel := context.WithTimeout(ctx, s.allow(s.cfg.quiet))
			var err error
			if s.cfg.Proxied {
				err = s.unchanged(limited)
			} else {
				asked, err = true, watcher.RequestProgress(limited)
			}
			cancel()
			if err != nil {
				return fmt.Errorf("%w: %w", errNoKeepalive, err)
			}
		}
		quiet.Reset(idle)
		if asked {
			quiet.Reset(s.allow(s.cfg.quiet))
		}
	}
}

// unchanged reads the keys, and fails if it finds a change that the watch should have reported.
func (s *Store) unchanged(ctx context.Context) error {
	before, _, _ := s.mirror.view(0)
	now, err := s.read(ctx)
	if err == nil && !sameKeys(before.KVs, now.kvs) {
		err = errors.New("the watch missed a change")
	}
	return err
}

// take applies one answer of a watch.
func (s *Store) take(e *endpoint, r clientv3.WatchResponse) error {
	switch {
	case r.CompactRevision != 0:
		return fmt.Errorf("etcd has compacted changes that the watch missed, up to revision %d", r.CompactRevision)
	case r.Err() != nil:
		e.ticket.Store(nil) // the cause may be an expired token; the error text differs between versions
		return fmt.Errorf("%w: the watch was cancelled: %w", dcs.ErrUnavailable, r.Err())
	}
	if err := s.guard.admit(r.Header); err != nil {
		return err
	}
	changes := make([]change, 0, len(r.Events))
	for _, ev := range r.Events {
		changes = append(changes, change{s.entry(ev.Kv), ev.Type == clientv3.EventTypeDelete})
	}
	s.mirror.apply(changes)
	return nil
}
