package health

import (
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

func TestRewordingAReportChangesNoOutcome(t *testing.T) {
	const standby = `"phase": "following", "answers": true, "activity": "Other words.", `
	for _, c := range []struct {
		leaderless   bool
		fields       string
		title, cause string
	}{
		{false, `"phase": "rejoining", "doing": "b comes back, under a.", "activity": "b comes back."`, "b comes back.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "kind": "just-stopped", "cause": "gets WAL"}`, "b doesn't stream.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "streaming from a ended"}`, "b doesn't stream.",
			"streaming from a ended"},
		{true, `"activity": "Other words.", "trouble": {"code": "store-unreachable", "kind": "awaits-founders", "cause": "c is missing"}`,
			"The embedded store waits for its members.", "c is missing"},
	} {
		got := assessAnswer(t, c.leaderless, c.fields)
		if !slices.ContainsFunc(got, func(p Problem) bool { return p.Title == c.title && p.Cause == c.cause }) {
			t.Errorf("%s:\nwant %q, %q in %+v", c.fields, c.title, c.cause, got)
		}
	}
}
