package kubernetes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Commit implements dcs.Store.
func (s *Store) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	pods, err := s.podsFor(ctx, t)
	if err == nil && acquires(t) {
		_, err = s.admit(ctx)
	}
	if err != nil {
		return 0, err
	}
	whole := slices.ContainsFunc(keysOf(t), layout.Elsewhere)
	writes := slices.DeleteFunc(slices.Clone(t.Writes), func(w dcs.Write) bool { return isMember(w.Key) })
	rehearsed := false
	state, err := s.update(ctx, whole, func(c *layout.Change) (bool, error) {
		if err := c.Check(t, pods); err != nil || len(writes) == 0 {
			return false, err
		}
		if id := c.LockLease(); id != "" && slices.ContainsFunc(t.Guards, func(g dcs.Guard) bool { return g.Lease == id }) {
			if l := c.Leases[id]; l.UID != "" && l.UID == s.Instance(events.NodeName(s.cfg.Pod)) {
				c.Extend(id, l.TTL, l.Owner) // in place of the renewal that this swap may defeat
			}
		}
		for _, w := range writes {
			c.Write(w)
		}
		if whole && c.Pending() && !rehearsed {
			err := s.rehearse(ctx, c.Due())
			rehearsed = err == nil
			return true, err
		}
		return true, nil
	})
	if err != nil {
		return 0, err
	}
	revision := state.Object(layout.Leader).Version
	if whole && state.Pending() {
		err = s.finish(ctx, revision)
	}
	begun := len(writes) > 0
	for _, w := range t.Writes {
		if err == nil && isMember(w.Key) {
			err = s.publish(ctx, state, pods, w)
			begun = begun || err == nil
		}
	}
	if err != nil && begun {
		return 0, fmt.Errorf("complete a transaction: %w: %v", dcs.ErrUnknown, err)
	}
	return revision, err
}

func acquires(t dcs.Txn) bool {
	return slices.Contains(t.Guards, dcs.Guard{Key: dcs.KeyLeader, Absent: true}) &&
		slices.ContainsFunc(t.Writes, func(w dcs.Write) bool { return w.Key == dcs.KeyLeader && !w.Delete })
}

func keysOf(t dcs.Txn) (keys []string) {
	for _, g := range t.Guards {
		keys = append(keys, g.Key)
	}
	for _, w := range t.Writes {
		keys = append(keys, w.Key)
	}
	return keys
}

// update reads, lets edit decide, and swaps the leader object. It starts over if another client was faster. It returns the
// state of the leader object after the swap, or what it has read if edit returns false. With whole, edit sees no open note.
func (s *Store) update(ctx context.Context, whole bool, edit editor) (state *layout.State, err error) {
	nonce := newNonce()
	err = s.contend(ctx, func() (err error) {
		if state, err = s.read(ctx, whole); err != nil {
			return err
		}
		if state.Nonce == nonce { // a proxy has repeated the swap, and passed on the second answer
			return fmt.Errorf("write %s: %w: it was stored, but reported as a conflict", s.cluster.Name(layout.Leader), dcs.ErrUnknown)
		}
		if whole {
			if state, err = s.settle(ctx, state); err != nil {
				return err
			}
		}
		state, err = s.swapInTurn(ctx, state, whole, nonce, edit)
		return err
	})
	return state, err
}

// besidePatroni is the least time between a write of the leader object and Regent's next, while a Patroni leads. It
// demotes itself if a renewal and its one immediate retry both meet a conflict.
const besidePatroni = 400 * time.Millisecond

func (s *Store) swap(ctx context.Context, c *layout.Change) (*layout.State, error) {
	if c.PatroniLeads() && !routines.Pause(ctx, besidePatroni) { // a write during the pause defeats this swap
		return nil, fmt.Errorf("write %s: %w: %w", s.cluster.Name(layout.Leader), dcs.ErrUnavailable, ctx.Err())
	}
	o, err := s.write(ctx, c.Patch())
	if err != nil {
		return nil, err
	}
	s.objects.expect(o.Version, s.requests(2))
	list := layout.List{Revision: o.Version, Items: map[string]layout.Object{o.Name: o}}
	s.swapped.Store(&list)
	state, err := s.decode(list, false, 0)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w: %v", o.Name, dcs.ErrUnknown, err)
	}
	return state, nil
}

// contend repeats an attempt while it ends in a conflict. The pause is random and at most as long as the attempt, so that
// two clients don't collide again.
func (s *Store) contend(ctx context.Context, attempt func() error) error {
	for {
		began := s.now()
		err := attempt()
		pause := mrand.N(min(s.now().Sub(began), 50*time.Millisecond) + time.Millisecond)
		if !errors.Is(err, errConflict) || !routines.Pause(ctx, pause) {
			return err
		}
	}
}

// rehearse asks whether the API server would accept the writes of a note. A note that it rejects, for its size, a quota
// or a missing right, would block every view.
func (s *Store) rehearse(ctx context.Context, patches []layout.Patch) error {
	for _, p := range patches {
		p.DryRun = true
		if _, err := s.write(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// finish returns once the note of that revision is closed.
func (s *Store) finish(ctx context.Context, revision events.Revision) error {
	state, err := s.settled(ctx)
	if err == nil && state.Overtaken >= revision {
		return errors.New("another program has written the same key")
	}
	return err
}

// settled returns a current state without an open note. No other state is shown to a caller. Otherwise a leader could
// stop waiting for a standby that Patroni still finds in the sync key (S30).
func (s *Store) settled(ctx context.Context) (*layout.State, error) {
	return s.update(ctx, true, func(*layout.Change) (bool, error) { return false, nil })
}

// settle carries out open notes. Every step is a swap, so it does no harm if it arrives late or twice.
func (s *Store) settle(ctx context.Context, state *layout.State) (_ *layout.State, err error) {
	for err == nil && state.Pending() {
		if due := state.Due(); len(due) > 0 {
			_, err = s.write(ctx, due[0])
		} else {
			_, err = s.swapInTurn(ctx, state, true, newNonce(), closeNote)
		}
		if err == nil {
			state, err = s.read(ctx, true)
		}
	}
	return state, harmless(err)
}

func closeNote(c *layout.Change) (bool, error) {
	done := c.Pending() && len(c.Due()) == 0
	if done {
		c.CloseNote()
	}
	return done, nil
}

func newNonce() string { return rand.Text()[:13] }
