package setup_test

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

func (a *admin) clientFiles(facts plan.Facts) func(name string) string {
	files := a.rendered(plan.Clients, facts)
	return func(name string) string { return files[name] }
}

func TestAPoolTakesOverTheConnectionStrings(t *testing.T) {
	a, routed := newAdmin(t), plan.Facts{Router: plan.DefaultRouter}
	a.init(three)
	before := a.clientFiles(routed)
	expectIn(t, a.init("shop --pool"), "+ regent.sidecar_password: ***", "userlist.txt", "!"+a.bundleOf("pg1").Secrets.Application)
	file := a.clientFiles(routed)
	for now, former := range map[string]string{"uri-direct": "uri", "jdbc-url-direct": "jdbc-url", "uri-reads": "uri-reads"} {
		if file(now) != before(former) || file(now) == "" {
			t.Errorf("%s is %q, and %s was %q", now, file(now), former, before(former))
		}
	}
	expectIn(t, file("uri"), "@localhost:6433/shop?sslmode=verify-full&sslrootcert=/etc/regent-clients/shop/pool.crt\n")
	expectIn(t, file("pg_service"), "[shop]\nhost=localhost\nport=6433", "[shop-reads]", "[shop-direct]\nhost=localhost\nport=5000")
	expectIn(t, file("jdbc-url")+file("pgbouncer.ini"), "prepareThreshold=0", "!max_prepared_statements")

	file = a.clientFiles(plan.Facts{Router: plan.NoRouter, Prepares: true})
	expectIn(t, file("jdbc-url")+file("pgbouncer.ini"), "!prepareThreshold", "max_prepared_statements = 200")
	expectIn(t, file("uri-direct"), "target_session_attrs")
}

func TestAPoolsHostGetsOnlyItsOwnPasswords(t *testing.T) {
	a := newAdmin(t)
	a.init(three, "--pool")
	a.edit("secrets.yml", "application: ", "pool_users: {Reports: 'a\"b', reports: 007}\napplication: ")
	a.init("shop")
	file, member := a.clientFiles(plan.Facts{}), a.member("pg1", plan.Facts{DataDir: "/data", SocketDir: "/tmp"})
	expectIn(t, file("userlist.txt"), "\"Reports\" \"a\"\"b\"\n\"reports\" \"007\"\n\"shop\" \"")
	sidecar, err := config.Parse("pgbouncer.yml", []byte(file("pgbouncer.yml")))
	if err != nil {
		t.Fatal(err)
	}
	password := member.REST.SidecarPassword.Reveal()
	if login := sidecar.Ctl.Auth; password == "" || login.Username != config.SidecarUser || login.Password.Reveal() != password {
		t.Errorf("the member doesn't accept the sidecar:\n%s", file("pgbouncer.yml"))
	}
	expectIn(t, a.files()["clients.tar"], "!"+member.REST.Auth.Password.Reveal(), "!"+a.bundleOf("pg1").Secrets.Superuser)
	expectIn(t, a.files()["monitoring.tar"], "!pool_users")

	a.edit("secrets.yml", "application: ", "application: new")
	a.init("shop")
	expectIn(t, a.clientFiles(plan.Facts{})("pgbouncer.yml"), "!"+password)
}

func TestAPlanWithAFaultyPoolOrTakeoverIsRefused(t *testing.T) {
	for line, cause := range map[string]string{
		"cluster.yml pool_port: 80": "between 1024", "cluster.yml pool_port: 5432": "one of the members'",
		"cluster.yml pool_size: -1":     "pool_size",
		"cluster.yml takeover_after: 1": "between 2 and", "cluster.yml takeover_after: 2.5": "is invalid",
		"secrets.yml pool_users: {postgres: x}": "role of the agents", "secrets.yml pool_users: {shop: x}": "own user",
		"secrets.yml pool_users: {app: }": "needs a password", "secrets.yml pool_users: [app]": "is a list",
	} {
		a := newAdmin(t)
		a.init(three, "--pool")
		name, line, _ := strings.Cut(line, " ")
		a.edit(name, a.files()[name], a.files()[name]+line+"\n")
		if said, code := a.try("shop"); code != 1 || !strings.Contains(said, cause) {
			t.Errorf("%s: %d\n%s", line, code, said)
		}
	}
}

func TestALowTakeoverAfterGetsACautionOnce(t *testing.T) {
	const caution = "can stop a healthy primary"
	a := newAdmin(t)
	expectIn(t, a.init(three, "--takeover-after", "2"), caution)
	expectIn(t, a.init("shop --takeover-after 3"), "with takeover_after 3", caution)
	expectIn(t, a.init("shop"), "!"+caution)
	expectIn(t, a.init("shop --takeover-after 4"), "!"+caution)
}
