package setup_test

import (
	"bytes"
	"crypto/x509"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

const three = "shop pg1=10.0.0.11 pg2=10.0.0.12 pg3=10.0.0.13 "

// admin is the computer on which init runs. The cluster's directory is dir.
type admin struct {
	*testing.T
	dir     string
	environ []string
	now     time.Time
}

func newAdmin(t *testing.T) *admin {
	return &admin{T: t, dir: filepath.Join(t.TempDir(), "cluster"), now: time.Now()}
}

// try runs init with the words of a line, and with more arguments that are not split.
func (a *admin) try(line string, more ...string) (string, int) {
	var out bytes.Buffer
	env := clitest.Empty(a.T).Env(strings.NewReader(""), &out, &out)
	env.Environ, env.Now = a.environ, func() time.Time { return a.now }
	code := clitest.Execute(a.Context(), env, slices.Concat([]string{"init", "--dir", a.dir}, strings.Fields(line), more))
	return out.String(), code
}

func (a *admin) init(line string, more ...string) string {
	a.Helper()
	said, code := a.try(line, more...)
	if code != 0 {
		a.Fatalf("init %s: %s", line, said)
	}
	return said
}

// files returns all that is beside and below the cluster's directory.
func (a *admin) files() map[string]string {
	a.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(filepath.Dir(a.dir), func(path string, d fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path)             // a directory has none
		if filepath.Base(path) != ".gitignore" { // the plan of an earlier release gets one
			all[strings.TrimPrefix(path, a.dir+"/")] = string(text)
		}
		return err
	})
	if err != nil {
		a.Fatal(err)
	}
	return all
}

func (a *admin) edit(name, old, with string) {
	a.Helper()
	text := a.files()[name]
	if !strings.Contains(text, old) {
		a.Fatalf("%s lacks %q:\n%s", name, old, text)
	}
	if err := os.WriteFile(filepath.Join(a.dir, name), []byte(strings.Replace(text, old, with, 1)), 0o600); err != nil {
		a.Fatal(err)
	}
}

func (a *admin) bundleOf(name string) plan.Bundle {
	a.Helper()
	b, err := plan.ReadBundle([]byte(a.files()[name+".tar"]))
	if err != nil {
		a.Fatalf("%s.tar %v", name, err)
	}
	return b
}

// rendered returns the files of a host by their base names.
func (a *admin) rendered(name string, facts plan.Facts) map[string]string {
	a.Helper()
	files, err := plan.Render(a.bundleOf(name), facts, "/")
	if err != nil {
		a.Fatal(err)
	}
	all := map[string]string{}
	for _, f := range files {
		all[filepath.Base(f.Path)] = string(f.Text)
	}
	return all
}

var facts = plan.Facts{BinDir: "/opt/pg 15/bin", DataDir: "/srv/data: #1", SocketDir: "/tmp", MemoryMB: 16000, CPUs: 8}

// member reads a member's file as its agent does. The agent must have no remark on it.
func (a *admin) member(name string, facts plan.Facts) *config.Config {
	a.Helper()
	text := a.rendered(name, facts)["patroni.yml"]
	c, err := config.Parse("patroni.yml", []byte(text))
	if err != nil {
		a.Fatalf("%v\n%s", err, text)
	}
	if problems := config.Validate(c, stores.Support()); len(problems) > 0 {
		a.Errorf("%v\n%s", problems, text)
	}
	return c
}

func (a *admin) certificate(name string) *x509.Certificate {
	a.Helper()
	files := a.bundleOf(name).Files
	leaf, err := plan.VerifyCert(a.bundleOf("clients").Files[plan.CAFile], files[plan.CertFile], files[plan.KeyFile], a.now)
	if err != nil {
		a.Fatal(err)
	}
	return leaf
}

func TestEachLayoutGivesAFileWithoutRemarks(t *testing.T) {
	ca := tlstest.New(t)
	ca.Issue("client.pem", time.Hour)
	for line, want := range map[string][]string{
		three:                            {`"synchronous_mode":"quorum"`, "shared_buffers: 4000MB", "!archive_mode", "!cross_site", "!failsafe_mode:"},
		three + "--async":                {"!synchronous_mode"},
		three + "--backups /srv/backup/": {"archive_timeout", "REGENT_FIRST_BACKUP", "repo1-path=/srv/backup\n"},
		three + "--backups s3://my.bucket --s3-region eu-west-1": {"repo1-path=/\n", "endpoint=s3.eu-west-1.amazonaws.com\n", "secret=a#b=c\n"},
		three + "--clients 10.1.0.0/16,fd00::7":                  {"all all 10.1.0.0/16 scram", "all all fd00::7/128 scram", `listen: "*:5432"`},
		three + "--consul 127.0.0.1":                             {`url: "http://127.0.0.1:8500"`, `"failsafe_mode":true`, "!raft"},
		three + "--consul 127.0.0.1:8500":                        {`"regent":{"takeover_in_failsafe":true}`},
		three + "--etcd https://a,https://[fd00::1]:1234 --dcs-ca " + ca.Path("ca.pem") + " --dcs-cert " + ca.Path("client.pem") +
			" --dcs-key " + ca.Path("client.pem"): {`"a:2379"`, `"[fd00::1]:1234"`, "protocol: https", "tls/dcs.key"},
		"shop pg1=db1.example.com": {`self_addr: "db1.example.com:2222"`},
		"shop pg1=[fd00::1]@east pg2=fd00::2@west --witness w=10.0.0.3@north": {"remote_only", `site: "east"`, `"[fd00::1]:8008"`},
	} {
		a := newAdmin(t)
		a.environ = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=a#b=c"}
		a.init(line)
		files := a.rendered("pg1", facts)
		all := string(a.member("pg1", facts).Bootstrap.DCS) + files["patroni.yml"] + files["shop.conf"]
		for _, text := range want {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(all, text) == absent {
				t.Errorf("%s: %q is there: %v\n%s", line, text, absent, all)
			}
		}
		restoring := facts
		if files["shop.conf"] != "" {
			restoring.Restore = true
			expectIn(t, a.rendered("pg1", restoring)["patroni.yml"], "!bootstrap")
			restoring.Creates = true
			c := a.member("pg1", restoring)
			if b := c.Bootstrap; b.Method.Name != "pgbackrest" || len(b.Users) != 1 || b.PostBootstrap != "" || c.Regent.Bootstrap.Restore == nil {
				t.Errorf("a restore is not checked, or would change more than the password: %+v", b)
			}
			expectIn(t, a.rendered("pg1", restoring)["patroni.yml"], "!hostssl all all", "!discard_writes")
		}
	}
}

func TestNamesAndPasswordsStayText(t *testing.T) {
	for _, name := range []string{"no", "ON", "null", "0123", "1e3", "1_000", "0x1F", "2027-01-01", "1.10", "y"} {
		a := newAdmin(t)
		a.init(name + " " + name + "=10.0.0.1@" + name)
		secret := a.bundleOf(name).Secrets.Superuser
		a.edit("secrets.yml", secret, "'"+name+"'")
		a.init(name) // it reads the description back
		c, err := config.Parse("patroni.yml", []byte(a.rendered(name, facts)["patroni.yml"]))
		if err != nil {
			t.Fatal(err)
		}
		for i, got := range []string{c.Scope, string(c.Name), c.Bootstrap.Users[0].Name, c.Postgres.Superuser.Password.Reveal()} {
			if got != name {
				t.Errorf("%q became %q (%d)", name, got, i)
			}
		}
	}
	for _, text := range []string{`it's "so"`, `a\b\n`, "a: b #c", "{{.x}} %p $HOME `id`", "ключ 密码 🔑", "a@b/c?d&e=f+g", "*all", "<<", "="} {
		a := newAdmin(t)
		a.init(three, "--user", text, "--database", text)
		a.edit("secrets.yml", a.bundleOf("pg1").Secrets.Application, "'"+strings.ReplaceAll(text, "'", "''")+"'")
		a.init("shop")
		user := a.member("pg1", facts).Bootstrap.Users[0]
		uri, _, _ := strings.Cut(a.rendered("clients", facts)["uri"], "?")
		client, err := pgconn.ParseConfig(uri)
		if err != nil {
			t.Fatal(err)
		}
		for i, got := range []string{user.Name, user.Password.Reveal(), client.User, client.Password, client.Database} {
			if got != text {
				t.Errorf("%q became %q (%d)", text, got, i)
			}
		}
	}
}

func TestBadInputChangesNothingAndNamesTheCause(t *testing.T) {
	ca, other := tlstest.New(t), tlstest.New(t)
	ca.Issue("leaf.pem", time.Hour)
	for line, cause := range map[string]string{
		"":                                             "Missing argument",
		"pg1=10.0.0.11":                                "name must come before the hosts",
		"../shop pg1=10.0.0.11":                        "is invalid",
		three + "pg4":                                  "write NAME=ADDRESS",
		three + "pg4=10.0.0.256":                       "neither an IP address nor a host name",
		three + "pg4=10.0.0.14:5432":                   "without a port",
		three + "pg4=127.0.0.1":                        "other hosts cannot reach",
		three + "pg4=10.0.0.11":                        "both have the address",
		three + "PG1=10.0.0.14":                        "too much alike",
		three + "pg1=10.0.0.14":                        "named twice",
		three + "a/b=10.0.0.14":                        "is invalid",
		three + "clients=10.0.0.14":                    "applications' bundle",
		three + "pg4=10.0.0.14@east":                   "would have no site",
		three + "pg4=root@10.0.0.14":                   "seems to name a user",
		three + "--user --async":                       "lacks its value",
		three + "--remove pg9":                         "the cluster has only",
		three + "--clients 10.0.0.5/24":                "ambiguous",
		three + "--clients all":                        "not a network",
		three + "--name a;b":                           "neither a host name",
		three + "--port 8008":                          "used twice",
		three + "--user postgres":                      "reserved",
		three + "--database template1":                 "reserved",
		three + "--locale de_DE":                       "not a UTF-8 locale",
		three + "--postgres 11":                        "too old",
		three + "--certificate-days 0":                 "between 1 and",
		three + "--backups backup":                     "absolute path",
		three + "--backups gs://b/c":                   "absolute path",
		three + "--backups s3://bucket":                "--s3-region",
		three + "--s3-region eu":                       "need --backups s3://",
		three + "--etcd a --consul b":                  "either",
		three + "--etcd http://u:hush@a":               "no user or password",
		three + "--etcd a --witness w=wit":             "only in the embedded store",
		three + "--dcs-ca /dev/null":                   "needs an https://",
		three + "--backups s3://bucket --s3-region eu": "AWS_SECRET_ACCESS_KEY",
		three + "--backups s3://bucket --s3-region eu --s3-endpoint http://minio":       "no TLS",
		three + "--ca-cert " + ca.Path("ca.pem"):                                        "give both",
		three + "--ca-cert " + ca.Path("leaf.pem") + " --ca-key " + ca.Path("leaf.pem"): "not the certificate of an authority",
		three + "--ca-cert " + ca.Path("ca.pem") + " --ca-key " + other.Path("ca.key"):  "authority",
	} {
		for _, exists := range []bool{false, true} {
			a := newAdmin(t)
			if exists {
				a.init(three)
			} else if strings.Contains(line, "--remove") {
				continue
			}
			before := a.files()
			if said, code := a.try(line); code == 0 || !strings.Contains(said, cause) || strings.Contains(said, "hush") {
				t.Errorf("init %s, exit code %d: %s", line, code, said)
			}
			if !maps.Equal(before, a.files()) {
				t.Errorf("init %s has changed files", line)
			}
		}
	}
}

func TestADamagedDirectoryIsNeverFilledWithNewSecrets(t *testing.T) {
	for cause, damage := range map[string]func(*admin){
		"secrets.yml is missing": func(a *admin) { os.Remove(a.dir + "/secrets.yml") },
		"ca.crt is missing":      func(a *admin) { os.Remove(a.dir + "/ca.crt") },
		"ca.key is missing":      func(a *admin) { os.Remove(a.dir + "/ca.key") },
		"no cluster.yml":         func(a *admin) { os.Remove(a.dir + "/cluster.yml") },
		"secret raft is missing": func(a *admin) { a.edit("secrets.yml", "raft: ", "raft: #") },
		"leading zero":           func(a *admin) { a.edit("cluster.yml", "days: 730", "days: 0365") },
		"mean `hosts.address`":   func(a *admin) { a.edit("cluster.yml", "address:", "adress:") },
		`has the name "office"`:  func(a *admin) { a.edit("cluster.yml", "name: shop", "name: office") },
	} {
		a := newAdmin(t)
		a.init(three)
		damage(a)
		before := a.files()
		if said, code := a.try("shop pg4=10.0.0.14"); code != 1 || !strings.Contains(said, cause) || !maps.Equal(before, a.files()) {
			t.Errorf("want %q and no change; exit code %d: %s", cause, code, said)
		}
	}
}

func TestEachArchiveHasOnlyWhatItsHostNeeds(t *testing.T) {
	a := newAdmin(t)
	said := a.init("shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13")
	files, s := a.files(), a.bundleOf("pg1").Secrets
	for secret, holders := range map[string]string{
		files["ca.key"]: "", files["certificates/pg1.server.key"]: "pg1", s.Superuser: "pg1 pg2", s.Replication: "pg1 pg2", s.REST: "pg1 pg2",
		s.Raft: "pg1 pg2 w", s.Application: "pg1 pg2 clients",
	} {
		having := slices.DeleteFunc(strings.Fields("pg1 pg2 w clients"), func(name string) bool {
			return !strings.Contains(files[name+".tar"], secret)
		})
		if strings.Join(having, " ") != holders || strings.Contains(said+files["cluster.yml"], secret) || len(secret) < 26 {
			t.Errorf("a secret for %q is in %v, or was printed", holders, having)
		}
	}
	err := filepath.Walk(a.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestARepeatKeepsAllThatItDoesNotName(t *testing.T) {
	a := newAdmin(t)
	a.environ = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=key"}
	first := three + "--clients 10.0.0.0/24 --backups s3://bucket --s3-region eu --name db.example.com"
	a.init(first)
	a.edit("cluster.yml", "hosts:", "# my comment\r\nhosts:")
	before, old, cert := a.files(), a.bundleOf("pg1"), a.certificate("pg1")
	a.environ, a.now = []string{"AWS_SECRET_ACCESS_KEY=somebody's own"}, a.now.Add(time.Hour)
	if said := a.init(first) + a.init("shop"); !maps.Equal(before, a.files()) ||
		strings.Contains(said, "scp") || !strings.Contains(said, "were kept") {
		t.Errorf("a repeat has changed something: %s", said)
	}

	said := a.init("shop pg4=10.0.0.14")
	added := a.bundleOf("pg4")
	if strings.Count(said, "scp ") != 1 || !strings.Contains(said, "clients.tar") ||
		!reflect.DeepEqual(added.Secrets, old.Secrets) || added.Host().Voter ||
		!a.certificate("pg1").Equal(cert) || !strings.Contains(a.rendered("clients", facts)["targets.yml"], "10.0.0.14:8008") {
		t.Errorf("an added host: %s", said)
	}
	for _, name := range []string{"10.0.0.14", "pg4", "db.example.com", "localhost", "127.0.0.1", "::1"} {
		if err := a.certificate("pg4").VerifyHostname(name); err != nil {
			t.Error(err)
		}
	}

	made := a.bundleOf("pg1").Made
	a.now = a.now.Add(-time.Minute) // a clock may be put back
	said = a.init("shop --renew")
	renewed := a.bundleOf("pg1")
	if strings.Count(said, "scp ") != 4 || strings.Contains(said, "clients.tar") || !a.certificate("pg1").NotAfter.After(cert.NotAfter) ||
		!bytes.Equal(renewed.Files[plan.KeyFile], old.Files[plan.KeyFile]) || !reflect.DeepEqual(renewed.Secrets, old.Secrets) ||
		!renewed.Made.After(made) {
		t.Errorf("a renewal: %s", said)
	}

	a.now = a.now.AddDate(3, 0, 0)
	a.init("shop --remove pg1") // it also replaces the expired certificates
	if _, there := a.files()["pg1.tar"]; there || !a.bundleOf("pg4").Host().Voter || a.certificate("pg2").NotAfter.Before(a.now) {
		t.Error("a removed voter is not replaced")
	}
}

func TestTheUsersOwnAuthoritySigns(t *testing.T) {
	a, ca := newAdmin(t), tlstest.New(t)
	a.init(three + "--ca-cert " + ca.Path("ca.pem") + " --ca-key " + ca.Path("ca.key"))
	a.init("shop pg4=10.0.0.14")
	if leaf := a.certificate("pg4"); leaf.CheckSignatureFrom(ca.Certificate) != nil || leaf.NotAfter.After(ca.Certificate.NotAfter) {
		t.Errorf("the certificate is from %s until %s", leaf.Issuer, leaf.NotAfter)
	}
	key, err := os.ReadFile(ca.Path("ca.key"))
	for name, text := range a.files() {
		if err != nil || strings.Contains(text, string(key)) {
			t.Errorf("%s has the authority's key (%v)", name, err)
		}
	}
	other := tlstest.New(t)
	said, _ := a.try("shop --ca-cert " + other.Path("ca.pem") + " --ca-key " + other.Path("ca.key"))
	if !strings.Contains(said, "another root") {
		t.Errorf("the authority was replaced: %s", said)
	}
}

// The sample's authority and secrets protect nothing.
func TestAStoredDirectoryStillOpens(t *testing.T) {
	directoryOpens(t, "../../provision/testdata/0.5.0")
}

func TestTheDirectoryOfA7e6c35Opens(t *testing.T) {
	directoryOpens(t, "../../provision/testdata/a7e6c35")
}

// A release refuses a key that it doesn't know, and a host may still have the former package.
func TestAPlainArchiveHasOnlyKeysThatA7e6c35Wrote(t *testing.T) {
	keys := func(archive []byte) []string {
		return regexp.MustCompile(`(?m)^[ -]+\w+:`).FindAllString(string(archive), -1)
	}
	former, err := os.ReadFile("../../provision/testdata/a7e6c35/pg1.tar")
	if err != nil {
		t.Fatal(err)
	}
	a := newAdmin(t)
	a.init("shop pg1=10.0.0.11 pg2=10.0.0.12 pg3=10.0.0.13 --clients 10.0.0.0/24")
	for _, key := range keys(a.bundleOf("pg1").Tar()) {
		if !slices.Contains(keys(former), key) {
			t.Errorf("the bundle has %q", key)
		}
	}
}

func directoryOpens(t *testing.T, sample string) {
	a := newAdmin(t)
	if err := os.CopyFS(a.dir, os.DirFS(sample)); err != nil {
		t.Fatal(err)
	}
	old := a.bundleOf("pg1")
	a.now = old.Made.Add(time.Hour)
	a.init("shop pg4=10.0.0.14 --renew")
	if c := a.member("pg4", facts); c.Postgres.Superuser.Password.Reveal() != old.Secrets.Superuser || len(c.Raft.PartnerAddrs) != 3 ||
		!bytes.Equal(a.bundleOf("pg4").Files[plan.CAFile], old.Files[plan.CAFile]) {
		t.Errorf("the new member doesn't fit the old ones: %+v", c.Raft)
	}
}
