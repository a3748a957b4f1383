package manual

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pgregent/regent/chaos/machines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

const planThree = "regent init shop pg1=10.0.0.11 pg2=10.0.0.12 pg3=10.0.0.13 --clients 10.0.0.0/24 "

// withPackages returns hosts on which the installation's first step is done.
func withPackages(t *testing.T) *network {
	t.Helper()
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play("install#1-packages")
	return n
}

// plan runs a script on admin, and carries bundles to some hosts.
func (n *network) plan(script string, hosts ...string) {
	n.Helper()
	n.say("admin", script)
	if err := n.carry(hosts); err != nil {
		n.Fatal(err)
	}
}

// expect runs a script whose output must have some texts.
func (n *network) expect(host, script string, texts ...string) {
	n.Helper()
	said := n.say(host, script)
	n.Logf("%s on %s:\n%s", script, host, said)
	for _, text := range texts {
		if !strings.Contains(said, text) {
			n.Fatalf("%s on %s does not say %q", script, host, text)
		}
	}
}

// refused runs a command that must fail with a cause, and must change nothing.
func (n *network) refused(host, command, cause string) {
	n.Helper()
	const state = `find /etc/regent* /etc/pgbackrest* /etc/systemd/system /var/lib/regent /var/lib/postgresql /srv -maxdepth 2 \
  -not -path '*/raft/*' -not -path '/srv/backup/*/*' -not -path '/srv/backup/archive' -not -path '/srv/backup/backup' \
  \( -type f -printf '%p %m %u %T@\n' -o -printf '%p %m %u\n' \) | sort; ls -d /run/regent-join 2>&1; systemctl show -p MainPID regent`
	before := n.say(host, "set +e\n"+state)
	n.expect(host, "if "+command+"; then exit 1; fi", cause)
	if after := n.say(host, "set +e\n"+state); after != before {
		n.Fatalf("%s has changed\n%s\nto\n%s", command, before, after)
	}
}

// replaceAll puts new hosts with the packages in the members' places.
func (n *network) replaceAll() {
	n.Helper()
	if err := n.follow(block{do: "unplug", args: []string{"pg1", "pg2", "pg3"}}); err != nil {
		n.Fatal(err)
	}
	n.play("install#1-packages")
}

func (n *network) powerCycle(name string) {
	n.Helper()
	err := n.machine(name).Unplug()
	if err == nil {
		n.all[name], err = n.site.PowerOn(n.ctx, n.all[name])
	}
	if err != nil {
		n.Fatal(err)
	}
}

// atOnce runs a script on all members at the same time, and returns what each has said, and how many have failed.
func (n *network) atOnce(script string) (said string, failed int) {
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, name := range []string{"pg1", "pg2", "pg3"} {
		m := n.machine(name)
		all.Go(func() {
			out, err := m.Run(n.ctx, script)
			mu.Lock()
			defer mu.Unlock()
			said += out
			if err != nil {
				failed++
			}
		})
	}
	all.Wait()
	return said, failed
}

func TestJoinsAtOnceNoticeADirectoryThatIsNotShared(t *testing.T) {
	n := withPackages(t)
	n.plan(planThree+"--backups /srv/local", "pg1", "pg2", "pg3")
	if said, failed := n.atOnce("install -d -o postgres /srv/local; regent join pg?.tar"); failed != 2 ||
		strings.Count(said, "the same share") != 2 {
		t.Fatalf("%d have failed:\n%s", failed, said)
	}
	n.say("pg1", "regent switchover --force")
	n.expect(n.leader("pg1"), "! regent backup; regent list", "backup-failed")
}

func TestABackupThatARestoreHasDiscardedIsPassedOver(t *testing.T) {
	n := withPackages(t)
	n.plan(planThree+"--backups /srv/backup", "pg1", "pg2", "pg3")
	if said, failed := n.atOnce("regent join pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	n.say(n.leader("pg1"), `regent query -c 'CREATE TABLE kept ()'; regent query -c "SELECT pg_create_restore_point('good')"
first=$(runuser -u postgres -- pgbackrest --stanza=shop info | sed -n 's/.*full backup: //p')
regent query -c 'DROP TABLE kept'; regent backup
regent restore --to-name good --arg=--set=$first --force; regent restore --finish --force
regent query -c 'CREATE TABLE later ()'; runuser -u postgres -- pgbackrest --stanza=shop check`)
	n.play("reference/bundles#add-a-host")
	n.expect("pg4", "journalctl -u regent", "not in the history")
	if err := n.machine("pg4").Unplug(); err != nil {
		t.Fatal(err)
	}
	n.replaceAll()
	n.plan("", "pg1", "pg2", "pg3")
	if said, failed := n.atOnce("regent join --restore pg?.tar"); failed != 0 || !strings.Contains(said, "pg2 is ready") {
		t.Fatal(said)
	}
	n.expect("pg3", "regent join --restore pg3.tar", "of the cluster shop") // it may have been ready before the others
	n.say("pg1", "regent query -c 'TABLE kept; TABLE later'")
}

func TestJoinRefusesWhatIsWrongAndSurvivesKills(t *testing.T) {
	n := withPackages(t)
	const join = "regent join pg?.tar"
	n.plan(planThree+"--backups /srv/backup", "pg1", "pg2", "pg3")
	n.say("admin", "cp shop/pg1.tar /srv/backup/first.tar; "+planThree+"--dir other; cp other/pg1.tar /srv/backup/other1.tar; "+
		"cp other/pg2.tar /srv/backup/other2.tar")
	n.refused("pg2", "regent join /srv/backup/first.tar", "Use pg2.tar here")
	n.refused("pg1", "head -c 3000 pg1.tar > cut; regent join cut", "is damaged")
	n.refused("pg1", "regent join /etc/passwd", "is not a bundle")
	n.refused("pg1", "cp pg1.tar /tmp/a; chmod 644 /tmp/a; runuser -u postgres -- regent join /tmp/a", "as root")
	n.refused("pg1", join+" --restore", "has no backup")
	n.refused("pg1", join+" --bin-dir /usr/bin", "cannot run PostgreSQL")
	n.refused("pg1", join+" --data-dir /usr", "is not empty")
	n.refused("pg1", join+" --data-dir /opt/data", "can't be made")
	n.say("pg1", "systemd-run --unit taken systemd-socket-activate --accept --listen 8008 true")
	n.await("pg1", ": </dev/tcp/127.0.0.1/8008")
	n.refused("pg1", join, "another program listens")
	n.say("pg1", "systemctl stop taken; pg_createcluster 15 main")
	n.refused("pg1", join, "Debian's cluster 15/main")
	n.say("pg1", "echo disabled > /etc/postgresql/15/main/start.conf")
	n.refused("pg1", "! "+join+" --check", "passes the checks")

	// Each kill comes a little later, until one run gets to its end.
	const killed = `for ((ms = 20; ms < 60000; ms += ms / 4)); do timeout -s KILL ${ms}e-3 ` + join + ` && exit; test $? = 137; done; exit 1`
	n.expect("pg1", killed, "waits for pg2, pg3")
	n.refused("pg1", "regent join /srv/backup/other1.tar", "another directory")
	n.refused("pg2", "regent join /srv/backup/other2.tar", "another cluster answers")
	n.say("pg2", "mount -t tmpfs local /srv/backup")
	n.refused("pg2", join, "Mount the same share")
	n.say("pg2", "umount /srv/backup; chown root /srv/backup/shop.share")
	n.refused("pg2", join, "the same user ID")
	n.expect("pg2", "chown postgres /srv/backup/shop.share; "+killed, "waits for pg3")
	for _, name := range []string{"pg1", "pg2"} { // the first backup must not depend on anything that a reboot ends
		n.powerCycle(name)
	}
	n.expect("pg3", killed, "of the cluster shop")
	n.await("pg1", "test $(regent list | grep -c streaming) = 2; runuser -u postgres -- pgbackrest --stanza=shop info | grep 'status: ok'")

	n.say("pg1", "echo '# mine' >> /etc/regent/patroni.yml")
	n.plan("regent init shop --renew", "pg1")
	n.expect("pg1", join+"; tail -n 1 /etc/regent/patroni.yml", "Wrote /etc/regent/tls/server.crt", "Keeping your changes", "# mine")
	n.refused("pg1", "regent join /srv/backup/first.tar", "older than the installed")
	n.refused("pg1", join+" --restore", "use `regent restore`")
	n.plan("regent init shop --clients 10.0.0.0/24,10.9.0.0/16", "pg1", "pg2")
	n.expect("pg1", join+"; tail -n 1 /etc/regent/patroni.yml", "10.9.0.0", "Keeping your changes", "# mine")
	n.say("pg2", join)
	n.await("pg2", "grep 10.9.0.0 /var/lib/postgresql/15/shop/pg_hba.conf")
	for change, cause := range map[string]string{
		"--port 5433": "ports cannot", "--etcd 10.0.0.11": "two primaries", "--backups /tmp": "a gap",
	} {
		n.plan("cp -a shop kept; regent init shop "+change, "pg2")
		n.refused("pg2", join, cause)
		n.say("admin", "rm -r shop; mv kept shop")
	}

	n.expect("pg3", "systemctl stop regent; rm -r /var/lib/postgresql/15/shop; "+join, "streaming standby") // as after a new disk

	// The backups outlive all hosts, but one of their WAL segments does not.
	n.say("pg2", `for i in 1 2 3; do regent query -c "CREATE TABLE t$i (); SELECT pg_switch_wal()"; done`)
	n.say(n.leader("pg2"), "runuser -u postgres -- pgbackrest --stanza=shop check")
	n.replaceAll()
	n.plan(`rm "$(ls /srv/backup/archive/shop/*/*/*.zst | tail -n 2 | head -n 1)"`, "pg1", "pg2", "pg3")
	n.refused("pg1", join, "add --restore")
	n.say("pg1", join+" --restore")
	n.say("pg2", join+" --restore")
	for range 2 {
		n.expect("pg3", "if "+join+" --restore; then exit 1; fi", "the cluster stays closed", "the archive lacks segment")
	}
	n.expect("pg3", join+" --restore --discard-writes; ! grep discard /etc/regent/patroni.yml", "pg3 is the leader")
}

// The names would be a boolean, a number and SQL if they were not quoted.
func TestJoinWithS3AWitnessSitesAndAnOwnAuthority(t *testing.T) {
	n := withPackages(t)
	s3 := machines.StartS3On(t, n.machine("backup"))
	n.say("admin", "cat > s3.crt <<END\n"+s3.Authority+"END\n"+`
openssl req -x509 -days 900 -newkey rsa:2048 -noenc -subj /CN=root -keyout root.key -out root.crt
openssl req -x509 -days 100 -newkey rsa:2048 -passout pass:open -subj /CN=issuer -CA root.crt -CAkey root.key -keyout ca.key -out ca.crt
cat root.crt >> ca.crt`)
	plan := func(secret, bucket string) string {
		return fmt.Sprintf(`rm -rf shop; export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s REGENT_CA_PASSWORD=open
regent init no --dir shop 0123=10.0.0.11@1 on=10.0.0.12@2 --witness null=10.0.0.13@3 --clients 10.0.0.20 --port 6000 --rest-port 6001 \
  --backups 's3://%s/a b' --s3-endpoint %s --s3-region %s --s3-ca s3.crt --ca-cert ca.crt --ca-key ca.key \
  --user "o'Neil; \"x\" :y \\" --database 'база select'
cp shop/0123.tar shop/pg1.tar; cp shop/on.tar shop/pg2.tar; cp shop/null.tar shop/pg3.tar`, machines.S3Key, secret, bucket, s3.Host, machines.S3Region)
	}
	const join = "regent join pg?.tar"
	n.plan(plan("wrong", machines.S3Bucket), "pg1")
	n.refused("pg1", join, "403")
	n.plan(plan(machines.S3Secret, "missing"), "pg1")
	n.refused("pg1", join, "404")
	n.plan(plan(machines.S3Secret, machines.S3Bucket), "pg1", "pg2", "pg3", "app")
	n.expect("pg3", join, "waits for 0123, on")
	n.expect("pg1", "install -d -o postgres '/opt/my 100%'; "+join+" --data-dir '/opt/my 100%/data'", "waits for on")
	n.expect("pg2", join, "The first backup is in s3://")
	n.expect("pg3", join, "null is a witness")
	n.expectNoComplaint("pg1", "pg2")
	const client = `psql -At "$(cat /etc/regent-clients/no/uri)" `
	n.expect("app", "regent join clients.tar; "+client+"-c 'CREATE TABLE t AS SELECT current_user, current_database()' -c 'TABLE t'",
		`o'Neil; "x" :y \|база select`)
	n.expect("app", "! psql -w 'host=10.0.0.11 port=6000 user=postgres sslmode=require'", "valid client certificate")
	n.expect("app", "! psql -w 'host=10.0.0.11 port=6000 user=anybody sslmode=disable'", "no pg_hba.conf entry")
	n.expect("backup", "! psql -w 'host=10.0.0.11 port=6000 user=anybody sslmode=require'", "no pg_hba.conf entry")

	n.say("pg1", "regent switchover --force")
	n.await("pg1", "regent list | grep streaming")
	for _, name := range []string{"pg1", "pg2"} {
		n.say(name, "systemctl start regent-backup")
	}
	n.expect("pg1", "runuser -u postgres -- pgbackrest --stanza=no info | grep -cE '(full|diff) backup:'", "2\n")
	n.expect("pg1", "runuser -u postgres -- regent restore --into /var/tmp/verify --verify", "The backup is verified")
	n.replaceAll()
	n.plan("", "pg1", "pg2", "pg3")
	n.expect("pg1", join+" --restore", "waits for on")
	n.expect("pg2", join+" --restore", "waits for null", "and then here again")
	n.say("pg3", join)
	n.expect("pg2", join+" --restore", "The backup is restored")
	n.await("app", client+"-c 'INSERT INTO t TABLE t'")
}

func TestJoinOnEtcdAndConsul(t *testing.T) {
	for store, option := range map[string]string{"etcd": "--etcd 10.0.0.11,10.0.0.12,10.0.0.13", "consul": "--consul 127.0.0.1"} {
		t.Run(store, func(t *testing.T) {
			n := withPackages(t)
			n.play(servers + "#install-" + store)
			n.plan(planThree+"--backups /srv/backup "+option, "pg1", "pg2", "pg3")
			n.expect("pg1", "regent join pg1.tar", "pg1 is the leader", "Not in the cluster now: pg2, pg3", "The first backup is in")
			n.expect("pg2", "regent join pg2.tar", "streaming standby")
			n.expect("pg3", "regent join pg3.tar", "streaming standby")
			n.expectNoComplaint("pg1")
		})
	}
}

// One asynchronous member without backups grows into the usual cluster.
func TestAClusterGrowsByInitAndJoin(t *testing.T) {
	n := withPackages(t)
	n.plan("regent init shop pg1=10.0.0.11 --async", "pg1")
	n.expect("pg1", "regent join pg1.tar", "pg1 is the leader")
	n.say("pg1", `install -d -o postgres /srv/backup/taken; cd /; data=/var/lib/postgresql/15/shop
taken() { runuser -u postgres -- pgbackrest --stanza=shop --repo1-path=/srv/backup/taken --pg1-path=$data "$@"; }
taken stanza-create; taken archive-push $data/pg_wal/$(psql -U postgres -Atc 'SELECT pg_walfile_name(pg_switch_wal())')`)
	n.plan(planThree+"--backups /srv/backup/taken", "pg1", "pg2")
	n.refused("pg1", "regent join pg1.tar", "already has backups or WAL")
	n.refused("pg2", "regent join pg2.tar", "already has backups or WAL")
	n.plan(planThree+"--backups /srv/backup", "pg1", "pg2", "pg3")
	n.expect("pg1", "regent join pg1.tar", "only after a restart")
	n.say("pg2", "regent join pg2.tar")
	n.say("pg3", "regent join pg3.tar")
	n.expect("pg1", "regent raft member list", "3 of 3 voters")
	n.say("pg1", "regent restart shop --rolling --force")
	n.say(n.leader("pg1"), "regent backup")
	n.await("pg1", "regent doctor --skip disks")

	standby := map[bool]string{true: "pg2", false: "pg3"}[n.leader("pg1") == "pg3"]
	n.expect(standby, "regent raft member remove "+standby+"; regent join pg?.tar", "removed the vote")
	n.expect(standby, "systemctl stop regent; rm -r /var/lib/regent/raft; regent join pg?.tar; regent raft member list", "3 of 3 voters")
	n.expect(standby, `regent pause --wait
runuser -u postgres -- /usr/lib/postgresql/15/bin/pg_ctl stop -D /var/lib/postgresql/15/shop; regent join pg?.tar`, "regent resume")
}

func TestAVoterIsMovedToAnotherAddressAndRemoved(t *testing.T) {
	n := withPackages(t)
	n.plan(planThree, "pg1", "pg2", "pg3")
	if said, failed := n.atOnce("regent join pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	n.play("reference/bundles#add-a-host")
	if err := n.machine("pg3").Unplug(); err != nil {
		t.Fatal(err)
	}
	n.await("pg1", "regent remove --member pg3 --force")
	n.plan("regent init shop pg3=10.0.0.20; cp shop/pg3.tar shop/clients.tar", "app", "pg1", "pg2", "pg4")
	n.expect("app", "apt-get install -y postgresql; regent join clients.tar; regent raft member list", "3 of 3 voters", "10.0.0.20:2222")
	for _, name := range []string{"pg1", "pg2", "pg4"} {
		n.say(name, "regent join pg?.tar")
	}

	n.say("app", "systemctl disable --now regent")
	n.await("pg1", "regent remove --member pg3 --force")
	n.plan("regent init shop --remove pg3 --renew", "pg1", "pg2", "pg4")
	for _, name := range []string{"pg4", "pg1", "pg2"} {
		n.expect(name, "regent join pg?.tar", "is in use")
	}
	n.expect("pg1", "regent raft member list", "3 of 3 voters", "10.0.0.14:2222")
}

func TestEditsAndChangesOfThePlanBothHold(t *testing.T) {
	n := withPackages(t)
	const join, stanza = "regent join pg?.tar", " /etc/pgbackrest/conf.d/shop.conf"
	members := []string{"pg1", "pg2", "pg3"}
	n.plan(planThree+"--backups /srv/backup", members...)
	if said, failed := n.atOnce(join); failed != 0 {
		t.Fatal(said)
	}
	for _, name := range members {
		n.say(name, "sed -i 's/shared_buffers: .*/shared_buffers: 200MB/' /etc/regent/patroni.yml")
	}
	n.say("pg2", "sed -i s/retention-full=7/retention-full=30/"+stanza)
	n.expect("pg1", "! regent doctor", "pg2 differs from pg1", `repo1-retention-full has "30"`)
	n.expect("pg2", join+" --check", "shared_buffers: 200MB", `repo1-retention-full: "30"`)

	n.plan(`cp -a shop kept; cat >> shop/cluster.yml <<END
postgresql: {parameters: {jit: perhaps, ssl_crl_file: gone.crl, log_directory: pglog}}
pgbackrest: {compress-type: zip, retain: 3, type: diff}
backup_timer: {OnCalendar: nightly}
END
regent init shop`, "pg1")
	n.refused("pg1", join, "cluster.yml, line")
	n.expect("pg1", "! "+join, "jit is refused", "compress-type is refused", "retain is refused", "OnCalendar is refused",
		"ssl_crl_file is refused", "pgbackrest.type is refused")

	n.plan(`rm -r shop; mv kept shop; sed -i 's/^replication: .*/replication: second-one/' shop/secrets.yml; regent init shop`, members...)
	n.say("pg1", `regent query -c "ALTER ROLE replicator PASSWORD 'second-one'"; `+join)
	n.expect("pg1", "! regent doctor -f json", "pg3 is behind pg1")
	n.plan(`cat >> shop/cluster.yml <<END
postgresql: {parameters: {work_mem: 16MB}}
pgbackrest: {repo1-retention-full: 30}
backup_timer: {OnCalendar: '04:00'}
END`)
	n.playBlocks(block{do: "join", args: members})
	n.expect("pg3", "grep shared_buffers /etc/regent/patroni.yml; systemctl show -p TimersCalendar regent-backup.timer", "200MB", "04:00:00")
	n.say("pg1", "regent switchover --force")
	n.await("pg1", "test $(regent list | grep -c streaming) = 2; regent query -c 'SHOW work_mem' | grep 16MB")
	n.say("admin", "cp shop/monitoring.tar /srv/backup")
	n.expect("app", "regent join /srv/backup/monitoring.tar; test ! -e /etc/regent-clients/shop/uri", "prometheus.yml")
	n.play("reference/bundles#add-a-host")
	n.expect("pg4", "cat"+stanza+"; regent doctor || true", "retention-full=30", "nothing is wrong with the settings")
	n.expect("pg4", "regent query -c 'SELECT count(*) FROM pg_stat_statements'; regent show-config", "log_lock_waits")
}
