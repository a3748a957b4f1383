package config

import (
	"encoding/json"
	"testing"
)

// Any value of any variable is read and checked without a panic, and every problem has a message.
func FuzzEnvironment(f *testing.F) {
	var names []string
	for _, row := range localIndex.rows {
		if row.env != "" {
			names = append(names, row.env)
		}
	}
	for i := range names {
		f.Add(uint16(i), []string{"'a:1','[::1]:2'", "{a: [1, *b]}", "https://u:p@h:1/x", "-1e99"}[i%4])
	}
	f.Fuzz(func(t *testing.T, which uint16, value string) {
		c, err := Load("", []string{envPrefix + "SCOPE=s", envPrefix + names[int(which)%len(names)] + "=" + value})
		if err != nil {
			return
		}
		for _, p := range Validate(c, Support{Stores: []string{"raft", "etcd3", "consul"}}) {
			if p.Message == "" {
				t.Errorf("a problem without words: %+v", p)
			}
		}
		if shown := c.Shown(); !json.Valid(shown) || len(Diff(c, c)) > 0 {
			t.Errorf("it is shown as %s, and differs from itself by %v", shown, Diff(c, c))
		}
	})
}
