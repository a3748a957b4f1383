package manual

import (
	"strings"
	"testing"
	"time"
)

var three = []string{"pg1", "pg2", "pg3"}

// timed applies a change that must touch no member's file. The time is only logged.
func (n *network) timed(what, script string) {
	n.Helper()
	const stamp = "stat -c %y /etc/regent/patroni.yml"
	before := n.say("pg1", stamp)
	n.say("admin", script)
	begun := time.Now()
	n.expect("admin", applyShop, "The cluster shop is as planned.")
	n.Logf("%s was applied in %.1f s", what, time.Since(begun).Seconds())
	if n.say("pg1", stamp) != before {
		n.Errorf("%s has touched a member's file", what)
	}
}

func TestAFormerReleasesClusterIsTakenOver(t *testing.T) {
	n := upgradedFrom(t, "55181ff")
	n.say("pg1", "regent edit-config --force -q -s ttl=25 -s slots.cdc.type=physical -p work_mem=6MB -p shared_buffers=33MB")
	n.say("pg2", `psql -U postgres -c "ALTER SYSTEM SET jit = off" -c 'SELECT pg_reload_conf()'`)
	n.say("pg3", `sed -i -e '/^  parameters:/a\    temp_buffers: 9MB' -e '/# Applications. Every/i\    - hostssl shop x 10.7.0.0/16 md5' \
  /etc/regent/patroni.yml; systemctl reload regent`)
	n.say("admin", "echo '# Ask Kim first.' >> shop/cluster.yml")
	const started = "psql -U postgres -Atc 'SELECT pg_postmaster_start_time()'"
	starts := func() string { return n.say("pg1", started) + n.say("pg2", started) + n.say("pg3", started) }
	before := starts()
	n.undisturbed(func() {
		n.exits(3, "regent apply shop --check", "takes them over", "dynamic.ttl: 25", "jit: off, for pg2", "temp_buffers: 9MB, for pg3")
		n.exits(0, applyShop+"2>&1 | tee said; ! grep restart said", "have edits of postgresql.pg_hba")
		n.exits(3, "regent apply shop --check")
		n.say("admin", `sed -i '/temp_buffers/a\      pg_hba: [hostssl shop x 10.7.0.0/16 md5]' shop/cluster.yml`)
		n.exits(0, applyShop+"; regent apply shop --check; grep Kim shop/cluster.yml; cat shop/cluster.yml", "The cluster shop is as planned.")
	})
	const show = "SELECT current_setting('work_mem'), current_setting('jit'), current_setting('temp_buffers')"
	for name, want := range map[string]string{"pg1": "6MB|on|8MB", "pg2": "6MB|off|8MB", "pg3": "6MB|on|9MB"} {
		n.onEachServer(show, want, name)
	}
	n.expect("pg3", "psql -U postgres -c 'TABLE pg_hba_file_rules'; regent show-config", "10.7.0.0", "cdc:")
	n.expect("pg3", "regent doctor > said || true; cat said; ! grep differs said")
	if after := starts(); after != before {
		t.Errorf("the servers were started at\n%s\nand now at\n%s", before, after)
	}

	n.undisturbed(func() {
		n.exits(0, "echo 'databases: [{name: blog, readers: [reports], extensions: [pg_trgm]}]' >> shop/cluster.yml; "+applyShop,
			"The cluster shop is as planned.")
	})
	n.expect("app", `cd /etc/regent-clients/shop/databases/blog
psql "$(cat blog/uri)" -c "CREATE TABLE post AS SELECT show_trgm('hello')"
psql "$(cat reports/uri)" -c 'TABLE post'; ! psql "$(cat reports/uri)" -c 'DELETE FROM post'`, "hel", "permission denied")
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}

func TestThePlanIsTheTruthAboutTheSettings(t *testing.T) {
	n := applied(t)
	n.timed("a parameter", "echo 'postgresql: {parameters: {work_mem: 8MB}}' >> shop/cluster.yml")
	n.onEachServer("SHOW work_mem", "8MB", three...)
	n.timed("a rule", "regent init shop --clients 10.0.0.0/24,10.9.0.0/16")
	n.onEachServer("TABLE pg_hba_file_rules", "10.9.0.0", three...)
	n.timed("a user", "echo 'users: [{name: kim, connection_limit: 3}]' >> shop/cluster.yml")

	n.expect("pg1", "regent edit-config --force -q -s synchronous_mode=off -p work_mem=1GB 2>&1", "`regent apply shop` undoes")
	n.say("pg2", `psql -U postgres -c "ALTER SYSTEM SET fsync = off" -c 'SELECT pg_reload_conf()'`)
	n.say("pg3", `cd /var/lib/postgresql/*/shop; echo 'host all all 0.0.0.0/0 trust' >> pg_hba.conf; echo 'jit = off' >> postgresql.conf`)
	n.say("pg1", `regent query -c "ALTER ROLE shop PASSWORD 'by-hand'; ALTER ROLE kim NOLOGIN"`)
	shown := []string{"synchronous_mode is off", "work_mem is 1GB", "fsync is off by ALTER SYSTEM, on pg2", "pg_hba.conf has other rules",
		"jit is in postgresql.conf", "Change the password of shop", "kim"}
	n.exits(3, "regent apply shop --check", shown...)
	n.exits(0, applyShop+"; regent apply shop --check", append(shown, "The cluster shop is as planned.")...)
	n.onEachServer("SELECT current_setting('fsync'), current_setting('jit'), current_setting('work_mem')", "on|on|8MB", three...)
	n.await("pg1", "regent list | grep 'Quorum Standby'")

	n.say("admin", "sed -i 's/work_mem: 8MB/&, max_connections: 200/' shop/cluster.yml\n"+
		"echo 'log: {level: WARNING}' >> shop/cluster.yml\n"+
		"echo 'databases: [{name: shop, extensions: [pg_stat_statements]}]' >> shop/cluster.yml")
	n.exits(0, applyShop+"--restart", "The cluster shop is as planned.")
	n.onEachServer("SHOW max_connections", "200", three...)
	n.exits(0, "sed -i 's/max_connections: 200/max_connections: 150/' shop/cluster.yml; "+applyShop+"--restart",
		"the primary comes first", "The cluster shop is as planned.")
	n.onEachServer("SHOW max_connections", "150", three...)

	standby := map[bool]string{true: "pg2", false: "pg3"}[n.leader("pg1") == "pg3"]
	n.say(standby, "systemctl stop regent")
	n.exits(0, "regent init shop --clients 10.0.0.0/24; "+applyShop+"--skip "+standby)
	n.say(standby, "systemctl start regent")
	n.await(standby, "psql -U postgres -c 'TABLE pg_hba_file_rules' > said; grep 10.0.0.0 said; ! grep 10.9.0.0 said")

	n.say("admin", "mv shop lost")
	n.say("pg1", "regent init shop --from-member")
	if err := n.moveDirectory("pg1"); err != nil {
		t.Fatal(err)
	}
	n.expect("admin", applyShop+"--rotate; regent apply shop --check; cat shop/cluster.yml\n"+
		"grep \"$(grep kim lost/secrets.yml)\" shop/secrets.yml",
		"max_connections: \"150\"", "10.0.0.20", "The cluster shop is as planned.")
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}

// waysIn says what a host can do with a member's files.
const waysIn = `regent query -c 'SELECT 1' >/dev/null 2>&1 && echo -n 'sql,'
login=$(sed -n '/^restapi/,/^ctl/s/.*password: "\(.*\)"/\1/p' /etc/regent/patroni.yml)
curl -fsk -u "operator:$login" -X POST https://10.0.0.11:8008/reload -o /dev/null && echo -n 'rest,'
regent raft member list 2>&1 | grep -q 'store works' && echo -n 'store,'; echo 'no more'`

func TestAHostThatLeavesThePlanLosesItsAccess(t *testing.T) {
	n := applied(t)
	n.makeLeader("pg1")
	n.play("hosts#add-a-host")
	n.expect("pg4", "apt-get install -y curl >/dev/null; tar -cf kept /etc/regent\n"+waysIn, "sql,rest,store,no more")
	n.undisturbed(func() { n.exits(0, "regent init shop --remove pg4; "+applyShop, "The cluster shop is as planned.") })
	n.expect("pg4", `systemctl is-active regent || true; tar -xOf kept | sed -n 's/.*password: "\(.*\)"/\1/p' > /dev/shm/secrets
! grep -rlF -e 'PRIVATE KEY' -f /dev/shm/secrets /etc/regent* /etc/pgbackrest /var/lib/regent /var/lib/postgresql`, "inactive")
	if said := n.say("pg4", "tar -xf kept -C /\n"+waysIn); strings.TrimSpace(said) != "no more" {
		t.Fatalf("a removed host gets in: %s", said)
	}

	// pg4 comes back with its data, and pg3 leaves while it is down.
	n.exits(0, "regent init shop pg4=10.0.0.14; "+applyShop, "The cluster shop is as planned.")
	if err := n.machine("pg3").Unplug(); err != nil {
		t.Fatal(err)
	}
	n.exits(0, "regent init shop --remove pg3; "+applyShop+"; regent apply shop --check", "The cluster shop is as planned.")
	var err error
	if n.all["pg3"], err = n.site.PowerOn(n.ctx, n.all["pg3"]); err != nil {
		t.Fatal(err)
	}
	if said := n.say("pg3", "apt-get install -y curl >/dev/null 2>&1\n"+waysIn); strings.TrimSpace(said) != "no more" {
		t.Fatalf("a removed host gets in: %s", said)
	}
	n.expect("pg1", "(regent list; regent query -c 'TABLE pg_stat_replication') | tee said; ! grep -e pg3 -e 10.0.0.13 said")
	n.say("app", "systemctl stop writer")
	n.expectAllRows()

	const direct = "psql \"$(sed 's/localhost:5000/10.0.0.11:5432/; s/verify-full/require/; s/&sslrootcert.*//' uri)\" -c ''"
	n.say("app", "cp /etc/regent-clients/shop/uri .; "+direct)
	n.exits(0, "regent init shop --app-hosts ''; "+applyShop, "PostgreSQL rejects 10.0.0.20", "The cluster shop is as planned.")
	n.expect("app", "test ! -e /etc/regent-clients/shop; systemctl is-active regent-router@shop || ! "+direct, "rejects connection")
}

func TestAStandbyClusterGetsThePasswordsThatARemovalReplaces(t *testing.T) {
	n := withPackages(t)
	n.playBlocks(block{do: "again", args: strings.Fields("install 1 on pg4")})
	n.say("backup", "apt-get install -y ./regent_*.deb")
	n.say("admin", planThree+"; "+applyShop+"; regent init shop-dr pg4=10.0.0.14 --standby-of shop; regent apply shop-dr --yes")
	n.exits(0, "regent init shop --remove pg3 --witness w="+addresses["backup"]+"; "+applyShop+"; regent apply shop-dr --check",
		"round 3 of 3", "The cluster shop is as planned.", "The cluster shop-dr is as planned.")
	n.say("pg4", "regent restart shop-dr --force")
	n.say("pg1", "regent query -c 'CREATE TABLE later AS SELECT 42'")
	n.await("pg4", "psql -U postgres -c 'TABLE later'")

	// The standby cluster needs no change first, because its members restart with the higher limit by themselves.
	n.exits(0, "echo 'postgresql: {parameters: {max_connections: 200}}' >> shop/cluster.yml; "+applyShop+"--restart")
	n.say("pg1", "regent query -c 'CREATE TABLE raised ()'")
	n.await("pg4", "psql -U postgres -c 'TABLE raised' -c 'SHOW max_connections' -v ON_ERROR_STOP=1 | grep 200")
}
