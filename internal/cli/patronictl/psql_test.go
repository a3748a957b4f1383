package patronictl_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
)

const withSuperuser = "scope: demo\nraft: {self_addr: '127.0.0.1:2222'}\npostgresql:\n  authentication:\n" +
	"    superuser: {username: boss, password: hush, sslmode: verify-full, sslcert: /tls/own.crt, sslkey: /tls/own.key}\n"

// dirWithPsql returns a directory that everybody can change.
func dirWithPsql(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "psql"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	return dir
}

// psql returns what the command would have become, or else what it has said.
func psql(w *clitest.World, variables []string, args ...string) (argv, environ []string, said string) {
	var out bytes.Buffer
	env := w.Env(nil, &out, &out)
	env.Environ = append(env.Environ, variables...)
	env.Exec = func(_ string, a, e []string) error { argv, environ = a, e; return nil }
	clitest.Execute(w.T.Context(), env, append([]string{"psql"}, args...))
	return argv, environ, out.String()
}

func TestPsqlGetsItsArgumentsAndThePrimarysLogin(t *testing.T) {
	w, dir := clitest.New(t), dirWithPsql(t)
	w.Write(withSuperuser)
	w.Set("leader pg01")
	args := []string{"-d", "shop", "-c", "SELECT 1", "--help", "other"}
	argv, environ, said := psql(w, []string{"PATH=" + dir, "PGSERVICE=app", "PGHOST=h9", "PGHOSTADDR=10.9.9.9", "PGUSER=app"}, args...)
	if !slices.Equal(argv, append([]string{dir + "/psql"}, args...)) {
		t.Fatalf("%q\n%s", argv, said)
	}
	want := "PATH=" + dir + " PGDATABASE=postgres PGHOST=h1 PGPASSWORD=hush PGPORT=5432 PGSSLCERT=/tls/own.crt PGSSLKEY=/tls/own.key " +
		"PGSSLMODE=verify-full PGUSER=boss"
	if got := strings.Join(environ[1:], " "); got != want {
		t.Errorf("the environment is\n%s\nand not\n%s", got, want)
	}
}

func TestPsqlIsFromBinDirUnlessRootCannotTrustThat(t *testing.T) {
	w, binDir, inPath := clitest.New(t), dirWithPsql(t), dirWithPsql(t)
	w.Write(withSuperuser + "  bin_dir: " + binDir + "\n")
	want := binDir
	if os.Geteuid() == 0 {
		want = inPath
		if argv, _, said := psql(w, nil); argv != nil || !strings.Contains(said, "another user can change it") {
			t.Errorf("%q\n%s", argv, said)
		}
	}
	if argv, _, said := psql(w, []string{"PATH=" + inPath}); !slices.Equal(argv, []string{want + "/psql"}) {
		t.Errorf("%q\n%s", argv, said)
	}
}

func TestPsqlSaysWhyItCannotRun(t *testing.T) {
	path := "PATH=" + dirWithPsql(t)
	for _, c := range []struct{ file, key, path, want string }{
		{withSuperuser, "-leader", path, "demo has no primary"},
		{withSuperuser, `config {"standby_cluster":{"host":"h9"}}`, path, "demo is a standby cluster"},
		{withSuperuser, "", "PATH=/nowhere", "install PostgreSQL's client package"},
		{"scope: demo\nraft: {self_addr: '127.0.0.1:2222'}\n", "", path, "Run this on a member's host"},
	} {
		w := clitest.New(t)
		w.Write(c.file)
		w.Set(c.key)
		if argv, _, said := psql(w, []string{c.path}); argv != nil || !strings.Contains(said, c.want) {
			t.Errorf("want %q, got %q:\n%s", c.want, argv, said)
		}
	}
}
