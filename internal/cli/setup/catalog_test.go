package setup_test

import (
	"maps"
	"path"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

const blog = "databases: [{name: blog, readers: [stats, shop]}, {name: shop, readers: [../x]}]\n" +
	"users: [{name: blog, settings: {app.token: hush}}]"

// byPath returns a host's files.
func (a *admin) byPath(name string) map[string]string {
	a.Helper()
	files, err := plan.Render(a.bundleOf(name), plan.Facts{Router: plan.DefaultRouter}, "/")
	if err != nil {
		a.Fatal(err)
	}
	all := map[string]string{}
	for _, f := range files {
		all[strings.TrimPrefix(f.Path, plan.ClientDir("shop")+"/")] = string(f.Text)
		if f.Path != path.Clean(f.Path) || strings.Contains(f.Path, "/databases/") && f.Access != plan.RootOnly {
			a.Errorf("%s has the mode %s", f.Path, f.Access.Mode())
		}
	}
	return all
}

func TestFurtherUsersGetPasswordsAndStrings(t *testing.T) {
	a := newAdmin(t)
	a.init(three, "--pool", "--witness", "w=10.0.0.14")
	expectIn(t, a.files()["cluster.yml"]+a.files()["secrets.yml"], "!databases", "!users")
	before := a.byPath(plan.Clients)
	a.edit("secrets.yml", "application: ", "pool_users: {stats: kept, other: theirs}\napplication: ")
	a.add(blog)
	said := a.init("shop")
	s, files := a.bundleOf("pg1").Secrets, a.byPath(plan.Clients)
	password := s.Users["blog"]
	if len(s.Users) != 3 || len(password) < 20 || s.Users["stats"] != "kept" || len(s.PoolUsers) != 1 {
		t.Fatalf("%v, %v", s.Users, s.PoolUsers)
	}
	for name, text := range before {
		if files[name] != text && name != "userlist.txt" {
			t.Errorf("%s has changed", name)
		}
	}
	expectIn(t, files["userlist.txt"], `"blog" "`+password, `"stats" "kept"`, `"other" "theirs"`)
	expectIn(t, files["databases/blog/blog/uri"], "://blog:"+password+"@localhost:6433/blog?")
	expectIn(t, files["databases/blog/shop/jdbc-url-direct"], ":5000/blog?", "user=shop&password="+s.Application)
	expectIn(t, files["databases/blog/stats/pg_service"], "[shop-reads]", "user=stats", "!"+password)
	expectIn(t, files["databases/shop/%2E%2E%2Fx/uri-reads"], "://..%2Fx:")
	expectIn(t, said+a.files()["monitoring.tar"]+a.files()["w.tar"], "!"+password, "!theirs", "!hush")

	var recalled plan.Secrets
	err := plan.RecallLogins(func(path string) ([]byte, error) { return []byte(a.byPath("pg1")[path]), nil }, &recalled)
	if err != nil || !maps.Equal(recalled.Users, s.Users) || !maps.Equal(recalled.PoolUsers, s.PoolUsers) {
		t.Errorf("%v, %v", recalled, err)
	}

	a.edit("cluster.yml", "stats, ", "")
	expectIn(t, a.init("shop"), "has a password for stats") // it may be missing by a slip
	expectIn(t, a.files()["secrets.yml"], password, "stats")
	expectIn(t, a.byPath(plan.Clients)["userlist.txt"], password, "!stats")
}

func TestAStandbyClusterSharesTheUsersAndACloneTheirNames(t *testing.T) {
	a, dr, clone := newAdmin(t), newAdmin(t), newAdmin(t)
	a.init(three, "--backups", "/srv/backups")
	dr.init("dr pg4=10.0.0.14 --standby-of " + a.dir)
	a.add(blog)
	said, _ := dr.try("dr")
	expectIn(t, said, "first run `regent apply shop`")
	a.init("shop")
	dr.init("dr")
	clone.init("drill pg1=10.1.0.11 --backups /srv/drill --clone-of " + a.dir)
	theirs := a.bundleOf("pg1").Secrets.Users
	if ours := clone.bundleOf("pg1").Secrets.Users; len(ours) != len(theirs) || ours["blog"] == theirs["blog"] {
		t.Errorf("the clone has %v", ours)
	}
	if !maps.Equal(dr.bundleOf("pg4").Secrets.Users, theirs) || strings.Contains(dr.files()["secrets.yml"], theirs["blog"]) {
		t.Errorf("the standby cluster has %s", dr.files()["secrets.yml"])
	}
	dr.edit("cluster.yml", "stats, ", "")
	said, _ = dr.try("dr")
	expectIn(t, said, "undo the edit")
}
