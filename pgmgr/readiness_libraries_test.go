package pgmgr

import (
	"errors"
	"os"
	"strconv"
	"testing"
)

func TestACheckAsksFewOfManyDatabases(t *testing.T) {
	m, s, cfg := &Manager{}, &serverFiles{}, Config{DataDir: t.TempDir()}
	for i := range 10 * databasesPerCheck {
		s.Databases = append(s.Databases, databaseKey{strconv.Itoa(i), strconv.Itoa(i)})
	}
	library := cfg.DataPath("mine.so")
	used, asked := []LibraryUse{{Library: library}}, map[string]int{}
	check := func(what string, prepared error, wantLogins, wantFlaws int) {
		t.Helper()
		c, logins := &readyCheck{m: m, cfg: cfg}, 0
		c.databases(s, func(name string) ([]LibraryUse, bool) { asked[name]++; logins++; return used, true })
		if prepared != nil || logins != wantLogins || len(c.flaws) != wantFlaws {
			t.Fatalf("%s (%v): %d logins and %v, want %d and %d flaws", what, prepared, logins, c.flaws, wantLogins, wantFlaws)
		}
	}
	check("the first check", os.WriteFile(library, nil, 0o600), len(s.Databases), 0)
	for range 10 {
		check("no change", nil, databasesPerCheck, 0)
	}
	for name, times := range asked {
		if times != 2 {
			t.Fatalf("database %s was asked %d times", name, times)
		}
	}
	written := errors.Join(os.MkdirAll(cfg.DataPath("base/200"), 0o700), os.WriteFile(cfg.DataPath("base/200/1255"), nil, 0o600))
	check("a new function", written, databasesPerCheck+1, 0)
	check("the library is removed", os.Remove(library), databasesPerCheck+1, 1)
	used = nil
	check("its users are dropped", nil, len(s.Databases), 0)
}
