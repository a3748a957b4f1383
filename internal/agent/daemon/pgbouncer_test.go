package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAPoolersFileIsUnderstoodOrRefused(t *testing.T) {
	const good = "scope: shop\nregent:\n  pgbouncer:\n    file: /x/db.ini\n    members: [pg1]\n    databases: [app]\n    drain_timeout: 3\n"
	for _, c := range []struct{ from, to, want string }{
		{"", "", "reached at http://pg1:8008.\nPgBouncer's admin console is at 127.0.0.1:6432, user pgbouncer.\n/x/db.ini gets a line for app."},
		{"[pg1]", "https://pg1:8009/patroni, pg2:1", "at https://pg1:8009, http://pg2:1."},
		{"[pg1]", `["http://me:secret@pg1"]`, "not the address of a REST API"},
		{"[pg1]", "[]", "members is not defined"},
		{"[app]", `["r = dbname=app connect_query='SELECT 1'"]`, "a line for r dbname=app connect_query='SELECT 1'."},
		{"[app]", "[app = host=pg1]", "host and port are the primary's"},
		{"[app]", "app = password=secret", "auth_file"},
		{"[app]", "app reports", "can't be read at entry 1"},
		{"[app]", "[app, app]", "twice"},
		{"[app]", "[]", "names no database"},
		{"/x/db.ini", "db.ini", "not an absolute path"},
		{": 3", ": 500ms", "get 500ms to end"},
		{": 3", ": 40", "not above drain_timeout"},
		{"drain_timeout: 3", "admin: /run/postgresql", "console is at /run/postgresql:6432"},
		{"drain_timeout: 3", "admin: host=a password=secret", "is not an address"},
		{"  pgbouncer:", "pgbouncer:", "no section `pgbouncer:` below `regent:`"},
	} {
		path := filepath.Join(t.TempDir(), "pgbouncer.yml")
		if err := os.WriteFile(path, []byte(strings.Replace(good, c.from, c.to, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		var said string
		if f, err := loadPooler(path); err != nil {
			said = err.Error()
		} else {
			said = f.describePooler()
		}
		if !strings.Contains(said, c.want) || strings.Contains(said, "secret") {
			t.Errorf("%s: %s\nwant: %s", c.to, said, c.want)
		}
	}
}
