package manual

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var plannedChanges = flag.Int("changes", 8, "how many planned changes are made behind the pool")

const whole = "regent list > said; cat said; test $(grep -c 'Quorum Standby.*streaming' said) = 2"

// awaitBusy returns when all sessions of the clients write again.
func (n *network) awaitBusy() {
	n.Helper()
	n.await("app", asApplication+`-c "SELECT count(*) > 100 FROM busy WHERE at > now() - interval '0.5 s'" | grep t`)
}

// The times are only logged. With -changes 200, this is the benchmark of the pool.
func TestAPoolHidesPlannedChanges(t *testing.T) {
	n := withPackages(t)
	n.expect("admin", planThree+"--app-hosts 10.0.0.20 --pool; "+applyShop, "The pool has reached the primary.")
	n.startClients(32, "uri")
	n.startClients(2, "uri-direct")
	n.awaitBusy()
	kinds := []string{"switchover", "rolling restart", "switchover", "reboot"}
	pooled, routed, first := map[string][]time.Duration{}, map[string][]time.Duration{}, time.Now()
	phases := map[string][]time.Duration{}
	for i := range *plannedChanges {
		n.await("pg1", whole)
		n.say("app", asApplication+`-c "DELETE FROM busy" -c "VACUUM (TRUNCATE off) busy"`)
		kind, leader, begun := kinds[i%len(kinds)], n.leader("pg1"), time.Now()
		switch kind {
		case "switchover":
			n.say(leader, "regent switchover --force")
		case "rolling restart":
			n.say(leader, "regent restart shop --rolling --force")
		default:
			n.reboot(leader)
		}
		n.await(leader, whole+"; ! grep '"+leader+" .* Leader' said")
		n.awaitBusy()
		_, wait := n.seenBy("uri", begun)
		broken, outage := n.seenBy("uri-direct", begun)
		if failures, _ := n.seenBy("uri", first); len(failures) > 0 || len(broken) == 0 {
			t.Fatalf("change %d, a %s, has failed %d transactions through the router, and these through the pool:\n%s\n%s", i+1, kind,
				len(broken), strings.Join(failures, ""), n.say("app", "journalctl -n 40 -u regent-pool@shop -u regent-pgbouncer@shop"))
		}
		for phase, took := range n.phasesSince(begun, wait) {
			phases[phase] = append(phases[phase], took)
		}
		for _, group := range []string{kind, "all"} {
			pooled[group], routed[group] = append(pooled[group], wait), append(routed[group], outage)
		}
	}
	median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }
	for kind, waits := range pooled {
		t.Logf("%s, %d times: the longest wait through the pool has the median %s (at most %s), and through the router %s",
			kind, len(waits), median(waits), slices.Max(waits), median(routed[kind]))
	}
	for phase, took := range phases {
		t.Logf("%s: the median is %s", phase, median(took))
	}
}

// phasesSince divides the longest wait of one change by the sidecar's log.
func (n *network) phasesSince(begun time.Time, wait time.Duration) map[string]time.Duration {
	n.Helper()
	said := n.say("app", fmt.Sprintf(`journalctl -u regent-pgbouncer@shop -o short-unix --since @%d |
awk '/are paused/ { a = $1 } /point to/ { b = $1 } /are resumed/ { c = $1 } END { printf "%%.0fms %%.0fms", (b-a)*1000, (c-b)*1000 }'`,
		begun.Unix()))
	first, second, _ := strings.Cut(said, " ")
	paused, errPaused := time.ParseDuration(first)
	resuming, errResuming := time.ParseDuration(second)
	if err := errors.Join(errPaused, errResuming); err != nil {
		n.Fatal(err)
	}
	return map[string]time.Duration{
		"from the pause until the pool leads to the new primary": paused, "until it is resumed": resuming,
		"draining before, and logins and the queue after": wait - paused - resuming,
	}
}

func (n *network) reboot(name string) {
	n.Helper()
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	before := strings.TrimSpace(n.say(name, bootID))
	n.say(name, "systemd-run --on-active=0.1 --timer-property=AccuracySec=1ms systemctl reboot")
	n.await("admin", "ssh "+addresses[name]+" "+bootID+" | grep -v "+before)
}

func TestAPoolFollowsThePlan(t *testing.T) {
	n := applied(t)
	n.say("app", "mv /usr/sbin/pgbouncer .")
	n.exits(1, "regent init shop --pool; "+applyShop, "install the package pgbouncer", "Nothing was changed")
	n.say("app", "mv pgbouncer /usr/sbin")
	n.undisturbed(func() { n.exits(0, applyShop, "cannot keep prepared statements", "The pool has reached the primary.") })
	n.expect("app", asApplication+`-c '\conninfo' -c 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()'; cat /etc/regent-clients/shop/uri`,
		`port "6433"`, "SSL connection", "\nt\n", "verify-full")
	n.expectNoControlFromApp()
	n.expect("app", asApplication+`-c 'SET search_path = left_behind'; `+asApplication+`-c 'SHOW search_path'`, "public")

	n.say("pg1", `regent query -c "CREATE ROLE later LOGIN PASSWORD 'a\"b c'"; regent query -c 'CREATE DATABASE later OWNER later'`)
	n.say("app", "cd /etc/regent-clients/shop; echo 'query_wait_timeout = 77' >> pgbouncer.ini; sed -i 's/out: 3/out: 2/' pgbouncer.yml")
	n.exits(0, `echo "pool_users: {later: 'a\"b c'}" >> shop/secrets.yml; echo 'pool_size: 9' >> shop/cluster.yml
sed -i 's/^application: .*/application: second-one/' shop/secrets.yml; `+applyShop+`| tee said; ! grep -e second-one -e 'b c' said`)
	n.expect("app", "runuser -u postgres -- psql -At -h /run/regent-pool/shop -p 6433 -U pgbouncer -c 'SHOW CONFIG' | grep -e wait -e size",
		"query_wait_timeout|77", "default_pool_size|9")
	const asLater = `PGSERVICEFILE=/etc/regent-clients/shop/pg_service psql -At 'service=shop dbname=later user=later password='"'a\"b c'" `
	n.say("app", asLater+"-c 'CREATE TABLE t (id int)'")
	n.awaitWrites()

	n.startClients(8, "uri")
	n.awaitBusy()
	begun := time.Now()
	n.exits(0, applyShop+"--rotate; regent apply shop --check")
	n.play("hosts#add-a-host")
	n.await("pg4", "regent list | grep 'pg4 .*Quorum Standby'")
	n.say("pg4", "regent switchover --candidate pg4 --force")
	n.awaitBusy()
	n.say("app", asLater+"-c 'INSERT INTO t VALUES (1)'")
	if failures, _ := n.seenBy("uri", begun); len(failures) > 0 {
		t.Fatalf("a rotation, a new member and a switchover to it have failed transactions:\n%s", strings.Join(failures, ""))
	}
	if err := n.unplug([]string{"pg4"}); err != nil {
		t.Fatal(err)
	}
	n.awaitBusy()
	n.say("app", "systemctl stop writer uri")
	n.expectAllRows()
	n.exits(0, "regent init shop --remove pg4; "+applyShop)
	n.losePoolsHost()

	n.exits(0, "regent init shop --pool=false; "+applyShop+"; regent apply shop --check", "The pool still runs")
	n.expect("app", asApplication+`-c '\conninfo'; cmp /etc/regent-clients/shop/uri{,-direct}`, `port "5000"`)
}

// expectNoControlFromApp looks for the members' passwords on that host, and tries the sidecar's login.
func (n *network) expectNoControlFromApp() {
	n.Helper()
	others := n.say("admin", "sed -n '/^application/d; s/^[a-z_]*: //p' shop/secrets.yml")
	n.expect("app", "if grep -rFf - /etc/regent* <<END; then exit 1; fi\n"+others+`END
cd /etc/regent-clients/shop; login=sidecar:$(sed -n 's/.*password: "\(.*\)"/\1/p' pgbouncer.yml)
for route in switchover pooler; do curl -s --cacert ca.crt -u $login -d {} -o /dev/null -w "$route %{http_code}\n" https://10.0.0.11:8008/$route; done`,
		"switchover 401", "pooler 400")
}

// losePoolsHost switches over right after that host has fallen silent, and boots it with the former primary in its file.
func (n *network) losePoolsHost() {
	n.Helper()
	n.await("pg1", whole)
	leader := n.leader("pg1")
	n.say("app", "systemctl kill --signal STOP regent-pool@shop regent-pgbouncer@shop")
	begun := time.Now()
	// On a slow host the leader has already hung up on it.
	n.expect(leader, "regent switchover --force; journalctl -u regent | grep -E 'pooler (did not pause in time|is not connected)'",
		"Successfully")
	n.Logf("a switchover beside a silent pool took %.1f s", time.Since(begun).Seconds())
	err := n.machine("app").Unplug()
	if err == nil {
		n.all["app"], err = n.site.PowerOn(n.ctx, n.all["app"])
	}
	if err != nil {
		n.Fatal(err)
	}
	n.await("app", asApplication+"-c 'INSERT INTO hello VALUES (0)'")
}

func TestAPoolAdmitsThePlansUsersUntilItsHostLeaves(t *testing.T) {
	n := withPackages(t)
	n.say("admin", "regent init shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13 --clients 10.0.0.0/24 --app-hosts 10.0.0.20 --pool\n"+
		"echo 'databases: [{name: blog, readers: [reports]}]' >> shop/cluster.yml; "+applyShop)
	n.say("pg1", `regent query -c "CREATE ROLE later LOGIN PASSWORD 'first'"`)
	for _, password := range []string{"first", "second"} {
		n.exits(0, "sed -i /^pool_users/d shop/secrets.yml; echo 'pool_users: {later: "+password+"}' >> shop/secrets.yml; "+applyShop)
		n.say("app", "PGSERVICEFILE=/etc/regent-clients/shop/pg_service psql 'service=shop user=later password="+password+"' -c 'SELECT 1'")
	}
	n.exits(0, "sed -i /^pool_users/d shop/secrets.yml; "+applyShop+"; regent apply shop --check")
	n.await("app", "PGSERVICEFILE=/etc/regent-clients/shop/pg_service psql 'service=shop user=later password=second' -c '' 2>&1 | grep SASL")
	n.say("app", `grep '^"later" "not-in' /etc/regent-clients/shop/userlist.txt`)
	const reports = "/etc/regent-clients/shop/databases/blog/reports/"
	n.say("app", `psql "$(cat `+reports+`uri)" -c 'SELECT 1'
systemd-run --unit reader psql "$(cat `+reports+`uri-reads)" -c 'SELECT pg_sleep(999)'`)
	n.exits(0, "sed -i 's/, readers: .reports.//' shop/cluster.yml; "+applyShop+"; ! grep reports shop/secrets.yml",
		"Lock out the user reports")
	n.await("app", "! systemctl is-active reader")

	n.exits(0, "regent init shop --app-hosts ''; "+applyShop+"; grep -c ^sidecar: shop/secrets.yml", "The cluster shop is as planned.")
	n.say("app", "! pgrep -f 'regent-clients/sho[p]'")
	n.await("pg1", "regent list > said 2>&1; cat said; ! grep -i pooler said")
}
