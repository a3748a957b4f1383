package manual

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

const adoption = "by-hand#adopt-a-running-postgresql..other-layouts-of-the-dcs"

// debianPrimary is Debian's default cluster after some years: tuned in three places, with a role for change data capture
// that is older than the standby's.
const debianPrimary = `cd /
pg_createcluster 15 main -- --no-sync
cat > /etc/postgresql/15/main/conf.d/tuning.conf <<EOF
listen_addresses = '*'
wal_level = logical
work_mem = 12MB
auto_explain.log_min_duration = 3s
EOF
cat >> /etc/postgresql/15/main/pg_hba.conf <<EOF
host replication replicator 10.0.0.12/32 scram-sha-256
host shop cdc 10.0.0.0/24 scram-sha-256
EOF
systemctl daemon-reload
systemctl start postgresql@15-main
runuser -u postgres -- psql -v ON_ERROR_STOP=1 <<EOF
CREATE ROLE cdc LOGIN REPLICATION PASSWORD 'cdc';
CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'change-me-5';
CREATE DATABASE shop;
\c shop
CREATE TABLE orders (what text);
ALTER ROLE postgres SET work_mem = '99MB';
EOF
`

// debianStandby has Debian's configuration, and none of the primary's tuning.
const debianStandby = `cd /
pg_createcluster 15 main -- --no-sync
printf "listen_addresses = '*'\n" > /etc/postgresql/15/main/conf.d/listen.conf
rm -r /var/lib/postgresql/15/main
runuser -u postgres -- pg_basebackup -d 'host=10.0.0.11 user=replicator password=change-me-5' -D /var/lib/postgresql/15/main -R -C -S standby1 -c fast --no-sync
systemctl daemon-reload
systemctl start postgresql@15-main
`

// must repeats a script on a machine until it prints the expected text.
func (n *network) must(name, script, says string) {
	n.Helper()
	if err := n.run(block{on: []string{name}, text: "cd /\n" + script, says: says, till: true}); err != nil {
		n.Fatal(err)
	}
}

func (n *network) answers(name, sql, says string) {
	n.Helper()
	n.must(name, `runuser -u postgres -- psql -At shop -c "`+sql+`"`, says)
}

// debian sets up the two servers, with a slot of each kind, and a setting that only the primary's postgresql.auto.conf has.
func (n *network) debian(alter string) {
	n.Helper()
	n.say("pg1", debianPrimary)
	n.say("pg2", debianStandby)
	n.answers("pg1", "SELECT state FROM pg_stat_replication WHERE replay_lsn IS NOT NULL", "streaming")
	n.answers("pg1",
		"SELECT pg_create_logical_replication_slot('orders', 'test_decoding'), pg_create_physical_replication_slot('wal_archive', true)", "")
	n.answers("pg1", "INSERT INTO orders VALUES ('before')", "")
	n.answers("pg1", "ALTER SYSTEM SET "+alter, "")
	n.answers("pg1", "SELECT pg_reload_conf()", "t")
}

// refuses runs agent --check on a changed copy of the primary's file.
func (n *network) refuses(change, says string) {
	n.Helper()
	said := n.say("pg1",
		"cd /; sed '"+change+"' /etc/regent/patroni.yml > /tmp/changed.yml; ! runuser -u postgres -- regent agent --check /tmp/changed.yml 2>&1")
	if !strings.Contains(said, says) {
		n.Errorf("agent --check after %q says\n%s\nwant %q", change, said, says)
	}
}

func TestADebianServerIsAdopted(t *testing.T) {
	n := newNetwork(t)
	n.debian("random_page_cost = 1.5")
	n.play("by-hand#1-install-the-package")
	n.must("pg1",
		"runuser -u postgres -- regent config generate > /etc/regent/patroni.yml && regent config validate /etc/regent/patroni.yml", "")
	// only the standby's address has one
	n.refuses("/username: replicator/{n;s/password: .*/password: change-me-5/}", "no pg_hba.conf entry for replication")
	n.play("by-hand#2-let-the-members-log-in-to-each-other")
	n.play("by-hand#3-generate-each-members-file")
	n.refuses("", "systemctl mask postgresql@15-main")
	n.refuses("", "start.conf that says auto")
	n.play("by-hand#4-take-postgresql-away-from-debians-units")
	n.refuses("s/username: replicator/username: nobody/", `role "nobody" (postgresql.authentication.replication) does not exist`)
	n.refuses("s/change-me-5/wrong/", `password authentication failed for user "replicator"`)
	n.refuses("s/change-me-3/wrong/", `password authentication failed for user "postgres"`)
	n.play("by-hand#5-check")

	const postmaster = "head -n 1 /var/lib/postgresql/15/main/postmaster.pid"
	before := n.say("pg1", postmaster)
	n.play("by-hand#6-start-the-agents")
	if now := n.say("pg1", postmaster); now != before {
		t.Errorf("the primary was restarted: process %s, now %s", before, now)
	}
	n.answers("pg1", "INSERT INTO orders VALUES ('adopted')", "")
	n.play("by-hand#7-clean-up-restart-and-switch-over")

	n.answers("pg1", "INSERT INTO orders VALUES ('back')", "")
	n.answers("pg1", "SELECT data FROM pg_logical_slot_peek_changes('orders', NULL, NULL) WHERE data LIKE 'table%'",
		"…'before'…'adopted'…'back'")
	n.answers("pg2", "SELECT string_agg(what, ' ') FROM orders", "before adopted back")
	for _, name := range []string{"pg1", "pg2"} {
		n.answers(name,
			`SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots WHERE slot_name !~ '^(pg[12]|regent_hold.*)\$'`,
			"orders wal_archive")
		n.must(name, `psql 'host=`+addresses[name]+` user=cdc password=cdc dbname=shop' -Atc "SELECT current_setting('work_mem') = '12MB',
			current_setting('random_page_cost') = '1.5', current_setting('auto_explain.log_min_duration') = '3s', current_setting('wal_log_hints')"`,
			"t|t|t|on")
		n.must(name, "! systemctl is-active --quiet postgresql@15-main", "")
	}
}

// The standby's name in synchronous_standby_names is Debian's cluster_name, under which no member streams.
func TestASynchronousDebianServerIsAdopted(t *testing.T) {
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.debian(`synchronous_standby_names = '\"15/main\"'`)
	for _, b := range blocksIn(t, adoption) {
		if err := n.do(b); err != nil {
			t.Fatalf("%s: %v", b, err)
		}
		if strings.Contains(b.text, "--no-block regent") { // a reader is slower than the time that a primary's agent waits for the store
			n.must("pg2", "test $(ps -o etimes= -p $(systemctl show -P MainPID regent)) -gt 40", "")
		}
	}
	// The page's last step has caused a switchover.
	n.answers("pg2", "SELECT application_name, sync_state FROM pg_stat_replication WHERE replay_lsn IS NOT NULL", "pg1|sync")
	n.answers("pg2", "INSERT INTO orders VALUES ('back')", "")
}

// The package is purged on a simulated host, whose changes to the files are its own.
func TestAnAdoptedServerSurvivesThePurgeOfItsFormerVersion(t *testing.T) {
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.debian("random_page_cost = 1.5")
	const unregister = "by-hand#8-unregister-debians-cluster"
	for _, b := range blocksIn(t, adoption) {
		if b.in(unregister) {
			break
		} else if err := n.do(b); err != nil {
			t.Fatalf("%s: %v", b, err)
		}
	}
	for _, name := range []string{"pg1", "pg2"} {
		if err := n.download("postgres 17", n.machine(name)); err != nil {
			t.Fatal(err)
		}
	}
	const upgrade = "regent pg-upgrade --to-bin /usr/lib/postgresql/17/bin --drop-slots --force"
	n.must("pg1", "! "+upgrade+" 2>&1", "…Debian knows the data directory by /etc/postgresql/15/main, …step 8 of docs/by-hand.md…")

	n.play(unregister)
	n.must("pg1", "! pg_lsclusters | grep main", "")
	n.say("pg1", upgrade)
	n.must("pg1", "regent pg-upgrade --finish --force", "…PostgreSQL 17 has no backup…")
	n.say("pg1", `systemctl stop regent
DEBIAN_FRONTEND=noninteractive dpkg --purge --force-depends postgresql-15
test ! -e /usr/lib/postgresql/15/bin/postgres
grep -x 17 /var/lib/postgresql/15/main/PG_VERSION
systemctl start regent`)
	n.must("pg1", "regent list", "…| pg1 … | streaming …")
	n.answers("pg1", "SELECT what FROM orders", "before")
}
