package manual

import (
	"strings"
	"testing"
)

// One standby misses a change of the plan. Later it is removed, its agent starts again, and the authority is replaced.
func TestAForgottenHostIsNamedAndARemovedOneIsCutOff(t *testing.T) {
	n := withPackages(t)
	n.plan(planThree, "pg1", "pg2", "pg3", "app")
	if said, failed := n.atOnce("regent join pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	n.say("app", "regent join clients.tar; "+asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'\n"+writer)
	n.makeLeader("pg1")
	n.forgetAStandby()
	n.removeAHostThatComesBack()
}

func (n *network) makeLeader(name string) {
	n.Helper()
	if err := n.follow(block{do: "lead", args: []string{name}}); err != nil {
		n.Fatal(err)
	}
	n.await(name, "test $(regent list | grep -c 'Quorum Standby.*streaming') = 2")
}

func (n *network) forgetAStandby() {
	n.Helper()
	const join, quiet = "regent join pg?.tar", "regent list 2>&1 | tee said; ! grep plan-outdated said"
	n.plan(`sed -i '/address: 10.0.0.12/a\    tags: {noloadbalance: false}' shop/cluster.yml; regent init shop --renew`, "pg2")
	n.say("pg2", join)
	n.expect("pg1", quiet)

	n.plan("echo 'log: {level: DEBUG}' >> shop/cluster.yml; regent init shop --clients 10.0.0.0/24,10.9.0.0/16", "pg1", "pg2", "pg3")
	n.say("pg1", join)
	n.say("pg3", join)
	const named = "pg2 has an older plan than pg"
	n.expect("pg1", "regent list 2>&1", named, "changes of log.level", "regent apply shop")
	n.expect("pg3", "regent doctor > said || true; cat said; test $(grep -c -e 'older plan' -e 'is behind' said) = 1", named, "DEBUG")
	n.await("pg2", "psql -U postgres -c 'TABLE pg_hba_file_rules' | grep 10.9.0.0")
	n.say("pg1", "apt-get install -y curl")
	const get = "curl -sSfL --cacert /etc/regent/tls/ca.crt https://10.0.0.11:8008/"
	n.await("pg1", get+`metrics | grep 'code="plan-outdated".*member="pg2"'; `+get+"ui | grep -o '"+named+"'")
	n.expect("pg1", "echo n | regent switchover --leader pg1 --candidate pg2 --scheduled now 2>&1 || true", "Warning: "+named)
	n.expect("pg1", "regent switchover --force 2>&1", `switched over to "pg3"`)
	n.expect("pg1", "regent edit-config --force -p shared_buffers=77MB 2>&1", "in cluster.yml instead, and run `regent apply shop`")
	n.say("pg2", join)
	n.await("pg1", quiet)
}

// The standby cluster has a stream from before the rotation, and the removed host has a stream and a session.
func (n *network) removeAHostThatComesBack() {
	n.Helper()
	n.makeLeader("pg1")
	if err := n.follow(block{do: "again", args: strings.Fields("install 1 on pg4")}); err != nil {
		n.Fatal(err)
	}
	n.plan("regent init shop-dr pg4=10.0.0.14 --standby-of shop", "pg4")
	n.say("pg4", "regent join pg4.tar")
	n.say("pg3", "systemctl stop regent")
	n.await("pg1", "regent remove --member pg3 --force")
	n.plan("regent init shop --remove pg3 --witness backup="+addresses["backup"], "pg1", "pg2", "backup")
	n.say("backup", "apt-get install -y ./regent_*.deb")
	n.say("backup", "regent join backup.tar")
	n.say("pg1", "regent join pg1.tar")
	n.say("pg2", "regent join pg2.tar")
	n.say("pg3", "systemctl start --no-block regent")
	const from = `regent query -c "SELECT concat_ws(' ', 'from', host(client_addr), usename, pid) FROM pg_stat_activity
 WHERE backend_type = 'walsender' OR query = 'SELECT pg_sleep(3601)'" | grep -o 'from 10[^|]*' | sort`
	n.await("pg1", "regent list 2>&1 | grep 'pg3 has an older plan.*have this host'")
	n.say("pg3", `systemd-run -E PGPASSWORD=`+strings.TrimSpace(n.say("admin", "sed -n 's/^superuser: //p' shop/secrets.yml"))+
		` --uid postgres --working-directory /etc/regent/tls psql 'host=10.0.0.11 sslcert=server.crt sslkey=server.key' -c 'SELECT pg_sleep(3601)'`)
	n.await("pg1", "test $("+from+" | grep -c 10.0.0.13) = 2")
	member := n.say("pg1", from+" | grep 10.0.0.12")

	n.undisturbed(func() {
		for _, round := range []string{"1", "2", "3"} {
			n.plan("regent init shop --rotate "+round+"; regent init shop-dr", "pg1", "pg2", "pg4", "app", "backup")
			n.say("backup", "regent join backup.tar")
			n.say("app", "regent join clients.tar")
			n.say("pg4", "regent join pg4.tar")
			n.say("pg2", "regent join pg2.tar")
			if round != "3" {
				n.expect("pg1", "regent join pg1.tar > said; ! grep Ended said")
			}
		}
		// This run ends after it has written the files.
		n.expect("pg1", `printf '#!/bin/sh\ntest "$1" != enable && exec /usr/bin/systemctl "$@"\n' > /usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl; if regent join pg1.tar; then exit 1; fi; rm /usr/local/bin/systemctl; `+from, "Wrote", "10.0.0.13")
		n.expect("pg1", "regent join pg1.tar", "Ended the replication stream of replicator from 10.0.0.13",
			"Ended the session of postgres from 10.0.0.13")
	})
	n.await("pg4", "regent list | grep 'Standby Leader.*streaming'")
	n.expect("pg1", from+" | tee said; ! grep 10.0.0.13 said", member, "10.0.0.14")
	n.expect("pg1", "regent join pg1.tar > said; test ! -e /etc/regent/distrusted; ! grep Ended said")
	n.await("pg3", "if regent raft member list | grep 'store works'; then exit 1; fi\n"+
		"ss -Htn state established | tee said; ! grep ':2222' said")
	n.expect("pg1", "(regent list; regent why; regent doctor || true) > said 2>&1; cat said; ! grep ctl.cacert said",
		"Do not trust that authority")
	n.say("pg3", "systemctl stop regent")
	n.expect("pg1", "regent remove --member pg3 --force; regent raft member list", "3 of 3 voters")
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}
