package doctor

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

func TestOnlyUnplannedDifferencesBetweenHostsCount(t *testing.T) {
	const memory = "postgresql: {parameters: {shared_buffers: 1GB}}"
	for _, c := range []struct{ path, a, b, planned, want string }{
		{plan.PgBackRestFile("shop"), "[shop]\nrepo1-retention-full=30", "[shop]\nrepo1-retention-full=7", "", `full has "30"`},
		{plan.MemberFile, "raft: {password: a}", "raft: {password: b}", "", "password differs"},
		{plan.MemberFile, memory, "name: b", "", ""},
		{plan.MemberFile, memory, "name: b", "shared: {" + memory + "}", "1GB"},
		{plan.MemberFile, "postgresql: {pg_hba: [x, y]}", "postgresql: {pg_hba: [y]}", "own: {postgresql: {pg_hba: [x]}}", ""},
	} {
		a := &member{files: map[string]string{c.path: c.a, plan.PlannedFile: c.planned}}
		got := strings.Join(unplanned("shop", a, &member{files: map[string]string{c.path: c.b}}), ";")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
