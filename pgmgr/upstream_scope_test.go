package pgmgr

import (
	"os"
	"testing"
)

func TestOnlyAnAgentsClusterNameShowsAnotherScope(t *testing.T) {
	const managed = "# It will be overwritten by Patroni!\n"
	for _, c := range []struct {
		file, content string
		want          bool
	}{
		{"postmaster.opts", `postgres "-D" "/d" "--cluster_name=shop" "--port=1"`, true},
		{"postmaster.opts", `postgres "--cluster_name=test"`, false},
		{"postmaster.opts", `postgres "-D" "/d"`, false},
		{"postgresql.conf", managed + "cluster_name = 'shop'\n", true},
		{"postgresql.conf", managed + "cluster_name = 'team/test'\n", false},
		{"postgresql.conf", "cluster_name = '15/main'\n", false},
	} {
		cfg := Config{Scope: "test", DataDir: t.TempDir()}
		if err := os.WriteFile(cfg.DataPath(c.file), []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, cfg.Scope = range []string{"test", "team/test"} {
			if got := ranUnderOtherScope(cfg); got != c.want {
				t.Errorf("scope %s, %s with %q: %v", cfg.Scope, c.file, c.content, got)
			}
		}
	}
}
