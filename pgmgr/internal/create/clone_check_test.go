package create

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestAMemberOfAStandbyClusterFallsBackOnTheClustersMethods(t *testing.T) {
	own, remote, basebackup := spec.Method{Name: "own"}, spec.Method{Name: "remote"}, spec.Method{Name: "basebackup"}
	standby := &spec.StandbyCluster{Copies: []spec.Method{remote, basebackup}}
	for _, c := range []struct {
		standby    *spec.StandbyCluster
		fromRemote bool
		has, want  []spec.Method
	}{
		{nil, false, []spec.Method{own}, []spec.Method{own}},
		{standby, true, []spec.Method{own}, []spec.Method{remote, basebackup}},
		{standby, false, []spec.Method{own}, []spec.Method{own, remote, basebackup}},
		{standby, false, []spec.Method{basebackup}, []spec.Method{basebackup, remote}},
	} {
		got := methodsFor(spec.Config{Copies: c.has, Standby: c.standby}, events.Upstream{Remote: c.fromRemote})
		if !slices.EqualFunc(got, c.want, func(a, b spec.Method) bool { return a.Name == b.Name }) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
