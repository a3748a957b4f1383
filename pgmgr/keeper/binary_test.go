package keeper

import "testing"

func TestTheServerIsKnownByItsName(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"/usr/lib/postgresql/15/bin/postgres": true, "postmaster": true, "edb-postgres": true, "postgres-15.4": true, "postgres15": true,
		"postgres_exporter": false, "postgres-exporter": false, "mypostgres": false, "psql": false, "": false, "15": false,
	} {
		if got := IsServer(name); got != want {
			t.Errorf("IsServer(%q) is %t", name, got)
		}
	}
}
