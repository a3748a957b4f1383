package consul

import (
	"context"
	"fmt"
	"sort"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// View implements dcs.Store.
func (s *Store) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	if c == dcs.Local {
		return s.localView(ctx)
	}
	if err := s.barrier(ctx, "view"); err != nil {
		return dcs.View{}, err
	}
	return s.read(ctx, "view")
}

// barrierKey never exists.
const barrierKey = "regent/barrier"

// barrier writes a log entry that changes nothing, and returns when the current Consul leader has applied it. A
// consistent read alone proves less. It relies on heartbeats, and the answer to one may have waited in a buffer while
// the leader was frozen (safety rule S24). A majority that accepts a write cannot be out of date.
func (s *Store) barrier(ctx context.Context, op string) error {
	if err := s.alive(ctx, op); err != nil {
		return err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	nothing := api.TxnOps{{KV: &api.KVTxnOp{Verb: api.KVDelete, Key: s.base + barrierKey}}}
	done, answer, _, err := s.client.Txn().Txn(nothing, s.query(ctx))
	if err != nil {
		return classify(op, reads, err)
	}
	if !done {
		_, err := refusal(answer.Errors, nil)
		return err
	}
	return nil
}

// read makes a consistent read of the whole prefix. The Consul leader confirms its leadership with a majority before it
// answers. The view's age is counted from before the request.
func (s *Store) read(ctx context.Context, op string) (dcs.View, error) {
	if err := s.alive(ctx, op); err != nil {
		return dcs.View{}, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	v, _, err := s.list(ctx, op, s.consistent(ctx))
	return v, err
}

// list reads the whole prefix, and also returns its index.
func (s *Store) list(ctx context.Context, op string, q *api.QueryOptions) (dcs.View, uint64, error) {
	sent, floor := s.cfg.Now(), s.seen.floor()
	pairs, meta, err := s.client.KV().List(s.base, q)
	if err != nil {
		return dcs.View{}, 0, classify(op, reads, err)
	}
	if err := s.whole(ctx, op, pairs, meta); err != nil {
		return dcs.View{}, 0, err
	}
	if q.AllowStale {
		v := s.viewOf(pairs, events.Revision(meta.LastIndex))
		v.At, v.Age = s.cfg.Now(), -1
		return v, meta.LastIndex, nil
	}
	if err := s.sameStore(ctx, op, meta, floor); err != nil {
		return dcs.View{}, 0, err
	}
	v := s.viewOf(pairs, max(events.Revision(meta.LastIndex), floor))
	// A change wakes a server that waits, which confirms its leadership before it answers. So that answer was current when
	// it was sent. An answer that came without a change may be as old as the request.
	v.At = s.cfg.Now()
	if q.WaitIndex == 0 || meta.LastIndex <= q.WaitIndex {
		v.Age = v.At.Sub(sent)
	}
	s.seen.note(v.Revision)
	return v, meta.LastIndex, nil
}

// sameStore rejects a consistent read from servers that have lost their data. A prefix's index also falls when Consul
// discards tombstones or restores a snapshot, but its log goes on counting then. So a lower index is checked by a write
// that nobody sees. That write raises the prefix's index again.
func (s *Store) sameStore(ctx context.Context, op string, meta *api.QueryMeta, floor events.Revision) error {
	if events.Revision(meta.LastIndex) >= floor {
		return nil
	}
	key := s.base + barrierKey
	ops := api.TxnOps{{KV: &api.KVTxnOp{Verb: api.KVSet, Key: key}}, {KV: &api.KVTxnOp{Verb: api.KVDelete, Key: key}}}
	done, answer, _, err := s.client.Txn().Txn(ops, s.query(ctx))
	if err != nil {
		return classify(op, reads, err)
	}
	if !done {
		_, err := refusal(answer.Errors, nil)
		return err
	}
	at, err := committedAt(answer.Results, ops)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w: %w", op, dcs.ErrUnavailable, err)
	case at <= floor:
		return fmt.Errorf("%s: %w: %w: its log is at index %d, and was at %d before", op, dcs.ErrUnavailable, dcs.ErrReplaced, at, floor)
	}
	return nil
}

// localView reads with the configured consistency. A stale read has an unknown age, because only a server that has
// asked the others knows how old its answer is. A leader that was frozen takes its old state for the newest (safety
// rule S24).
func (s *Store) localView(ctx context.Context) (dcs.View, error) {
	if s.cfg.Consistency != "stale" {
		return s.read(ctx, "local view")
	}
	if err := s.alive(ctx, "local view"); err != nil {
		return dcs.View{}, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	q := s.query(ctx)
	q.AllowStale = true
	v, _, err := s.list(ctx, "local view", q)
	return v, err
}

// whole rejects an answer from which ACLs have filtered keys. A cluster that seems not to exist yet may be one that
// this member may not see. Consul does not tell a client without a token about filtering, so such a client checks an
// empty answer by trying a write.
func (s *Store) whole(ctx context.Context, op string, pairs api.KVPairs, meta *api.QueryMeta) error {
	switch {
	case meta.ResultsFilteredByACLs:
		return book.On(fmt.Errorf("%s: %w: the token may not read all keys of the cluster", op, dcs.ErrBroken))
	case len(pairs) == 0 && *s.token.Load() == "":
		return s.barrier(ctx, op)
	default:
		return nil
	}
}

// viewOf translates what a read of the whole prefix returned.
func (s *Store) viewOf(pairs api.KVPairs, rev events.Revision) dcs.View {
	v := dcs.View{Revision: rev, KVs: make([]dcs.KV, 0, len(pairs))}
	for _, p := range pairs {
		key := strings.TrimPrefix(p.Key, s.base)
		if key == "" || strings.HasSuffix(key, "/") {
			continue // a directory, as Consul's web UI creates them
		}
		v.KVs = append(v.KVs, dcs.KV{
			Key: key, Value: p.Value, Lease: events.LeaseID(p.Session),
			Created: events.Revision(p.CreateIndex), Version: events.Revision(p.ModifyIndex),
		})
	}
	sort.Slice(v.KVs, func(i, j int) bool { return v.KVs[i].Key < v.KVs[j].Key })
	return v
}

const (
	// watchFor is how long a blocking query waits for a change. A follower may not notice before then that its leader is
	// gone, so this limits how long a watch can miss changes.
	watchFor = 5 * time.Second
	// watchGrace allows for the jitter that servers add (up to a sixteenth), and for the response's transit.
	watchGrace = 3 * time.Second
	// Pauses after a watch's failed request: doubled from the first to the last.
	firstPause, lastPause = 10 * time.Millisecond, time.Second
)

// Watch implements dcs.Store: blocking queries on the whole prefix, each consistent unless
// the settings say stale, so that each view is as fresh as the change that woke it.
func (s *Store) Watch(ctx context.Context) (<-chan dcs.View, error) {
	if err := s.alive(ctx, "watch"); err != nil {
		return nil, err
	}
	out := make(chan dcs.View)
	w := &watch{store: s, news: make(chan dcs.View, 1)}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.life, cancel)
	started := s.run.Start(func() {
		defer close(out)
		defer cancel()
		defer stop()
		w.feed(ctx, out)
	})
	if !started {
		cancel()
		return nil, s.alive(s.life, "watch")
	}
	return out, nil
}

// watch is one caller's Watch.
type watch struct {
	store *Store
	// news holds the newest view that the caller hasn't taken yet.
	news chan dcs.View
}

// feed runs the queries in the background and delivers the newest view, until ctx ends.
func (w *watch) feed(ctx context.Context, out chan<- dcs.View) {
	asking := make(chan struct{})
	go func() {
		defer close(asking)
		w.ask(ctx)
	}()
	defer func() { <-asking }()
	for {
		select {
		case <-ctx.Done():
			return
		case v := <-w.news:
			for sent := false; !sent; {
				select {
				case <-ctx.Done():
					return
				case v = <-w.news: // a newer view replaces one that was not read
				case out <- v:
					sent = true
				}
			}
		}
	}
}

// ask repeats blocking queries. Each answer is complete, so it includes whatever a failed query missed.
func (w *watch) ask(ctx context.Context) {
	var (
		index uint64
		last  events.Revision
		pause = firstPause
	)
	for ctx.Err() == nil {
		v, raw, err := w.once(ctx, index)
		if err != nil {
			if ctx.Err() == nil {
				w.store.cfg.Log.Debug("the watch is interrupted", "err", err)
			}
			routines.Pause(ctx, pause)
			pause, index = min(2*pause, lastPause), 0
			continue
		}
		pause = firstPause
		if raw == index {
			continue // nothing has happened for as long as the query waits
		}
		// The index may have gone backwards, if the servers discarded tombstones or were restored. The next query starts from
		// this answer in any case.
		index = raw
		if v.Revision >= last {
			last = v.Revision
			w.offer(v)
		}
	}
}

// once makes one query, which answers at once when index is zero or past.
func (w *watch) once(ctx context.Context, index uint64) (dcs.View, uint64, error) {
	s := w.store
	ctx, cancel := s.callFor(ctx, watchFor+watchFor/16+watchGrace)
	defer cancel()
	stale := s.cfg.Consistency == "stale"
	q := s.query(ctx)
	q.RequireConsistent, q.AllowStale, q.WaitIndex, q.WaitTime = !stale, stale, index, watchFor
	v, last, err := s.list(ctx, "watch", q)
	// Never zero, which would mean a query that doesn't wait.
	return v, max(last, 1), err
}

// offer leaves v for the caller, replacing a view that it has not read. Only one goroutine calls it.
func (w *watch) offer(v dcs.View) {
	select {
	case <-w.news:
	default:
	}
	w.news <- v
}
