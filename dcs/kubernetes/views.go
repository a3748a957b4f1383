package kubernetes

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

// View implements dcs.Store.
func (s *Store) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	if c == dcs.Local && s.life.Err() == nil {
		if v, ok := s.localView(); ok {
			return v, nil
		}
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	sent := s.now()
	if _, err := s.list(ctx, s.pods, ""); err != nil {
		return dcs.View{}, err
	}
	state, err := s.settled(ctx)
	if err != nil {
		return dcs.View{}, err
	}
	pods, _ := s.pods.get() // the watch may have shown newer members meanwhile, and no revision would tell the caller
	return s.aged(s.viewOf(state, pods), sent), nil
}

// viewOf keeps the leader's member key for as long as its lease has the lock, as other stores do, although its pod is gone. A
// standby needs that key to find the leader dead before the lease ends.
func (s *Store) viewOf(state *layout.State, pods layout.List) dcs.View {
	lock, _ := state.Get(dcs.KeyLeader, pods)
	leads := func(pod layout.Object) bool {
		key, listed := state.Member(pod)
		return listed && lock.Lease != "" && key.Lease == lock.Lease
	}
	pod, last := pods.Items[state.Holder()], s.leadersPod.Load()
	switch _, listed := state.Member(pod); {
	case leads(pod):
		s.leadersPod.Store(&pod)
	case !listed && last != nil && last.UID != pod.UID && leads(*last):
		pods.Items = maps.Clone(pods.Items)
		pods.Items[last.Name] = *last
	}
	return state.View(pods)
}

func (s *Store) aged(v dcs.View, sent events.Instant) dcs.View {
	v.At = s.now()
	v.Age = v.At.Sub(sent)
	return v
}

// mirrored returns what the mirrors hold, and when they were last known to be current. state is nil if there is none that
// may be used.
func (s *Store) mirrored(whole bool) (state *layout.State, pods layout.List, current events.Instant) {
	pods, podsAt := s.pods.get()
	objects, at := s.objects.get()
	if pods.Revision == 0 || objects.Revision == 0 {
		return nil, pods, 0
	}
	state, err := s.decode(objects, whole, 0)
	if err != nil {
		return nil, pods, 0 // the next call returns that error
	}
	return state, pods, min(at, podsAt)
}

func (s *Store) localView() (dcs.View, bool) {
	state, pods, current := s.mirrored(true)
	if state == nil || state.Pending() {
		return dcs.View{}, false
	}
	return s.aged(s.viewOf(state, pods), current), true
}

// Watch implements dcs.Store.
func (s *Store) Watch(ctx context.Context) (<-chan dcs.View, error) {
	s.start()
	out := make(chan dcs.View)
	if !s.group.Start(func() { s.deliver(ctx, out) }) {
		return nil, fmt.Errorf("watch: %w: the store is closed", dcs.ErrUnavailable)
	}
	return out, nil
}

func (s *Store) deliver(ctx context.Context, out chan<- dcs.View) {
	defer close(out)
	ctx, cancel := s.within(ctx)
	defer cancel()
	var (
		latest dcs.View
		to     chan<- dcs.View // nil once latest is sent
	)
	for ctx.Err() == nil {
		changed := s.changes.Next()
		if v, ok := s.localView(); ok && !sameView(v, latest) {
			latest, to = v, out
		}
		for waits := true; waits && ctx.Err() == nil; {
			select {
			case to <- latest:
				to = nil
			case <-changed:
				waits = false
			case <-ctx.Done():
			}
		}
	}
}

func sameView(a, b dcs.View) bool {
	return a.Revision == b.Revision && slices.EqualFunc(a.KVs, b.KVs, sameContent) && maps.Equal(a.Hosts, b.Hosts)
}

// sameContent ignores versions, because a member's changes with each renewal.
func sameContent(a, b dcs.KV) bool {
	return a.Key == b.Key && a.Lease == b.Lease && bytes.Equal(a.Value, b.Value)
}
