package cutover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/fsm/cutover"
)

// Key holds the record. Patroni ignores it.
const Key = "regent/changeover"

// callWithin is the timeout for a read of the store, or for a write including its reads.
const callWithin = 10 * time.Second

// ErrOvertaken means that the record has a newer decision than the one that was read.
var ErrOvertaken = errors.New("the cluster has gone on meanwhile")

// validID matches what may become part of a directory's name.
var validID = regexp.MustCompile(`^[0-9a-z-]*$`)

// Read returns the record in a view, or the zero Record if there is none.
func Read(v dcs.View) (cutover.Record, error) {
	var r cutover.Record
	kv, ok := v.Get(Key)
	if !ok {
		return r, nil
	}
	if err := json.Unmarshal(kv.Value, &r); err != nil {
		return cutover.Record{}, fmt.Errorf("read the key %s: %w", Key, err)
	}
	ids := r.Generation.ID + r.Change.From.ID + r.Change.To.ID
	if r.Proposed != nil {
		ids += r.Proposed.To.ID
	}
	if !validID.MatchString(ids) {
		return cutover.Record{}, fmt.Errorf("read the key %s: it has an invalid generation id", Key)
	}
	return r, nil
}

// Update edits the current record. It returns ErrOvertaken if the record's serial differs from the given one. edit may
// be called several times, and may add to the transaction. Other errors come from edit or the store.
func Update(ctx context.Context, s dcs.Store, serial int64, edit func(*cutover.Record, dcs.View, *dcs.Txn) error) error {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	for {
		v, err := s.View(ctx, dcs.Linearizable)
		if err != nil {
			return err
		}
		r, err := Read(v)
		if err != nil {
			return err
		}
		if r.Serial != serial {
			return ErrOvertaken
		}
		t := dcs.Txn{Guards: []dcs.Guard{asRead(v, Key)}}
		if err := edit(&r, v, &t); err != nil {
			return err
		}
		w := dcs.Write{Key: Key, Delete: r.Serial == 0 && r.Proposed == nil}
		if !w.Delete {
			if w.Value, err = json.Marshal(r); err != nil {
				return fmt.Errorf("write the key %s: %w", Key, err)
			}
		}
		t.Writes = append(t.Writes, w)
		if _, err := s.Commit(ctx, t); !errors.Is(err, dcs.ErrRefused) {
			return err
		}
		if err := renewLeases(ctx, s, t); err != nil {
			return err
		}
	}
}

// renewLeases fails if a lease of the transaction is gone. The store refuses that like a failed guard, but no retry helps.
func renewLeases(ctx context.Context, s dcs.Store, t dcs.Txn) error {
	for _, w := range t.Writes {
		if w.Lease == "" {
			continue
		}
		if _, err := s.Renew(ctx, w.Lease); err != nil {
			return err
		}
	}
	return nil
}

// Bar makes a transaction conditional on the view's leader key. The transaction also changes the config key's version.
// That defeats every attempt to take the leader key that was decided earlier, because those are guarded by that
// version.
func Bar(v dcs.View, t *dcs.Txn) {
	t.Guards = append(t.Guards, asRead(v, dcs.KeyLeader), asRead(v, dcs.KeyConfig))
	if kv, ok := v.Get(dcs.KeyConfig); ok {
		t.Writes = append(t.Writes, dcs.Put(dcs.KeyConfig, respaced(kv.Value)))
	}
}

// respaced returns the same JSON with different bytes. Consul keeps a key's version if its bytes don't change.
func respaced(value []byte) []byte {
	if n := len(value); n > 0 && value[n-1] == ' ' {
		return value[:n-1]
	}
	return []byte(string(value) + " ")
}

func asRead(v dcs.View, key string) dcs.Guard {
	kv, ok := v.Get(key)
	return dcs.Guard{Key: key, Absent: !ok, Version: kv.Version}
}
