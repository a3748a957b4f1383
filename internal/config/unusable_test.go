package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestWhatCannotBeCarriedIsRefusedOnlyForNewcomers(t *testing.T) {
	const user = "PATRONI_REPLICATION_USERNAME="
	password := func(role, text string) string {
		return fmt.Sprintf("postgresql: {authentication: {%s: {password: %q}}}", role, text)
	}
	for _, c := range []struct {
		// given is a variable, or a second file: variables lose the spaces around them.
		given, why string
		// joins: a new member of an existing cluster may have it.
		joins bool
	}{
		{`PATRONI_NAME=Knöten "1" o'k`, "", true},
		{"PATRONI_NAME=any", "", true},
		{"PATRONI_NAME=n2,dc1", "contains a comma", false},
		{`name: "n2 "`, "ends with a space", false},
		{"PATRONI_NAME=n\t2", "control character", false},
		{"PATRONI_NAME=n\xff", "not valid UTF-8", false},
		{"PATRONI_NAME=*", "any standby", false},
		{"PATRONI_NAME=__PATRONI_strict_sync_replica_placeholder__", "reserved", false},
		{"PATRONI_SCOPE=shop, süd", "", true},
		{`scope: "shop\n"`, "control character", true},
		{"PATRONI_SCOPE=shop\xff", "not valid UTF-8", true},
		{"PATRONI_NAMESPACE=/a/../b", "Consul's URLs", true},
		{user + `a:b "c"\`, "", true},
		{user + "a\nb", "control character", true},
		{user + strings.Repeat("u", 63), "", true},
		{user + strings.Repeat("u", 64), "has 64 bytes", true},
		{user + "pg_repl", "reserves", true},
		{password("replication", `s3cret: '"\ ü`), "", true},
		{password("replication", "s3cret\n"), "line break", false},
		{password("superuser", "s3cret\r"), "line break", false},
	} {
		dir, files := t.TempDir(),
			map[string]string{"1.yml": "{name: n1, scope: shop, consul: {host: '127.0.0.1:8500'}, restapi: {listen: '127.0.0.1:8008'}, " +
				"postgresql: {listen: '127.0.0.1:5432', data_dir: /srv/data, authentication: {superuser: {username: postgres}, replication: " +
				"{username: repl}}}}"}
		if !strings.HasPrefix(c.given, envPrefix) {
			files["2.yml"] = c.given
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		local, err := Load(dir, []string{c.given})
		if err != nil {
			t.Fatal(err)
		}
		problems := Validate(local, Support{Stores: []string{"consul"}})
		if worst, _ := Worst(problems); worst > Notice {
			t.Errorf("%q fails validation: %v", c.given, problems)
		}
		told := Problems(slices.DeleteFunc(problems, func(p Problem) bool { return !p.Unusable() })).Error()
		refusal := ""
		if err := RefuseUnusable(local, false); err != nil {
			refusal = err.Error()
		}
		for _, text := range []string{told, refusal} {
			if (text == "") != (c.why == "") || !strings.Contains(text, c.why) ||
				strings.Contains(text, "s3cret") || strings.Contains(text, "\n") {
				t.Errorf("%q: %q, want %q", c.given, text, c.why)
			}
		}
		if err := RefuseUnusable(local, true); (err == nil) != c.joins {
			t.Errorf("%q in an existing cluster: %v", c.given, err)
		}
	}
}
