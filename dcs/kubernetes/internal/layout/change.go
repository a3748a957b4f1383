package layout

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// A Change builds one swap of the leader object. It edits the State that it began with.
type Change struct {
	*State
	patch Patch
	wall  time.Time
}

// Change begins a swap. nonce must be unique, and wall is only shown to operators.
func (s *State) Change(nonce string, wall time.Time) *Change {
	s.Nonce = nonce
	c := &Change{State: s, patch: Swap(s.cluster.Name(Leader), s.Object(Leader)), wall: wall}
	if s.forked {
		c.show(dcs.KeyStatus, nil)
	}
	return c
}

// Patch returns the swap.
func (c *Change) Patch() Patch {
	text, _ := json.Marshal(c.ledger) // it has only strings and numbers
	c.patch.Annotations.set(ledgerName, string(text))
	if c.patch.Subsets == nil && c.Misroutes() {
		c.route(nil)
	}
	return c.patch
}

// Annotate adds annotations that belong to no key.
func (c *Change) Annotate(e Edits) { maps.Copy(c.patch.Annotations, e) }

// Check returns ErrRefused unless a transaction's guards hold and its leases exist.
func (s *State) Check(t dcs.Txn, pods List) error {
	for _, g := range t.Guards {
		if !g.Holds(s.Get(g.Key, pods)) {
			return fmt.Errorf("guard on %s: %w", g.Key, dcs.ErrRefused)
		}
	}
	for _, w := range t.Writes {
		switch _, exists := s.Leases[w.Lease]; {
		case w.Lease == "" || w.Delete:
		case !exists:
			return fmt.Errorf("lease %s is gone: %w", w.Lease, dcs.ErrRefused)
		case Elsewhere(w.Key):
			return fmt.Errorf("write %s: %w: on Kubernetes this key can't have a lease", w.Key, dcs.ErrBroken)
		}
	}
	return nil
}

// Write puts or deletes a key that is not a member's.
func (c *Change) Write(w dcs.Write) {
	old, exists := c.Keys[w.Key]
	if w.Delete {
		if exists {
			c.remove(w.Key)
		}
		return
	}
	if l := c.Leases[w.Lease]; l.Pod != "" && !c.Anchored(w.Lease) {
		l.Beat = c.Nonce // the renewals on the pod stop counting, so the ttl starts again
		c.Leases[w.Lease] = l
	}
	e := entry{Created: old.Created, Lease: w.Lease}
	p, shown := places[w.Key]
	if shown {
		annotations := p.annotate(w.Value)
		e.Hash = hash(annotations)
		c.show(w.Key, annotations)
		shown = bytes.Equal(p.value(annotations), w.Value)
	}
	if !shown && w.Key != dcs.KeyLeader {
		e.keep(w.Value)
	}
	c.Keys[w.Key] = e
	if w.Key == dcs.KeyLeader {
		c.Epoch++
		c.writeLock(string(w.Value))
	}
}

func (c *Change) remove(key string) {
	delete(c.Keys, key)
	if _, shown := places[key]; shown {
		c.show(key, nil)
	}
	if key == dcs.KeyLeader {
		c.Epoch++
		c.patch.Annotations[lockHolder] = nil
		c.route(nil)
	}
}

// show replaces a key's annotations: in this swap, or through the note.
func (c *Change) show(key string, annotations map[string]string) {
	p := places[key]
	if p.home == Leader {
		p.replace(c.patch.Annotations, annotations)
		return
	}
	if c.Note == nil {
		c.Note = &note{Nonce: c.Nonce, Writes: map[string]due{}}
	}
	c.Note.Writes[key] = due{Before: p.before(c.Object(p.home)), After: annotations}
}

// Extend grants or renews a lease.
func (c *Change) Extend(id events.LeaseID, ttl time.Duration, owner Owner) {
	c.Leases[id] = Lease{TTL: ttl, Beat: c.Nonce, Owner: owner}
	if c.LockLease() == id {
		c.writeLock(c.Holder())
	}
}

// Revoke ends a lease and deletes its keys. A member's key ends with it, though its pod keeps the annotation for now.
func (c *Change) Revoke(id events.LeaseID) {
	for _, key := range c.Attached(id, List{}) {
		c.remove(key)
	}
	delete(c.Leases, id)
}

// Expire is like Revoke, but the Service keeps its address until another member leads. In failsafe mode and in
// maintenance mode that primary is still serving.
func (c *Change) Expire(id events.LeaseID) {
	c.Revoke(id)
	c.patch.Subsets = nil
}
