package embedded

import (
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
)

// View implements dcs.Store. A linearizable view is a log entry. Every cheaper proof of leadership relies on answers
// that may have waited in a buffer while this process was frozen (safety rule S24).
func (s *Store) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	if c == dcs.Local {
		if err := s.alive(ctx); err != nil {
			return dcs.View{}, fmt.Errorf("view: %w", err)
		}
		if s.participating() {
			return s.localView(), nil
		}
		return s.outside.localView(ctx)
	}
	asked := s.cfg.now()
	r, err := s.propose(ctx, kv.Command{V: kv.Version, Op: kv.OpRead})
	if err != nil {
		return dcs.View{}, err
	}
	return viewOf(r, asked, s.cfg.now()), nil
}

func viewOf(r kv.Result, asked, now events.Instant) dcs.View {
	return dcs.View{Revision: r.Revision, KVs: r.Content, Age: now.Sub(asked), At: now}
}

// localView returns the newest view that this node has.
func (s *Store) localView() dcs.View { return s.borrowed.or(s.ownView()) }

// ownView returns this node's copy, with the time since it was last known to be up to date.
func (s *Store) ownView() dcs.View {
	// Take the age first, so that the content can only be newer than the age says.
	now := s.cfg.now()
	since, ok := s.knownSince()
	v := s.replica.content()
	v.At, v.Age = now, -1
	if ok {
		v.Age = max(0, now.Sub(since))
	}
	return v
}

// knownSince returns when this node was last known to hold every committed entry. On the leader that is when its newest
// committed entry was proposed. On a follower it is when the leader last reported a commit index that has been applied
// here.
func (s *Store) knownSince() (events.Instant, bool) {
	at, ok := s.transport.heard.since(s.applied())
	if quorum := events.Instant(s.quorumAt.Load()); quorum > at {
		at, ok = quorum, true
	}
	return at, ok
}

// applied is the last entry that this node's copy holds.
func (s *Store) applied() uint64 { return s.replica.queued.bound(s.raft.AppliedIndex()) }

// Watch implements dcs.Store.
func (s *Store) Watch(ctx context.Context) (<-chan dcs.View, error) {
	out := make(chan dcs.View)
	started := s.futures.Start(func() {
		defer close(out)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.life, cancel)()
		s.feed(ctx, out)
	})
	if !started {
		return nil, fmt.Errorf("watch: %w: the store is closed", dcs.ErrUnavailable)
	}
	return out, nil
}

// feed sends local views while this node is inside the cluster, and views from other nodes while it is outside.
func (s *Store) feed(ctx context.Context, out chan<- dcs.View) {
	var sent events.Revision
	for ctx.Err() == nil {
		inside := s.participating()
		side := s.side.Load()
		phase, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(side.over, cancel)
		switch {
		case inside != side.inside: // it has just changed
		case inside:
			sent = s.feedLocal(phase, sent, out)
		default:
			sent = s.outside.feed(phase, sent, out)
			<-phase.Done() // feed returns at once if there are no other nodes
		}
		stop()
		cancel()
	}
}

// freshCheck is how often a watch checks whether a first contact with the leader has made its view's age known. After
// that it stops polling.
const freshCheck = 50 * time.Millisecond

// feedLocal sends this node's view at once and after every change, and once more when
// its age becomes known. It sends nothing older than the revision from, and returns the
// last revision that it sent.
func (s *Store) feedLocal(ctx context.Context, from events.Revision, out chan<- dcs.View) events.Revision {
	sent := from
	first, known := true, false
	for {
		changed := s.replica.changed.Next()
		v := s.localView()
		send := out
		if v.Revision < from || (!first && v.Revision == sent && (known || v.Age < 0)) {
			send = nil
		}
		var poll <-chan time.Time
		if !known {
			poll = time.After(freshCheck)
		}
		select {
		case send <- v:
			first, sent, known = false, v.Revision, known || v.Age >= 0
		case <-changed:
		case <-poll:
		case <-ctx.Done():
			return sent
		}
	}
}
