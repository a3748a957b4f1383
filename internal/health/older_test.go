package health

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/pgregent/regent/fsm"
)

// assessAnswer assesses a cluster in which b answers GET /report with these fields.
func assessAnswer(t *testing.T, leaderless bool, fields string) []Problem {
	t.Helper()
	w := newTrio()
	if leaderless {
		w.View.Leader.Name, w.a.Phase, w.a.Primary, w.a.Leads = "", fsm.Init, false, false
	}
	answer := `{"member": "b", ` + fields + `}`
	var err error
	if *w.b, err = ReadReport(w.b.Key, []byte(answer)); err != nil {
		t.Fatal(err)
	}
	return Assess(*w.Cluster).Problems
}

func TestReportsOfOlderReleasesAreUnderstoodByTheirText(t *testing.T) {
	const standby = `"phase": "following", "answers": true, `
	for _, c := range []struct {
		leaderless   bool
		fields       string
		title, cause string
	}{
		{false, `"phase": "rejoining", "doing": "b is rejoining as a replica; a leads."`, "b is rejoining as a replica.", ""},
		{false, `"phase": "racing", "doing": "b is racing; nobody leads."`, "b is racing.", ""},
		{false, `"phase": "rejoining", "doing": "b waits; it is slow."`, "b waits; it is slow.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "streaming from a (h:5432)"}`, "b doesn't stream.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "not streaming"}`, "b doesn't stream.", "not streaming"},
		{true, `"trouble": {"code": "store-unreachable", "cause": "a new store needs all its members (c)"}`,
			"The embedded store waits for its members.", "a new store needs all its members (c)"},
	} {
		got := assessAnswer(t, c.leaderless, c.fields)
		if !slices.ContainsFunc(got, func(p Problem) bool { return p.Title == c.title && p.Cause == c.cause }) {
			text, _ := json.Marshal(got)
			t.Errorf("%s:\nwant %q, %q in %s", c.fields, c.title, c.cause, text)
		}
	}
}
