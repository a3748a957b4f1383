package plan

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestGitGetsNoSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	sh := func(script string) string {
		t.Helper()
		out, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}
	warns := func(want string) string {
		t.Helper()
		got := strings.Join(Protect(t.Context(), "shop"), "\n")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Fatalf("want %q, got %q", want, got)
		}
		return got
	}
	sh("git init -q shop; echo '!README.md' > shop/.gitignore")
	r := Reread("shop", "shop")
	r.Hosts, r.Now = []Host{{Name: "pg1", Address: "10.0.0.1"}}, time.Now()
	if _, err := Apply(r); err != nil {
		t.Fatal(err)
	}
	const add = "cd shop; umask 077; touch README.md secrets.yml~ .secrets.yml.swp secrets.applied.yml applied.yml; git add .; git ls-files"
	if got := sh(add); got != ".gitignore README.md applied.yml ca.crt cluster.yml" {
		t.Error(got)
	}
	warns("")

	sh("git -C shop checkout-index -a --prefix=../clone/")
	r.Dir = "clone"
	if _, err := Apply(r); err == nil || !strings.Contains(err.Error(), "from a colleague's directory: secrets*.yml, ca.key") {
		t.Error(err)
	}

	sh("chmod -R go+rX shop")
	warns("other users had access to shop. Now")
	if got := sh("stat -c %a shop shop/secrets.yml shop/pg1.tar shop/certificates/pg1" + hostKey); got != "700 600 600 600" {
		t.Error(got)
	}

	sh("git -C shop add -f secrets.yml certificates")
	_, fix, _ := strings.Cut(warns("Git tracks"), "out of Git with: ")
	sh(fix)
	warns("")

	sh("echo 'postgresql.pg_hba: [host all all all ldap ldapbindpasswd=hush]' >> shop/cluster.yml")
	advice, fix, _ := strings.Cut(warns("postgresql.pg_hba in cluster.yml seems to have a secret"), "out of Git with: ")
	if strings.Contains(advice, "--rotate") { // which replaces no secret of that file
		t.Error(advice)
	}
	if got := sh(fix + "; " + add); strings.HasSuffix(got, "cluster.yml") {
		t.Error(got)
	}
	warns("add the line !/cluster.yml")
	sh("echo '!/cluster.yml' >> shop/.gitignore")
	warns("")
	sh("echo '!*.yml' >> shop/.gitignore")
	warns("lets Git take the secrets in secrets.applied.yml, secrets.yml")
}
