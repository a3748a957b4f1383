package doctor

import (
	"slices"
	"strings"
	"testing"
)

func TestARestartThatMayFailIsNotAdvised(t *testing.T) {
	const command = "regent restart shop --pending"
	preload := func(value string) func(*member) {
		return func(m *member) {
			m.PendingReason = []byte(`{"shared_preload_libraries":{"new_value":"` + value + `"}}`)
		}
	}
	for want, change := range map[string]func(*member){
		command: preload("auto_explain"),
		"only when pg_missing is installed on pg3": preload("auto_explain, pg_missing"),
		"do not restart pg3 yet":                   func(m *member) { m.server.Refused = []string{"pg_hba.conf:3: invalid"} },
	} {
		w := newFixture(t)
		for i, m := range w.members {
			w.reports[i].Key.PendingRestart = true
			m.PendingRestart, m.server.Settings["shared_preload_libraries"] = true, "pg_cron,auto_explain"
		}
		change(w.members[2])
		r := w.runChecks(slices.DeleteFunc(Checks(), func(name string) bool { return name == "parameters" }))
		var advice string
		for _, f := range r.Findings {
			advice += f.Advice + "\n"
		}
		if !strings.Contains(advice, want) || want != command && strings.Contains(advice, command) {
			t.Errorf("want the advice %q:\n%s", want, r)
		}
	}
}
