package setup_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/provision/plan"
)

func TestTheServiceFileAndTheJDBCURLHaveTheSameLogin(t *testing.T) {
	const text = `a #b=c&d+e%20/'f' "密码" \`
	a := newAdmin(t)
	a.init("shop pg1=10.0.0.11 pg2=fd00::12 pg3=db3.example.com", "--user", text, "--database", text)
	a.edit("secrets.yml", a.bundleOf("pg1").Secrets.Application, "'"+strings.ReplaceAll(text, "'", "''")+"'")
	a.init("shop")
	for _, c := range []struct {
		router                          plan.RouterPort
		suffix, servers, libpq, forJava string
	}{
		{5010, "", "localhost:5010", "host=localhost\nport=5010\n", "sslResponseTimeout"},
		{5010, "-reads", "localhost:5011", "[shop-reads]\nhost=localhost\nport=5011\n", "sslResponseTimeout"},
		{plan.NoRouter, "", "10.0.0.11:5432,[fd00::12]:5432,db3.example.com:5432", "\ntarget_session_attrs=read-write\n", "targetServerType"},
	} {
		files := a.rendered("clients", plan.Facts{Router: c.router})
		path := filepath.Join(t.TempDir(), "pg_service")
		if err := os.WriteFile(path, []byte(files["pg_service"]), 0o600); err != nil {
			t.Fatal(err)
		}
		client, err := pgconn.ParseConfig("sslrootcert='' servicefile=" + path + " service=shop" + c.suffix)
		if err != nil || !strings.Contains(files["pg_service"], c.libpq) || client.TLSConfig.InsecureSkipVerify {
			t.Fatalf("%v\n%s", err, files["pg_service"])
		}
		rest, found := strings.CutPrefix(strings.TrimSpace(files["jdbc-url"+c.suffix]), "jdbc:postgresql://"+c.servers)
		java, err := url.Parse(rest)
		if err != nil || !found || !java.Query().Has(c.forJava) || java.Query().Get("sslmode") != "verify-full" {
			t.Fatalf("%v\n%s", err, files["jdbc-url"+c.suffix])
		}
		for i, got := range []string{
			client.User, client.Password, client.Database, java.Query().Get("user"), java.Query().Get("password"), java.Path[1:],
		} {
			if got != text {
				t.Errorf("%q became %q (%d)", text, got, i)
			}
		}
	}
}

func TestOnlyRootReadsTheApplicationsPassword(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	b := a.bundleOf("clients")
	for _, router := range []plan.RouterPort{plan.DefaultRouter, plan.NoRouter} {
		files, err := plan.Render(b, plan.Facts{Router: router}, "/")
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if secret := strings.Contains(string(f.Text), b.Secrets.Application); secret != (f.Access == plan.RootOnly) {
				t.Errorf("%s has the mode %s; it has the password: %v", f.Path, f.Access.Mode(), secret)
			}
		}
	}
}
