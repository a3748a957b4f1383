package manual

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/machines"
)

// One cluster's backups are moved and encrypted, are rehearsed on a spare host, and then bring it back on new hosts.
func TestBackupsAreMovedClonedAndRestored(t *testing.T) {
	n := applied(t)
	n.say("pg1", "regent switchover --force") // so the new repository needs a timeline's history
	n.await("pg1", whole)
	n.moveToS3()
	n.playBlocks(block{do: "again", args: strings.Fields("install 1 on pg4")})
	n.refuseACopyOfThePlan()
	n.cloneOnASpareHost()

	n.say("admin", "sed -n 's/^application: //p' shop/secrets.yml > withdrawn")
	n.say("app", "systemctl stop writer")
	n.archiveNow(n.leader("pg1"))
	n.replaceAll()
	n.exits(0, "sed -i 's/^application: .*/application: later/' shop/secrets.yml; "+applyShop+"--restore > said 2>&1; cat said; "+
		"if grep Warning said; then exit 1; fi; regent apply shop --check", "The backup is restored.")
	n.await("app", asApplication+"-c 'SELECT 1'")
	n.expectAllRows()
	n.refusesLogin("10.0.0.13", "shop", n.say("admin", "cat withdrawn"))
	n.leaveADeadRepository()
}

// leaveADeadRepository follows the advice of a move whose former repository no longer answers.
func (n *network) leaveADeadRepository() {
	n.Helper()
	const former = "/etc/pgbackrest/conf.d/shop.former.conf"
	n.await("pg1", "regent backup --list | grep -E '\\| +3 \\|'")
	n.exits(0, "echo 'pgbackrest: {io-timeout: 2}' >> shop/cluster.yml; "+applyShop) // a push gives up after eight of these
	n.atOnce("ip route add unreachable " + addresses["backup"] + "; install -d -o postgres /srv/backup/new")
	n.exits(1, "regent init shop --backups /srv/backup/new; "+applyShop, "empty "+former+" on all members")
	n.atOnce(": > " + former)
	n.say(n.leader("pg1"), `until psql -U postgres -Atc "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name ~ 'ready'" | grep -x 0; do
test $SECONDS -lt 300; sleep 1; done`)
	n.exits(0, applyShop, "The backups have moved.")
	n.say("pg1", "runuser -u postgres -- regent restore --into /var/tmp/verify --verify")
}

func (n *network) refusesLogin(host, user, password string) {
	n.Helper()
	n.expect("app", fmt.Sprintf("! PGPASSWORD=%s psql 'host=%s user=%s dbname=shop sslmode=require' -c ''",
		strings.TrimSpace(password), host, user), "password authentication failed")
}

// moveToS3 interrupts the move twice. Each repository must restore the latest rows while it is the one with a backup.
func (n *network) moveToS3() {
	n.Helper()
	s3 := machines.StartS3On(n.T, n.machine("backup"))
	const files = "find /srv/backup -type f -printf '%p %T@\\n' | sort"
	restoresAll := func(options string) {
		rows := n.say("app", "tail -n 1 acknowledged")
		n.archiveNow(n.leader("pg1"))
		n.expect("pg1", "runuser -u postgres -- regent restore --into /var/tmp/copy "+options+`
psql -h /var/tmp/copy/run -p 5433 -U postgres -d shop -Atc "SELECT 'rows', max(id) >= `+rows+` FROM hello"
runuser -u postgres -- /usr/lib/postgresql/15/bin/pg_ctl stop -D /var/tmp/copy/data -m immediate; rm -r /var/tmp/copy`, "rows|t")
	}
	n.say("pg1", files+" | grep /backup/shop/ > before")
	n.exits(1, "regent init shop --encrypt-backups; "+applyShop, "a new --backups")
	n.say("admin", "cat > s3.crt <<END\n"+s3.Authority+"END\n"+fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s regent init shop "+
		"--backups s3://%s/db --s3-endpoint %s --s3-region %s --s3-ca s3.crt",
		machines.S3Key, machines.S3Secret, machines.S3Bucket, s3.Host, machines.S3Region))
	n.undisturbed(func() {
		n.interrupt("", "[2/", ctrlC)
		n.interrupt("", "Making a full backup", ctrlC)
		restoresAll("--arg=--repo=4")
		n.exits(0, applyShop+"; regent apply shop --check", "The backups have moved.")
	})
	former := n.say("pg1", files+" | grep /backup/shop/ | diff before -; "+files)
	restoresAll("")
	if now := n.say("pg1", files); now != former {
		n.Errorf("the former repository has changed from\n%s\nto\n%s", former, now)
	}
	if begins := n.inBucket("archive/shop", "history$", "-r 0-7"); begins != "Salted__" {
		n.Errorf("the new repository is not encrypted: %q", begins)
	}
}

// refuseACopyOfThePlan finds production first by its addresses, and then, without a route to those, by its archive.
func (n *network) refuseACopyOfThePlan() {
	n.Helper()
	const restore = applyShop + "--dir copy --restore"
	n.say("admin", "cp -a shop copy; regent init shop --dir copy pg4=10.0.0.14 --remove pg1,pg2,pg3 --app-hosts ''; rm copy/pending.yml")
	n.exits(1, restore, "a member answers at 10.0.0.11:8008", "--clone-of shop", "Nothing was changed")
	const routes = "for i in 11 12 13; do ip route %s unreachable 10.0.0.$i; done"
	n.say("pg4", fmt.Sprintf(routes, "add"))
	n.say("pg1", "systemd-run --unit switch bash -c 'while sleep 3; do regent query -c \"SELECT pg_switch_wal()\"; done'")
	n.exits(1, restore, "its archive has just got the segment")
	n.say("pg1", "systemctl stop switch")
	n.say("pg4", fmt.Sprintf(routes, "del"))
}

// cloneOnASpareHost gives production a subscription, a foreign server and an archive_command of its own. All lead to the host
// backup, where a listener notes who connects.
func (n *network) cloneOnASpareHost() {
	n.Helper()
	leader := n.leader("pg1")
	n.say("admin", "echo 'postgresql: {parameters: {max_prepared_transactions: 5}}' >> shop/cluster.yml; "+applyShop)
	n.say("backup", "systemd-run --unit publisher systemd-socket-activate --accept --inetd --listen 5999 true")
	n.say(leader, `psql -U postgres -v ON_ERROR_STOP=1 <<'END'
CREATE DATABASE "o'dd=\ ""name""";
ALTER SYSTEM SET archive_command = 'touch /tmp/archived-by-the-original; pgbackrest --stanza=shop archive-push %p';
CREATE ROLE reports LOGIN PASSWORD 'of-production';
\c shop
CREATE SUBSCRIPTION orders CONNECTION 'host=10.0.0.30 port=5999' PUBLICATION orders WITH (connect = false);
ALTER SUBSCRIPTION orders ENABLE;
CREATE EXTENSION postgres_fdw;
CREATE SERVER stock FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '10.0.0.30', port '5999');
CREATE USER MAPPING FOR PUBLIC SERVER stock;
CREATE FOREIGN TABLE stock (id int) SERVER stock;
\c postgres
CREATE DATABASE closed;
\c closed
CREATE EXTENSION postgres_fdw;
CREATE SERVER stock FOREIGN DATA WRAPPER postgres_fdw;
CREATE USER MAPPING FOR PUBLIC SERVER stock;
\c postgres
ALTER DATABASE closed ALLOW_CONNECTIONS false;
END
regent backup; sleep 2`)
	n.await("backup", "journalctl -u publisher | grep 'from .*"+addresses[leader]+"'")
	n.awaitWrites()
	rows, at, _ := strings.Cut(strings.TrimSpace(n.say(leader, "psql -U postgres -d shop -Atc 'SELECT max(id), now() FROM hello'")), "|")
	n.awaitWrites()
	n.archiveNow(leader)
	n.exits(0, "regent init drill pg4=10.0.0.14 --clone-of shop --clients 10.0.0.20 --backups /srv/backup --encrypt-backups=false "+
		"--to-time '"+at+"'\n"+
		"regent apply drill --yes; regent apply drill --check; ! grep -rF \"$(sed -n 's/^backup_key: //p' shop/secrets.yml)\" drill",
		"The backup is restored.", "The first backup is in /srv/backup.", "The cluster drill is as planned.")
	n.expect("pg4", `runuser -u postgres -- pgbackrest --stanza=drill info | grep 'status: ok'
psql -U postgres -Atc "SELECT 'closed', string_agg(datname, ' ' ORDER BY datname) FROM pg_database WHERE NOT datallowconn"
psql -U postgres -c 'ALTER DATABASE closed ALLOW_CONNECTIONS true'
psql -U postgres -d closed -Atc "SELECT 'mappings', count(*) FROM pg_user_mappings"`, "closed|closed template0", "mappings|0")
	n.expect("pg4", `psql -U postgres -d shop -Atc "SELECT 'rows', max(id) - `+rows+` IN (0, 1) FROM hello" -c 'DROP SUBSCRIPTION orders' \
  -c "SELECT 'limit', current_setting('max_prepared_transactions'), current_setting('max_logical_replication_workers')" -c 'TABLE stock' || true
test ! -e /tmp/archived-by-the-original; if grep -rE 'cipher-pass|s3-key|stanza=shop' /etc/regent /etc/pgbackrest /var/lib/postgresql/15/drill/*.conf; then exit 1; fi`,
		"rows|t", "DROP SUBSCRIPTION", "limit|5|4", "user mapping not found")
	n.say("pg4", "runuser -u postgres -- regent restore --into /var/tmp/verify --verify")
	n.say("backup", "! journalctl -u publisher | grep 10.0.0.14")
	n.say("pg1", "! runuser -u postgres -- pgbackrest --stanza=shop repo-ls --recurse | grep -e drill -e 00000003.history")

	secret := func(dir, name string) string { return n.say("admin", "sed -n 's/^"+name+": //p' "+dir+"/secrets.yml") }
	n.say("app", "PGPASSWORD="+strings.TrimSpace(secret("drill", "application"))+
		" psql 'host=10.0.0.14 user=shop sslmode=require' -c 'TABLE hello'")
	n.refusesLogin("10.0.0.14", "shop", secret("shop", "application"))
	n.refusesLogin("10.0.0.14", "reports", "of-production")
	n.refusesLogin(addresses[leader], "shop", secret("drill", "application"))
	n.expect("pg4", "cd /; ! PGPASSWORD="+strings.TrimSpace(secret("shop", "replication"))+" psql -U replicator -d shop -c ''",
		"authentication failed")
	n.say(leader, "psql -U postgres -d shop -c 'ALTER SUBSCRIPTION orders DISABLE'")
}
