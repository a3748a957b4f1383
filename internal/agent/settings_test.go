package agent

import (
	"os"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// What the postgresql section says of places, names and roles reaches PostgreSQL's part.
func TestTranslateCarriesPlacesAndRoles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "patroni.yml")
	if err := os.WriteFile(path, []byte(`
scope: shop
name: db1
postgresql:
  listen: 10.0.0.1:5432
  proxy_address: 10.0.0.1:6432
  database: app
  data_dir: /srv/data
  config_dir: /etc/shop/
  bin_name: {postgres: edb-postgres}
  krbsrvname: pg
  use_unix_socket: true
  use_unix_socket_repl: true
  authentication: {replication: {username: copy}}
  rewind: [debug, {dry-run: 'true'}]
  parameters_primary: {work_mem: 6MB, max_connections: 7}
  pg_hba_replica: [local all all peer]
  from_tape: {command: fetch}
bootstrap:
  method: restore
  restore: {command: /opt/restore}
  post_init: /opt/users
  users: {app: {password: x}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	set, pg, _, err := Translate(local,
		[]byte(`{"postgresql":{"create_replica_methods":["from_tape","basebackup"],"parameters_primary":{"work_mem":"1MB"},"parameters_replica":{"work_mem":"2MB"}}}`), false)
	if err != nil {
		t.Fatal(err)
	}
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	for what, got := range map[string][2]string{
		"proxy":                  {set.ProxyURL, "postgres://10.0.0.1:6432/app"},
		"configuration":          {pg.ConfigDir, "/etc/shop"},
		"program":                {pg.BinName["postgres"], "edb-postgres"},
		"Kerberos":               {pg.Replication.Krb + pg.Superuser.Krb, "pgpg"},
		"superuser":              {pg.Superuser.Username, me.Username},
		"the primary's own":      {pg.Primary.Parameters["work_mem"], "6MB"},
		"what all must agree on": {pg.Primary.Parameters["max_connections"], ""},
		"the replicas' own":      {pg.Replica.Parameters["work_mem"], "2MB"},
	} {
		if got[0] != got[1] {
			t.Errorf("%s: %q, want %q", what, got[0], got[1])
		}
	}
	if len(pg.Copies) != 2 || pg.Copies[0].Command != "fetch" || pg.Bootstrap.Command != "/opt/restore" || pg.PostBootstrap != "/opt/users" ||
		len(pg.Users) != 1 || pg.Users[0].Login.Password != "x" {
		t.Errorf("an operator's own ways: %+v, %+v, %q, %v", pg.Copies, pg.Bootstrap, pg.PostBootstrap, pg.Users)
	}
	if !pg.UseUnixSocketRepl || pg.LocalHost != "" || len(pg.Replica.PgHBA) != 1 || len(pg.RewindOptions) != 1 ||
		pg.RewindOptions[0].Name != "debug" {
		t.Errorf("%+v", pg)
	}
}
