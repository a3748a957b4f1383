package consul

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// These are the pauses before a transaction that lost a race is planned again. The pause doubles from the first to the
// last. Under contention that lets one client win.
const (
	firstReplan = time.Millisecond
	lastReplan  = 20 * time.Millisecond
)

// Commit implements dcs.Store (safety rules S14 and S15). It reads the keys, checks the guards, and sends one
// transaction that pins what it read: each guarded or written key must still have the same index, or still be absent.
// If another client was faster, it starts over. So an unguarded write always succeeds eventually, and a guard is
// refused only on the basis of a linearizable view.
func (s *Store) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	for pause := firstReplan; ; pause = min(2*pause, lastReplan) {
		v, ops, err := s.prepare(ctx, t)
		if err != nil {
			return 0, err // nothing was sent that changes anything
		}
		if !changes(ops) {
			return v.Revision, nil // there was nothing to delete
		}
		rev, again, err := s.transact(ctx, ops, t)
		if err == nil && !again {
			s.announce(t)
		}
		if !again {
			return rev, err
		}
		routines.Pause(ctx, pause)
	}
}

// prepare reads the keys and plans the transaction. A consistent read is enough for a plan, because the plan is pinned.
// A final result, that a guard fails or that there is nothing to do, is confirmed with a linearizable view.
func (s *Store) prepare(ctx context.Context, t dcs.Txn) (dcs.View, api.TxnOps, error) {
	v, err := s.read(ctx, "commit")
	if err != nil {
		return v, nil, err
	}
	if ops, err := s.plan(v, t); err == nil && changes(ops) {
		return v, ops, nil
	}
	if v, err = s.View(ctx, dcs.Linearizable); err != nil {
		return v, nil, err
	}
	ops, err := s.plan(v, t)
	return v, ops, err
}

// announce passes the member's own key on to the service registration.
func (s *Store) announce(t dcs.Txn) {
	for _, w := range t.Writes {
		if w.Key == dcs.MemberKey(s.cfg.Name) && !w.Delete {
			s.service.publish(w)
		}
	}
}

// plan translates a transaction into Consul operations, given what was read. It returns ErrRefused if a guard fails.
func (s *Store) plan(v dcs.View, t dcs.Txn) (api.TxnOps, error) {
	var ops api.TxnOps
	add := func(verb api.KVOp, key string, change func(*api.KVTxnOp)) {
		op := &api.KVTxnOp{Verb: verb, Key: s.base + key}
		if change != nil {
			change(op)
		}
		ops = append(ops, &api.TxnOp{KV: op})
	}
	var pinned []string
	pin := func(key string) {
		if slices.Contains(pinned, key) {
			return
		}
		pinned = append(pinned, key)
		if kv, found := v.Get(key); found {
			add(api.KVCheckIndex, key, func(op *api.KVTxnOp) { op.Index = uint64(kv.Version) })
		} else {
			add(api.KVCheckNotExists, key, nil)
		}
	}
	for _, g := range t.Guards {
		kv, found := v.Get(g.Key)
		if !g.Holds(kv, found) {
			return nil, fmt.Errorf("commit: guard on %s: %w", g.Key, dcs.ErrRefused)
		}
		pin(g.Key)
	}
	for _, w := range t.Writes {
		if !w.Delete && w.Lease != "" && !isSession(w.Lease) {
			return nil, fmt.Errorf("commit: write of %s: %w: %q is not a session", w.Key, dcs.ErrRefused, w.Lease)
		}
		pin(w.Key)
	}
	for _, w := range t.Writes {
		kv, found := v.Get(w.Key)
		steps(kv, found, w, add)
	}
	return ops, nil
}

// steps adds the operations for one write, given the key's current state. The last one that stores a value always
// stores it at the transaction's index.
func steps(kv dcs.KV, found bool, w dcs.Write, add func(api.KVOp, string, func(*api.KVTxnOp))) {
	// Consul does not change a key's index if the value stays the same. Writing another value first, which no reader ever
	// sees, forces a change. It also makes a deletion report its index. The value is short, because the size of a request
	// is limited.
	touch := func() {
		add(api.KVSet, w.Key, func(op *api.KVTxnOp) { op.Value = neither(kv.Value, w.Value) })
	}
	put := func(verb api.KVOp, session events.LeaseID) {
		add(verb, w.Key, func(op *api.KVTxnOp) { op.Value, op.Session = w.Value, string(session) })
	}
	switch {
	case w.Delete && !found:
	case w.Delete:
		touch()
		add(api.KVDelete, w.Key, nil)
	case w.Lease == "" && kv.Lease != "": // setting it would leave it attached
		put(api.KVUnlock, kv.Lease)
	case w.Lease == "":
		if found {
			touch()
		}
		put(api.KVSet, "")
	case kv.Lease != "" && kv.Lease != w.Lease: // a key that another session holds must be unlocked first
		put(api.KVUnlock, kv.Lease)
		put(api.KVLock, w.Lease)
	default:
		if found {
			touch()
		}
		put(api.KVLock, w.Lease)
	}
}

// neither returns a short value that differs from both a and b.
func neither(a, b []byte) []byte {
	for _, v := range []string{"~", "~~"} {
		if string(a) != v && string(b) != v {
			return []byte(v)
		}
	}
	return []byte("~~~")
}

// transact sends a transaction and checks each result. again is true if it did nothing because the keys have changed
// since they were read.
func (s *Store) transact(ctx context.Context, ops api.TxnOps, t dcs.Txn) (rev events.Revision, again bool, err error) {
	if err := s.alive(ctx, "commit"); err != nil {
		return 0, false, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	done, answer, _, err := s.client.Txn().Txn(ops, s.query(ctx))
	if err != nil {
		return 0, false, classify("commit", writes, err)
	}
	if !done {
		again, err := refusal(answer.Errors, ops)
		return 0, again, err
	}
	rev, err = committedAt(answer.Results, ops)
	if err != nil {
		return 0, false, fmt.Errorf("commit of %s: %w: %w", t.Writes[0].Key, dcs.ErrUnknown, err)
	}
	s.seen.note(rev)
	return rev, false, nil
}

// refusal interprets the errors of a transaction that was rolled back.
func refusal(errs api.TxnErrors, ops api.TxnOps) (again bool, err error) {
	var lease, other string
	for _, e := range errs {
		switch {
		case contains(e.What, "Permission denied"):
			return false, book.On(fmt.Errorf("commit: %w: %s", dcs.ErrBroken, e.What))
		case e.OpIndex >= 0 && e.OpIndex < len(ops) && isPin(ops[e.OpIndex].KV.Verb):
			again = true
		case contains(e.What, "lock delay", "lock is already held", "lock isn't held"):
			again = true // the key will be free soon, or a pin will fail next time
		case contains(e.What, "invalid session", "session lookup"):
			lease = e.What
		default:
			other = e.What
		}
	}
	switch {
	case again:
		return true, nil
	case lease != "":
		return false, fmt.Errorf("commit: %w: %s", dcs.ErrRefused, lease)
	default:
		return false, fmt.Errorf("commit: %w: rolled back: %s", dcs.ErrUnavailable, other)
	}
}

// changes reports whether a plan does more than pin.
func changes(ops api.TxnOps) bool {
	return slices.ContainsFunc(ops, func(op *api.TxnOp) bool { return !isPin(op.KV.Verb) })
}

func isPin(verb api.KVOp) bool { return verb == api.KVCheckIndex || verb == api.KVCheckNotExists }

// committedAt checks that each write was stored, and all at one index.
func committedAt(results api.TxnResults, ops api.TxnOps) (events.Revision, error) {
	var rev uint64
	stored := map[string]uint64{}
	for _, r := range results {
		if r.KV != nil {
			stored[r.KV.Key] = max(stored[r.KV.Key], r.KV.ModifyIndex)
			rev = max(rev, r.KV.ModifyIndex)
		}
	}
	for _, op := range ops {
		if kv := op.KV; !isPin(kv.Verb) && (stored[kv.Key] != rev || rev == 0) {
			return 0, fmt.Errorf("the answer does not confirm the write of %s: stored at %d, in a transaction at %d", kv.Key, stored[kv.Key], rev)
		}
	}
	return events.Revision(rev), nil
}

// isSession reports whether an id has the format of a Consul session. No lease has another format, and servers answer a
// malformed id as they do an internal failure.
func isSession(id events.LeaseID) bool { return sessionForm.MatchString(string(id)) }

var sessionForm = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
