package setup_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// The plan has ssh destinations, a pool, and encrypted and verified backups. Its authority and secrets protect nothing.
func TestThePlanOf55181ffOpensWhole(t *testing.T) {
	a := newAdmin(t)
	if err := os.CopyFS(a.dir, os.DirFS(filepath.Join("../../provision/testdata", "0.7.0", "shop"))); err != nil {
		t.Fatal(err)
	}
	a.now = a.bundleOf("pg1").Made.Add(time.Hour)
	has := func(what, text string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				t.Errorf("%s lacks %q:\n%s", what, part, text)
			}
		}
	}
	before := a.files()
	_, key, _ := strings.Cut(before["secrets.yml"], "backup_key: ")
	key = strings.Fields(key)[0]
	hostsGetAll := func() {
		t.Helper()
		files := func(bundle string) string {
			return strings.Join(slices.Collect(maps.Values(a.rendered(bundle, facts))), "")
		}
		has("a member", files("pg1"), "repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass="+key+"\n", "Wed,Sun", "/srv/verify", `verify_on: "Tue"`)
		has("an application's host", files("clients"), "listen_port = 6544", "default_pool_size = 33", "sample-reports")
	}
	hostsGetAll()
	said := a.init("shop")
	after := a.files()
	for _, name := range []string{"pg1.tar", "pg2.tar"} { // the members get the pool's users
		after[name] = before[name]
	}
	if !maps.Equal(before, after) {
		t.Errorf("a run without options has changed something: %s", said)
	}

	a.init("shop pg4=10.0.0.14") // which rewrites the files
	hostsGetAll()
	for _, name := range []string{"cluster.yml", "secrets.yml"} {
		values := slices.DeleteFunc(strings.Split(before[name], "\n"), func(line string) bool { return strings.HasPrefix(line, "#") })
		has(name, a.files()[name], values...)
	}
}
