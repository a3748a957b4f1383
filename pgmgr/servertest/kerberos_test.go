package servertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// realm is a KDC with its files.
type realm struct {
	t   *testing.T
	dir string
	kdc *exec.Cmd
}

func startRealm(t *testing.T) *realm {
	r := &realm{t: t, dir: t.TempDir()}
	conf := fmt.Sprintf(`[libdefaults]
default_realm = TEST
dns_lookup_kdc = false
dns_canonicalize_hostname = fallback
[realms]
TEST = {
  kdc = %[1]s
  kdc_listen = %[1]s
  kdc_tcp_listen = %[1]s
  database_name = %[2]s/db
  key_stash_file = %[2]s/stash
}
`, fmt.Sprint("127.0.0.1:", pgtest.FreePort(t)), r.dir)
	if err := os.WriteFile(r.path("conf"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string]string{
		"KRB5_CONFIG": "conf", "KRB5_KDC_PROFILE": "conf", "KRB5CCNAME": "cache", "KRB5_CLIENT_KTNAME": "client", "KRB5RCACHEDIR": "",
	} {
		t.Setenv(name, r.path(file))
	}
	r.run("kdb5_util", "create", "-s", "-P", "master")
	for principal, file := range map[string]string{"repl": "keys", "pg/localhost": "server"} {
		r.run("kadmin.local", "addprinc", "-randkey", "+requires_preauth", principal)
		r.run("kadmin.local", "ktadd", "-k", r.path(file), principal)
	}
	r.kdc = exec.Command(pgtest.Tool(t, "krb5kdc", "/usr/sbin/krb5kdc"), "-n")
	if err := r.kdc.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.stop)
	return r
}

func (r *realm) path(file string) string { return filepath.Join(r.dir, file) }

func (r *realm) stop() { _, _ = r.kdc.Process.Kill(), r.kdc.Wait() }

func (r *realm) run(tool string, args ...string) {
	r.t.Helper()
	if out, err := exec.Command(pgtest.Tool(r.t, tool, "/usr/sbin/"+tool), args...).CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v: %s", tool, err, out)
	}
}

func TestMembersLogInToEachOtherByKerberos(t *testing.T) {
	testset.OnlyAll(t)
	r := startRealm(t)
	byKerberos := func(c *pgmgr.Config) {
		c.Replication = pgmgr.Credentials{Username: "repl", Krb: "pg"}
		c.PgHBA = []string{"local all all trust", "host all,replication repl all gss include_realm=0", "host all postgres all trust"}
	}
	a := newNode(t, "a")
	cfg := a.Config()
	byKerberos(&cfg)
	a.must("reconfigure", a.Reconfigure(cfg))
	a.param("krb_server_keyfile", r.path("server"))
	a.startPrimary().sql("CREATE ROLE repl REPLICATION LOGIN")
	logIn := func() error {
		conn, err := pgmgr.UpstreamSession(cfg, a.upstream(), cfg.Replication, true).Connect(a.ctx())
		pgmgr.HangUp(conn)
		return err
	}
	refused := func(when string) {
		t.Helper()
		if err := logIn(); !pgmgr.WrongLogin(err) {
			t.Fatalf("%s: %v", when, err)
		}
	}
	refused("without credentials")
	a.must("damage the cache", os.WriteFile(r.path("cache"), []byte{5, 4, 0}, 0o600))
	refused("with half a cache")
	a.must("remove it", os.Remove(r.path("cache")))
	r.run("kinit", "-k", "-t", r.path("keys"), "repl")
	a.must("log in by the cache", logIn())

	r.run("kdestroy")
	a.must("install the client keytab", os.Rename(r.path("keys"), r.path("client")))
	a.must("retire the server's key", os.Remove(r.path("server")))
	r.run("kadmin.local", "ktadd", "-k", r.path("server"), "pg/localhost")
	a.eventually("logs in by the keytab, for the new key", logIn)

	b := nodeOn(t, "b", pgtest.EmptyDataDir(t), byKerberos)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a)
	b.awaitStreaming(a)
	r.stop()
	a.must("log in while the KDC is away", logIn())
}
