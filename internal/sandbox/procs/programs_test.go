package procs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func server(t *testing.T, dir string) string {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "initdb"), nil, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestTheChosenProgramsAreTakenOrNone(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(ChosenPostgres, dir)
	if got, err := FindPostgres(); err == nil || !strings.Contains(err.Error(), ChosenPostgres+"="+dir) {
		t.Errorf("a directory without programs gives %q, %v", got, err)
	}
	server(t, dir)
	if got, err := FindPostgres(); got != dir || err != nil {
		t.Errorf("the chosen directory gives %q, %v", got, err)
	}
}

func TestThePreferredVersionComesBeforeTheNewest(t *testing.T) {
	dir := t.TempDir()
	debian, pgdg := filepath.Join(dir, "*", "bin"), filepath.Join(dir, "pgsql-*", "bin")
	server(t, filepath.Join(dir, "11", "bin"))
	if got := installed(debian, pgdg); got != "" {
		t.Errorf("an unsupported version is taken: %s", got)
	}
	for _, c := range []struct{ installs, taken string }{
		{"13", "13"}, {"pgsql-17", "pgsql-17"}, {"14", "pgsql-17"}, {"pgsql-15", "pgsql-15"}, {"18", "pgsql-15"},
	} {
		server(t, filepath.Join(dir, c.installs, "bin"))
		if got := installed(debian, pgdg); got != filepath.Join(dir, c.taken, "bin") {
			t.Errorf("once %s is installed, %s is taken, not %s", c.installs, got, c.taken)
		}
	}
}
