package servertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestARejectedParameterKeepsItsValueAndIsReported(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	for name, value := range map[string]string{
		"work_mem": "9MB", "max_connections": "30", "log_statement": "ddl", "shared_preload_libraries": "pg_stat_statements",
	} {
		a.param(name, value)
	}
	a.startPrimary()
	configure := func() (text string) {
		_, err := a.Configure(a.ctx())
		a.must("configure", err)
		for _, r := range a.Rejections() {
			text += fmt.Sprintf("%s|%s|%s|%s\n", r.Name, r.Value, pgmgr.Deref(r.Instead), r.Reason)
		}
		return text
	}
	for _, c := range []struct{ name, value, want string }{
		{"work_mem", "64mb", `work_mem|64mb|9MB|invalid value for parameter "work_mem": "64mb". Valid units for this parameter are`},
		{"work_mem", "lots", `work_mem|lots|9MB|invalid value for parameter "work_mem": "lots"` + "\n"},
		{"max_connections", "9999999", "max_connections|9999999|30|9999999 is outside the valid range"},
		{"log_statement", "some", `log_statement|some|ddl|invalid value for parameter "log_statement": "some". Available values: none, ddl`},
		{"temp_buffers", "-1", "temp_buffers|-1|8MB|-1 "},
		{"wrok_mem", "hush", `wrok_mem|||unrecognized configuration parameter "wrok_mem"` + "\n"},
		{"pg_stat_statements.track", "some", "pg_stat_statements.track|some||"}, // the agent's sessions have a value of their own
		{"pg_stat_statements.max", "1", "pg_stat_statements.max|1|5000|"},
	} {
		a.param(c.name, c.value)
		a.wantSaid(configure(), c.want)
	}
	a.stop()
	a.startPrimary()
	a.shows("work_mem", "9MB")
	a.shows("max_connections", "30")

	a.param("work_mem", "64MB")
	a.param("pg_stat_statements.max", "200") // it waits for a restart
	if text := configure(); strings.Contains(text, "work_mem") || strings.Contains(text, "statements.max") {
		t.Errorf("valid values are reported:\n%s", text)
	}
}

func TestARejectedDelayKeepsItsValueAndIsReported(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, up := replicaOf(t, "b", a), a.upstream()
	for _, delay := range []string{"3s", "long"} {
		b.param(pgmgr.ApplyDelay, delay)
		_, err := b.Configure(b.ctx())
		b.must("configure", err)
	}
	if r := b.Rejections(); len(r) != 1 || r[0].Name != pgmgr.ApplyDelay || pgmgr.Deref(r[0].Instead) != "3s" {
		t.Errorf("rejected: %+v", r)
	}
	b.stop()
	b.must("start", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true, Upstream: &up}))
	b.shows(pgmgr.ApplyDelay, "3s")
}
