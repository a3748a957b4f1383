package dcs

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// EncodeTerm writes the term key's value (safety rule S29).
func EncodeTerm(t events.Term) []byte {
	v := object().With("term", pyjson.Uint(t.Number))
	v.SetFlag("behind", t.Behind)
	return v.Compact()
}

// decodeTerm takes an unreadable value for term 0. Members that remember a term then write theirs back.
func decodeTerm(kv KV) events.Term {
	doc := ofRaw(kv.Value)
	number, _ := doc.Get("term").Integer()
	return events.Term{Version: kv.Version, Number: uint64(max(number, 0)), Behind: doc.Get("behind").Truthy()}
}

// BeginTerm adds the write of a new term to a transaction, which then requires that the term key still has that version.
func BeginTerm(t Txn, number uint64, version events.Revision) Txn {
	t.Guards = append(t.Guards, Unchanged(KeyTerm, version))
	t.Writes = append(t.Writes, Put(KeyTerm, EncodeTerm(events.Term{Number: number})))
	return t
}

// WriteBack returns the transaction that restores the term, the system identifier and, unless it is empty, the dynamic
// configuration. Each of the four versions must still be its key's.
func WriteBack(term events.Term, initialize events.Initialize, config string, configVersion, leaderVersion events.Revision) Txn {
	t := Txn{
		Guards: []Guard{
			Unchanged(KeyTerm, term.Version), Unchanged(KeyInitialize, initialize.Version), Unchanged(KeyConfig, configVersion),
			Unchanged(KeyLeader, leaderVersion),
		},
		Writes: []Write{Put(KeyTerm, EncodeTerm(term)), Put(KeyInitialize, EncodeInitialize(initialize.SystemID))},
	}
	if config != "" {
		t.Writes = append(t.Writes, Put(KeyConfig, []byte(config)))
	}
	return t
}

// RestoreInitialize returns the transaction that writes the system identifier into a store without a cluster, also over
// a claim to create one. It reports false if the view has a cluster.
func RestoreInitialize(v View, id events.SystemID) (Txn, bool) {
	k := decodeInitialize(v)
	t := Txn{Guards: []Guard{Unchanged(KeyInitialize, k.Version)}, Writes: []Write{Put(KeyInitialize, EncodeInitialize(id))}}
	return t, k.SystemID == ""
}
