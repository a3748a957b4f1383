package pgmgr

import "testing"

func TestTablespaceMapping(t *testing.T) {
	t.Parallel()
	c := Config{Basebackup: []Option{
		{Name: "label", Value: "/c=/x"}, {Name: "tablespace-mapping", Value: "/a/=/b"}, {Name: "tablespace-mapping", Value: `/o\=d=/n\=w`},
	}}
	for from, want := range map[string]string{"/a": "/b", "/o=d": "/n=w", "/c": "/c", "/a/a": "/a/a"} {
		if got := MapTablespace(c, from); got != want {
			t.Errorf("%s is mapped to %s, want %s", from, got, want)
		}
	}
}
