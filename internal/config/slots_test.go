package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestPermanentSlots(t *testing.T) {
	const level = `"postgresql":{"parameters":{"wal_level":"logical"}},`
	const kinds = `"slots":{"l":{"database":"d","plugin":"p"},"a":null,"p":{"cluster_type":"primary"},"s":{"type":"physical","cluster_type":"standby"}}`
	for _, c := range []struct {
		shared, kept, says string
		unclear            int
		refused            bool
	}{
		{shared: level + kinds, kept: "a l:d:p p"},
		{shared: level + `"standby_cluster":{"host":"h"},` + kinds, kept: "a s"},
		{shared: `"permanent_slots":{"a":{}}`, kept: "a"},
		{shared: kinds, kept: "a l:d:p p", says: "wal_level"},
		{shared: `"slots":{"a":{"typ":"logical"}}`, kept: "a", says: "slots.a.typ"},
		{shared: `"postgresql":{"use_slots":false},"slots":{"a":{}}`, says: "use_slots", refused: true},
		{shared: `"slots":{"A-1":{},"b":{}}`, kept: "b", says: "lower-case", unclear: 1, refused: true},
		{shared: `"slots":{"a":"logical"}`, says: "not a mapping", unclear: 1, refused: true},
		{shared: `"slots":{"a":{"type":"logic"}}`, says: "slots.a.type", unclear: 1, refused: true},
		{shared: `"slots":{"a":{"type":"logical","plugin":"p"}}`, says: "lacks database", unclear: 1, refused: true},
		{shared: `"slots":{"a":{"database":["d"],"plugin":"p"}}`, says: "a list", unclear: 1, refused: true},
		{shared: `"slots":{"a":{"cluster_type":"both"}}`, says: "neither primary", unclear: 1, refused: true},
		{shared: `"slots":{"a":{"database":"d","plugin":"p","cluster_type":"standby"}}`, says: "no logical", unclear: 1, refused: true},
		{shared: `"slots":["a"]`, says: "mapping", unclear: 1, refused: true},
	} {
		raw := []byte("{" + c.shared + "}")
		d, problems := ParseDynamic(raw)
		slots, unclear := d.PermanentSlots()
		var kept []string
		for _, s := range slots {
			kept = append(kept, strings.TrimRight(s.Name+":"+s.Database+":"+s.Plugin, ":"))
		}
		if strings.Join(kept, " ") != c.kept || len(unclear) != c.unclear {
			t.Errorf("%s: keeps %v, leaves %v alone", raw, kept, unclear)
		}
		if Errors(problems) != nil || !strings.Contains(fmt.Sprint(problems), c.says) ||
			c.says == "" && strings.Contains(fmt.Sprint(problems), "slots") {
			t.Errorf("%s: %v, want a warning with %q", raw, problems, c.says)
		}
		if err := Errors(Introduced(nil, raw)); (err != nil) != c.refused {
			t.Errorf("%s is written: %v", raw, err)
		}
	}
}
