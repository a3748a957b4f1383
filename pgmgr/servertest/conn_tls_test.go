package servertest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The files are made as PostgreSQL's manual shows: the server's certificate has only a Common Name.
const makeCertificates = `set -e
key="-newkey ec -pkeyopt ec_paramgen_curve:P-256"
for ca in root other; do openssl req -x509 $key -nodes -subj /CN=$ca -keyout $ca.key -out $ca.crt; done
openssl req $key -nodes -subj /CN=localhost -keyout server.key -out server.csr
openssl req $key -passout pass:secret -subj /CN=postgres -keyout client.key -out client.csr
for name in server client; do openssl x509 -req -in $name.csr -CA root.crt -CAkey root.key -CAcreateserial -out $name.crt; done
chmod 600 *.key
printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' >ca.conf; : >index
ca="openssl ca -config ca.conf -cert root.crt -keyfile root.key"
$ca -gencrl -out empty.crl
openssl ca -config ca.conf -cert other.crt -keyfile other.key -gencrl -out other.crl
$ca -revoke server.crt
$ca -gencrl -out revoked.crl
for name in empty revoked; do mkdir $name; cp $name.crl $name/$(openssl crl -hash -noout -in $name.crl).r0; done`

func TestTheAgentAcceptsTheServersThatLibpqAccepts(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	pgtest.Tool(t, "openssl", "/usr/bin/openssl")
	a, dir := newNode(t, "a"), pgtest.SocketDir(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	script := exec.CommandContext(a.ctx(), "sh", "-c", makeCertificates)
	script.Dir = dir
	if out, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.must("write pg_hba.conf", os.WriteFile(in("hba"), []byte("local all all trust\nhostssl all scram all scram-sha-256\n"+
		"hostssl template1 all all cert\nhostssl all all all trust\n"), 0o600))
	for name, value := range map[string]string{
		"ssl": "on", "ssl_cert_file": in("server.crt"), "ssl_key_file": in("server.key"), "ssl_ca_file": in("root.crt"),
		"hba_file": in("hba"), "password_encryption": "scram-sha-256",
	} {
		a.param(name, value)
	}
	a.startPrimary().sql("CREATE ROLE scram LOGIN PASSWORD 'secret'")
	version, err := a.ServerVersion(a.ctx())
	a.must("find the version", err)
	for name, tc := range map[string]struct {
		as             pgmgr.Credentials
		host, database string
		want           bool
	}{
		"a Common Name":              {as: pgmgr.Credentials{SSLMode: "verify-full"}, want: true},
		"another name":               {as: pgmgr.Credentials{SSLMode: "verify-full"}, host: "127.0.0.1"},
		"any name":                   {as: pgmgr.Credentials{SSLMode: "verify-ca"}, host: "127.0.0.1", want: true},
		"another authority":          {as: pgmgr.Credentials{SSLMode: "require", SSLRootCert: in("other.crt")}},
		"files that are not needed":  {as: pgmgr.Credentials{SSLMode: "require", SSLRootCert: in("no"), SSLCert: in("no")}, want: true},
		"a missing authority":        {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLRootCert: in("no")}},
		"not revoked":                {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRL: in("empty.crl")}, want: true},
		"revoked":                    {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRL: in("revoked.crl")}},
		"another authority's list":   {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRL: in("other.crl")}},
		"a missing list":             {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRL: in("no")}, want: true},
		"not revoked in a directory": {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRLDir: in("empty")}, want: true},
		"revoked in a directory":     {as: pgmgr.Credentials{SSLMode: "verify-ca", SSLCRLDir: in("revoked")}},
		"no channel binding":         {as: pgmgr.Credentials{SSLMode: "require", ChannelBinding: "require"}},
		"channel binding":            {as: pgmgr.Credentials{Username: "scram", Password: "secret", ChannelBinding: "require"}, want: true},
		"an encrypted key": {
			as: pgmgr.Credentials{SSLCert: in("client.crt"), SSLKey: in("client.key"), SSLPassword: "secret"}, database: "template1", want: true,
		},
	} {
		tc.as.Username, tc.as.SSLRootCert = cmp.Or(tc.as.Username, "postgres"), cmp.Or(tc.as.SSLRootCert, in("root.crt"))
		s := pgmgr.Target{Host: cmp.Or(tc.host, "localhost"), Port: a.Config().Port, Database: cmp.Or(tc.database, "postgres"), As: tc.as}
		conn, err := s.Connect(a.ctx())
		pgmgr.HangUp(conn)
		if (err == nil) != tc.want || pgmgr.WrongLogin(err) == tc.want {
			t.Errorf("%s: %v", name, err)
		}
		if version < 140000 {
			continue // its libpq lacks some of these parameters
		}
		info := tc.as.ToolConninfo(s.Host, s.Port, s.Database, "", "", version).Add("password", tc.as.Password)
		out, err := exec.CommandContext(a.ctx(), a.Config().BinaryPath("psql"), "-Xwc", "", info.String()).CombinedOutput()
		if (err == nil) != tc.want {
			t.Errorf("%s: psql: %v: %s", name, err, out)
		}
	}
	a.logsInByItsOwnName(in("root.crt"))
}

// logsInByItsOwnName checks that the agent and its tools verify their own server, whose certificate lacks the address 127.0.0.1.
func (n *node) logsInByItsOwnName(authority string) {
	cfg := n.Config()
	cfg.LocalHost, cfg.Superuser.SSLMode, cfg.Superuser.SSLRootCert = "127.0.0.1", "verify-full", authority
	n.must("reconfigure", n.Reconfigure(cfg))
	n.sql("SELECT 1")
	login, err := n.ToolLogin(n.ctx(), "test", n.upstream(), cfg.Superuser)
	n.must("prepare a tool's login", err)
	defer login.Forget()
	if out, err := exec.CommandContext(n.ctx(), cfg.BinaryPath("psql"), "-Xwc", "", login.Conninfo).CombinedOutput(); err != nil {
		n.t.Errorf("psql: %v: %s", err, out)
	}
}
