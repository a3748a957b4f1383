package pgmgr

import (
	"slices"
	"strings"
	"testing"
)

func TestWhoSeesWhichVariable(t *testing.T) {
	cases := []struct {
		variable       string
		server, rewind bool
	}{
		{"PGBACKREST_STANZA=demo", true, true},
		{"PGDATA=/elsewhere", true, true},
		{"PGUSER_STANDBY=x", true, true},
		{"AWS_REGION=x", true, true},
		{"LANG=de_DE.UTF-8", true, true},
		{"PG_OOM_ADJUST_VALUE=5", true, true},
		{"LANGUAGE=de", true, false},
		{"PGHOST=/elsewhere", true, false},
		{"PGSSLMODE=require", true, false},
		{"PGOPTIONS=-c role=x", true, false},
		{"PG_COLOR=always", true, false},
		{"PGPASSWORD=x", false, false},
		{"PGSERVICE=x", false, false},
		{"PATRONI_SUPERUSER_PASSWORD=x", false, false},
		{"KUBERNETES_SERVICE_HOST=x", false, false},
		{"NOTIFY_SOCKET=/x", false, false},
	}
	t.Setenv("LC_ALL", "")
	for _, c := range cases {
		name, value, _ := strings.Cut(c.variable, "=")
		t.Setenv(name, value)
	}
	server, rewind := serverEnv("-900"), Tool{Name: "pg_rewind"}.environment("-c jit=off")
	for _, c := range cases {
		if s, r := slices.Contains(server, c.variable), slices.Contains(rewind, c.variable); s != c.server || r != c.rewind {
			t.Errorf("%s: the server sees it: %t, pg_rewind: %t", c.variable, s, r)
		}
	}
	if slices.Contains(server, "PG_OOM_ADJUST_VALUE=0") {
		t.Error("the user's PG_OOM_ADJUST_VALUE is overridden")
	}
}

func TestSessionsDoNotInheritTheProtectionOfTheAgent(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/notify")
	t.Setenv("PATRONI_SUPERUSER_PASSWORD", "secret")
	protected := serverEnv("-900\n")
	for _, want := range []string{"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"} {
		if !slices.Contains(protected, want) {
			t.Errorf("the postmaster's environment lacks %s", want)
		}
	}
	for _, env := range [][]string{protected, serverEnv("0\n"), serverEnv("")} {
		for _, kv := range env {
			if strings.HasPrefix(kv, "NOTIFY_") || strings.HasPrefix(kv, "PATRONI_") {
				t.Errorf("the postmaster gets %s", kv)
			}
		}
	}
	if len(protected) != len(serverEnv("0\n"))+2 {
		t.Error("an agent that isn't protected tells its server to adjust something")
	}
}

func TestPostgreSQLCanHaveItsOwnLimitOfMallocArenas(t *testing.T) {
	t.Setenv("MALLOC_ARENA_MAX", "1")
	for _, own := range []string{"", "4"} {
		t.Setenv("PG_MALLOC_ARENA_MAX", own)
		got := slices.DeleteFunc(serverEnv("0"), func(kv string) bool { return !strings.Contains(kv, "MALLOC_ARENA_MAX=") })
		if !slices.Equal(got, []string{"MALLOC_ARENA_MAX=" + own}) {
			t.Errorf("with %q, the postmaster gets %q", own, got)
		}
	}
}
