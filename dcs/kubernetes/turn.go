package kubernetes

import (
	"context"
	"time"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// On a slow API server, the leader's renewals change the leader object faster than a transaction can read and swap it. So a
// client's swaps take turns, and each builds on the newest state that is known by then. Safety doesn't depend on that: a
// swap is still guarded by its version, and a state that is newer than a linearizable read is linearizable too.

// An editor decides on a swap, and returns false if none is needed. It may be called again with a newer state.
type editor func(*layout.Change) (bool, error)

// requests returns how long so many requests take, going by the last list.
func (s *Store) requests(n int) time.Duration { return time.Duration(int64(n) * s.latency.Load()) }

// swapInTurn makes the swap on which edit decides. It returns the state after it, or the state that needs none.
func (s *Store) swapInTurn(ctx context.Context, state *layout.State, whole bool, nonce string, edit editor) (*layout.State, error) {
	pending := state.Pending()
	c := state.Change(nonce, time.Now())
	if changed, err := edit(c); err != nil || !changed {
		return state, err
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-time.After(s.requests(3)): // the swap before may hang on a dead connection
	case <-ctx.Done():
	}
	if newer := s.newerThan(ctx, state, whole); newer != nil && newer.Nonce != nonce && (!whole || pending || !newer.Pending()) {
		c = newer.Change(nonce, time.Now())
		if changed, err := edit(c); err != nil || !changed {
			return newer, err
		}
	}
	return s.swap(ctx, c)
}

// newerThan returns a state with a newer leader object, or nil. It sends no request.
func (s *Store) newerThan(ctx context.Context, state *layout.State, whole bool) *layout.State {
	changed, own := s.changes.Next(), s.swapped.Load()
	list, _ := s.objects.get()
	switch {
	case own == nil || own.Revision <= max(list.Revision, state.Revision()):
	case !whole:
		list = *own
	default: // only the watch has the other objects as of that swap
		select {
		case <-changed:
		case <-time.After(s.requests(1) / 4):
		case <-ctx.Done():
		}
		list, _ = s.objects.get()
	}
	if list.Items[s.cluster.Name(layout.Leader)].Version <= state.Revision() {
		return nil
	}
	newer, err := s.decode(list, whole, 0)
	if err != nil {
		return nil // the swap fails, and the next read returns that error
	}
	return newer
}
