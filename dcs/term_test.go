package dcs

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestTheTermKeysValues(t *testing.T) {
	for value, want := range map[string]events.Term{
		`{"term":7}`:               {Version: 3, Number: 7},
		`{"term":7,"behind":true}`: {Version: 3, Number: 7, Behind: true},
		`{"term":-1}`:              {Version: 3},
		`{"term":`:                 {Version: 3},
		``:                         {Version: 3},
	} {
		got := Decode(View{KVs: []KV{{Key: KeyTerm, Value: []byte(value), Version: 3}}}).Term
		if got != want || want.Number != 0 && string(EncodeTerm(got)) != value {
			t.Errorf("%s is read as %+v, and written as %s", value, got, EncodeTerm(got))
		}
	}
}

func TestTheSystemIdentifierReplacesAClaimButNoCluster(t *testing.T) {
	for name, c := range map[string]struct {
		keys    []KV
		written bool
	}{
		"no key":    {nil, true},
		"a claim":   {[]KV{{Key: KeyInitialize, Version: 3}}, true},
		"a cluster": {[]KV{{Key: KeyInitialize, Value: []byte("7000000000000000002"), Version: 3}}, false},
	} {
		v := View{KVs: c.keys}
		txn, written := RestoreInitialize(v, "7000000000000000001")
		guard := txn.Guards[0]
		if written != c.written || !guard.Holds(v.Get(KeyInitialize)) || guard.Holds(KV{Version: 4}, true) {
			t.Errorf("%s: written: %v, under the guard %+v", name, written, guard)
		}
	}
}
