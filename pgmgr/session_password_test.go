package pgmgr

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAMissingPasswordComesFromLibpqsSources(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passwords")
	t.Setenv("PGPASSFILE", file)
	if err := os.WriteFile(file, []byte("localhost:5432:postgres:ann:local\ndb2:*:replication:ann:stream\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		s              Target
		variable, want string
	}{
		{Target{Host: "/run/pg", Database: "postgres"}, "", "local"},
		{Target{Host: "127.0.0.1", Database: "template1"}, "", "local"},
		{Target{Host: "db3", Database: "postgres"}, "", ""},
		{Target{Host: "localhost", Database: "postgres", Replication: true}, "", ""},
		{Target{Host: "db2", Database: "postgres", Replication: true}, "variable", "stream"},
		{Target{Host: "db3", Replication: true}, "variable", "variable"},
		{Target{Host: "localhost", Superuser: true}, "variable", "variable"},
		{Target{Host: "localhost", Superuser: true, As: Credentials{Password: "configured"}}, "variable", "configured"},
	} {
		t.Setenv("PGPASSWORD", tc.variable)
		tc.s.Port, tc.s.As.Username = 5432, "ann"
		if cfg, err := tc.s.pgConfig(); err != nil {
			t.Error(err)
		} else if cfg.Password != tc.want {
			t.Errorf("%+v: got %q", tc, cfg.Password)
		}
	}
}
