package dcs

import (
	"bytes"
	"fmt"
	"reflect"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// A move is a migration from one DCS to another. Its state is in the "config" key, at regent: {move: …}. See
// ADR 0024 in docs/dev/decisions.md.

const (
	fieldMove       = "move"
	fieldMemberMove = "regent_move"
)

// decodeMove reads the move from the config key, or returns nil if there is none. A move in a phase that this version
// does not know is kept, so that it still blocks leader races.
func decodeMove(config KV) *events.StoreMove {
	if !bytes.Contains(config.Value, []byte(`"`+fieldMove+`"`)) && !bytes.Contains(config.Value, []byte(`\u`)) {
		return nil
	}
	doc := ofRaw(config.Value).Get(fieldRegent).Get(fieldMove)
	if !doc.IsObject() {
		return nil
	}
	m := &events.StoreMove{
		Epoch: doc.Get("epoch").Str(), Phase: events.MovePhase(doc.Get("phase").Str()), To: doc.Get("to").Str(),
		By: events.NodeName(doc.Get("by").Str()), Run: doc.Get("run").Str(),
	}
	for _, item := range doc.Get("members").Items() {
		m.Members = append(m.Members, events.NodeName(item.Str()))
	}
	return m
}

// EncodeMove returns a config key's value with the move replaced by m, or removed if m is nil. Everything else stays as
// it is. A value that is not a mapping is replaced.
func EncodeMove(config []byte, m *events.StoreMove) []byte {
	doc := ofRaw(config)
	if !doc.IsObject() {
		doc = *object()
	}
	ours := doc.Get(fieldRegent)
	if !ours.IsObject() {
		ours = *object()
	}
	ours.Remove(fieldMove)
	if m != nil {
		v := object().With("epoch", pyjson.String(m.Epoch)).With("phase", pyjson.String(string(m.Phase)))
		v.SetText("to", m.To)
		if len(m.Members) > 0 {
			v.Set("members", pyjson.Strings(m.Members))
		}
		v.SetText("by", string(m.By))
		v.SetText("run", m.Run)
		ours.Set(fieldMove, *v)
	}
	if len(ours.Keys()) == 0 {
		doc.Remove(fieldRegent)
	} else {
		doc.Set(fieldRegent, ours)
	}
	return doc.Compact()
}

// KeepMove puts the current move into a configuration that an operator has written, so that an edit can neither cancel
// nor revive a move.
func KeepMove(now *events.StoreMove, next []byte) []byte {
	if reflect.DeepEqual(decodeMove(KV{Value: next}), now) {
		return next
	}
	return EncodeMove(next, now)
}

// MarkMove returns the transaction that sets the move in the config key, guarded by the version that was read. The
// caller may add further guards.
func MarkMove(config events.DynamicConfig, m *events.StoreMove) Txn {
	return Txn{
		Guards: []Guard{Unchanged(KeyConfig, config.Stored())},
		Writes: []Write{Put(KeyConfig, EncodeMove(config.Raw, m))},
	}
}

// CopyMove returns the transaction that copies the active store to the target: the config key, marked as incoming, and
// the initialize and history keys. It is refused if the target holds another cluster, or is active itself. The
// transaction is guarded by the target's previous state, so a late copy does no harm.
func CopyMove(from, target View, epoch string) (Txn, error) {
	old, now := Decode(from), Decode(target)
	switch m := now.Move; {
	case now.Initialize.Version != 0 && now.Initialize.SystemID != old.Initialize.SystemID:
		return Txn{}, fmt.Errorf("copy to the target: %w: it has another cluster (system identifier %q, not %q)",
			ErrRefused, now.Initialize.SystemID, old.Initialize.SystemID)
	case now.Config.Stored() != 0 && !m.Is(events.MoveTarget) && !m.Is(events.MoveIncoming):
		return Txn{}, fmt.Errorf("copy to the target: %w: it has a configuration of its own, which no DCS migration has left or prepared",
			ErrRefused)
	case now.Leader.Locked() && (!m.Is(events.MoveIncoming) || m.Epoch != epoch):
		return Txn{}, fmt.Errorf("copy to the target: %w: %s is the leader there", ErrRefused, now.Leader.Name)
	case !old.Initialize.SystemID.Valid():
		return Txn{}, fmt.Errorf("copy to the target: %w: there is no cluster to be copied", ErrRefused)
	}
	m := events.StoreMove{Epoch: epoch, Phase: events.MoveIncoming}
	if old.Move != nil {
		m.To, m.Members = old.Move.To, old.Move.Members
	}
	t := MarkMove(now.Config, &m)
	config, _ := from.Get(KeyConfig)
	t.Writes[0].Value = EncodeMove(config.Value, &m)
	t.Guards = append(t.Guards, Unchanged(KeyInitialize, now.Initialize.Version))
	t.Writes = append(t.Writes, Put(KeyInitialize, EncodeInitialize(old.Initialize.SystemID)))
	if kv, ok := from.Get(KeyHistory); ok {
		t.Writes = append(t.Writes, Put(KeyHistory, kv.Value))
	} else if _, ok := target.Get(KeyHistory); ok {
		t.Writes = append(t.Writes, Write{Key: KeyHistory, Delete: true})
	}
	return t, nil
}

// CopyRest returns the transaction that copies the rest: the sync key, the last known position and the slots to keep.
// It removes any failover request that is left from an earlier use of the target. It applies only while the target's
// config has the version copied. CopyTerm completes the copy.
func CopyRest(from View, copied events.Revision) Txn {
	t := Txn{
		Guards: []Guard{{Key: KeyConfig, Version: copied}},
		Writes: []Write{{Key: KeyFailover, Delete: true}, {Key: KeySync, Delete: true}},
	}
	if kv, ok := from.Get(KeySync); ok {
		t.Writes[1] = Put(KeySync, kv.Value)
	}
	if kv, ok := from.Get(KeyStatus); ok {
		t.Writes = append(t.Writes, Put(KeyStatus, kv.Value))
	}
	return t
}

// CopyTerm is CopyRest for the term and the failsafe key. The target begins a new term, so that no member that has missed
// the migration remembers a later one, and takes the target for a restored backup.
func CopyTerm(from View, copied events.Revision) Txn {
	term := Decode(from).Term
	term.Number++
	t := Txn{
		Guards: []Guard{{Key: KeyConfig, Version: copied}},
		Writes: []Write{Put(KeyTerm, EncodeTerm(term)), {Key: KeyFailsafe, Delete: true}},
	}
	if kv, ok := from.Get(KeyFailsafe); ok {
		t.Writes[1] = Put(KeyFailsafe, kv.Value)
	}
	return t
}
