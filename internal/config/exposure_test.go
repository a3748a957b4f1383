package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnsafeSettingsAreNoticesThatNameNoSecret(t *testing.T) {
	const strong = "0f3a9c1e7b5d2468"
	for _, c := range []struct{ rest, raft, superuser, want string }{
		{"listen: '127.0.0.1:8008'", strong, strong, ""},
		{"listen: '[::1]:8008'", strong, strong, ""},
		{"listen: '*:8008'", strong, strong, "restapi.listen"},
		{"listen: '10.0.0.1:8008', allowlist: [0.0.0.0/0]", strong, strong, "restapi.listen"},
		{"listen: '10.0.0.1:8008', allowlist: [10.0.0.0/24]", strong, strong, ""},
		{"listen: '*:8008', authentication: {username: a, password: " + strong + "}", strong, strong, ""},
		{"listen: '*:8008', authentication: {username: a, password: change-me-1}", strong, strong, "restapi.authentication.password"},
		{"listen: 'localhost:8008'", "q7", strong, "raft.password"},
		{"listen: 'localhost:8008'", strings.Repeat("q7", 20), strong, "raft.password"},
		{"listen: 'localhost:8008'", strong, "#fix-me", "postgresql.authentication.superuser.password"},
	} {
		file := filepath.Join(t.TempDir(), "patroni.yml")
		text := "scope: shop\nname: pg1\nrestapi: {" + c.rest + "}\nraft: {self_addr: '10.0.0.1:2222', password: '" + c.raft + "'}\n" +
			"postgresql: {authentication: {superuser: {username: postgres, password: '" + c.superuser + "'}}}\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		loaded, err := Load(file, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, p := range Validate(loaded, Support{Stores: []string{"raft"}}) {
			if !p.Unsafe() {
				continue
			}
			got += p.Path
			if p.Severity != Notice || len(StartLines([]Problem{p})) != 1 ||
				strings.HasSuffix(p.Path, "password") && p.Value != "" {
				t.Errorf("%s: %s", p.Severity, p)
			}
		}
		if got != c.want {
			t.Errorf("unsafe is %q, want %q:\n%s", got, c.want, text)
		}
	}
}
