package configfile

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/config"
)

func TestAGeneratedFileKeepsTheVariablesAndTheLoginsOptions(t *testing.T) {
	environ := []string{
		"PATRONI_SCOPE=shop", "PATRONI_ETCD3_HOSTS=a:1,b:2", "PATRONI_CTL_INSECURE=true", "PATRONI_POSTGRESQL_DATA_DIR=/given",
	}
	libpq := map[string]string{"PGSSLCERT": "/overridden.crt", "PGCHANNELBINDING": "require"}
	for want, g := range map[string]generation{
		"shop etcd3 /given": {Sample: true},
		"shop etcd3 /found": {},
		"own raft /found":   {Scope: "own", Partners: []string{"c:3"}},
	} {
		d := sampleDraft()
		d.running, d.dataDir = !g.Sample, "/found"
		d.superOptions = loginOptions(pgclient.Params{"sslcert": "/a.crt"}, func(name string) string { return libpq[name] })
		if err := d.take(g, environ); err != nil {
			t.Fatal(err)
		}
		c, err := config.Parse("generated", []byte(d.text()))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s %s %s", c.Scope, c.Store, c.Postgres.DataDir); got != want || !c.Ctl.Insecure {
			t.Errorf("%s, want %s:\n%s", got, want, d.text())
		}
		if who := c.Postgres.Superuser; who.Username != "postgres" || who.SSLCert != "/a.crt" || who.ChannelBinding != "require" {
			t.Errorf("the superuser lacks an option:\n%s", d.text())
		}
	}
}
