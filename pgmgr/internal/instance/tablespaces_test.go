package instance

import (
	"testing"

	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestTablespaceMapping(t *testing.T) {
	t.Parallel()
	c := spec.Config{Basebackup: []spec.Option{
		{Name: "label", Value: "/c=/x"}, {Name: "tablespace-mapping", Value: "/a/=/b"}, {Name: "tablespace-mapping", Value: `/o\=d=/n\=w`},
	}}
	for from, want := range map[string]string{"/a": "/b", "/o=d": "/n=w", "/c": "/c", "/a/a": "/a/a"} {
		if got := MapTablespace(c, from); got != want {
			t.Errorf("%s is mapped to %s, want %s", from, got, want)
		}
	}
}
