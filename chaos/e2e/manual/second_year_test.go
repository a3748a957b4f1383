package manual

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

const secondYearParts = "hosts#if-the-directory-is-lost hosts#replace-the-certificate-authority"

// formerPackage builds the package of a release, with a version below this tree's.
func formerPackage(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	here(t, `scripts/former-release.sh >/dev/null # it fetches the commit if need be
source=${XDG_CACHE_HOME:-$HOME/.cache}/regent/package-$COMMIT
if ! cp "$source"/*.deb "$DIR" 2>/dev/null; then
	mkdir -p "$DIR/source" "$source"
	git -c "safe.directory=$PWD" archive "$COMMIT" | tar -x -C "$DIR/source"
	"$DIR/source/scripts/packages.sh" 0.0.1 "$DIR"
	cp "$DIR"/*.deb "$source/new" && mv "$source/new" "$source/$(basename "$DIR"/*.deb)"
fi`, "DIR="+dir, "COMMIT="+commit)
	files, _ := filepath.Glob(filepath.Join(dir, "*.deb")) // the pattern is valid
	return files[0]
}

// upgradedFrom returns a cluster under a writer. A former release has set it up by hand, and its hosts now have today's package.
func upgradedFrom(t *testing.T, commit string) *network {
	t.Helper()
	long(t)
	testset.OnlyAll(t)
	n, hosts := newNetwork(t), []string{"pg1", "pg2", "pg3", "app"}
	today := n.deb
	n.deb = formerPackage(t, commit)
	n.play("install#1-packages")
	n.plan(planThree+"--backups /srv/backup", hosts...)
	if said, failed := n.atOnce("regent join pg?.tar; rm pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	n.say("app", "regent join clients.tar; rm clients.tar; "+asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'\n"+writer)
	n.awaitWrites()

	n.deb = today
	upgrade := func(name string) {
		if err := n.machine(name).Copy(n.ctx, today, "/tmp/today"); err != nil {
			t.Fatal(err)
		}
		n.say(name, "rm regent_*.deb; mv /tmp/today "+filepath.Base(today)+"; apt-get install -y ./regent_*.deb")
	}
	upgrade("admin")
	for _, name := range hosts {
		upgrade(name)
	}
	n.expect("admin", "regent init shop --app-hosts 10.0.0.20")
	n.await("pg1", "test $(regent version shop | grep -c '^pg.*0.1.0-test') = 3")
	return n
}

// changePlan runs a script on admin that changes the plan, and applies that. The hosts must differ before, and not after.
func (n *network) changePlan(script, flags string) {
	n.Helper()
	n.expect("admin", script)
	n.expect("admin", "regent apply shop --check || echo exit $?", "exit 3")
	n.expect("admin", "regent apply shop --yes "+flags)
	n.expect("admin", "regent apply shop --check")
	n.awaitWrites()
}

// onEachServer runs a query on the members' own servers.
func (n *network) onEachServer(query, want string, members ...string) {
	n.Helper()
	for _, name := range members {
		n.expect(name, `cd /; runuser -u postgres -- psql -Atc "`+query+`"`, want)
	}
}

func (n *network) backups(host string) []string {
	n.Helper()
	return strings.Fields(n.say(host, "runuser -u postgres -- pgbackrest --stanza=shop info | sed -n 's/.*full backup: //p'"))
}

// A cluster that a former release has set up goes through all later changes under a writer. `regent apply` makes those of
// the plan, nobody edits a host's file, and no acknowledged row or backup is lost.
func TestTheSecondYear(t *testing.T) {
	n, members := upgradedFrom(t, "55181ff"), []string{"pg1", "pg2", "pg3"}
	n.changeSettingsAndPasswords(members)
	n.addAndRemoveVoters()
	kept := n.replaceAHostWithBackups()
	n.patchDay(members)
	n.loseTheDirectory()

	n.play("upgrade#1-prepare upgrade#3-upgrade upgrade#4-wait-for-the-backup upgrade#5-finish")
	n.awaitWrites()
	n.swapAndBack()

	n.say("app", "systemctl stop writer")
	n.expectAllRows()
	now := n.backups("pg1")
	if lost := slices.DeleteFunc(kept, func(label string) bool { return slices.Contains(now, label) }); len(lost) > 0 {
		t.Errorf("the backups %v are lost", lost)
	}
	n.say(n.leader("pg1"), "runuser -u postgres -- pgbackrest --stanza=shop check")
	n.expect("pg1", `cd /var/tmp; runuser -u postgres -- regent restore --into /var/tmp/all >&2
runuser -u postgres -- psql -At -h /var/tmp/all/run -p 5433 shop -c "SELECT 'restored', count(*) FROM hello"`,
		"restored|"+n.say("app", asApplication+"-c 'SELECT count(*) FROM hello'"))
	for _, cluster := range []string{"shop", "shop-dr"} {
		n.expect("admin", "regent apply "+cluster+" --yes 2>&1 | tee said; test $PIPESTATUS = 0; ! grep -e Keeping -e Warning said")
		n.expect("admin", "regent apply "+cluster+" --check")
	}
	for _, name := range append(members, "pg4", "app") {
		n.expect(name, "! find /root /home /tmp /var/tmp /run /etc/regent* -maxdepth 2 -name '*.tar' | grep .")
	}
	n.expectNoComplaint("pg1")
}

func (n *network) changeSettingsAndPasswords(members []string) {
	n.Helper()
	n.undisturbed(func() { n.changePlan("regent init shop --clients 10.0.0.0/24,10.9.0.0/16", "") })
	n.onEachServer("TABLE pg_hba_file_rules", "10.9.0.0", members...)

	n.changePlan(`sed -i '/address: 10.0.0.12/a\    tags: {noloadbalance: true}' shop/cluster.yml
cat >> shop/cluster.yml <<END
postgresql: {parameters: {shared_buffers: 200MB, shared_preload_libraries: 'pg_stat_statements, pg_prewarm'}}
pgbackrest: {repo1-retention-full: 30}
END`, "--restart")
	n.onEachServer("SELECT current_setting('shared_buffers'), current_setting('pg_prewarm.autoprewarm')", "200MB|on", members...)

	n.changePlan(`sed -i -E 's/^(application|superuser|replication|rest): .*/\1: second-\1/' shop/secrets.yml`, "")
	n.expect("app", "cat /etc/regent-clients/shop/uri", ":second-application@")
}

// addAndRemoveVoters removes pg3 while it is the primary, and then pg4, which has got its vote, in the run that adds a new pg3.
func (n *network) addAndRemoveVoters() {
	n.Helper()
	n.playBlocks(block{do: "lead", args: []string{"pg3"}})
	n.undisturbed(func() { n.play("hosts#add-a-host") })
	n.changePlan("regent init shop --remove pg3", "")
	n.expect("pg1", "regent raft member list; ! regent list | grep pg3", "3 of 3 voters", "10.0.0.14:2222")
	const units = "for ask in active enabled; do systemctl is-$ask regent regent-backup.timer || true; done"
	n.expect("pg3", units, "inactive\ninactive\ndisabled\ndisabled\n")

	n.playBlocks(block{do: "unplug", args: []string{"pg3"}}, block{do: "again", args: []string{"install", "1", "on", "pg3"}})
	n.changePlan("regent init shop pg3=10.0.0.13 --remove pg4", "")
	n.expect("pg1", "regent raft member list; ! regent list | grep pg4", "3 of 3 voters", "10.0.0.13:2222")
	n.expectAllRows()
}

func (n *network) patchDay(members []string) {
	n.Helper()
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	const timeline = `$((16#$(cd /; runuser -u postgres -- psql -Atc 'SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)')))`
	before := strings.TrimSpace(n.say(n.leader("pg1"), "echo "+timeline))
	boots := map[string]string{}
	for _, name := range members {
		boots[name] = n.say(name, bootID)
	}
	n.expect("admin", "regent apply shop --yes --patch '"+bootID+" >> /var/patched'")
	for _, name := range members {
		if patched := n.say(name, "cat /var/patched"); patched != boots[name] || n.say(name, bootID) == patched {
			n.Fatalf("%s was not patched once and then rebooted: its boot was %s, and it was patched in %s", name, boots[name], patched)
		}
	}
	n.expect(n.leader("pg1"), "echo changes of the primary: $(("+timeline+" - "+before+")); test $(regent list | grep -c streaming) = 2",
		"changes of the primary: 1\n")
	n.awaitWrites()
	n.expectAllRows()
}

// replaceAHostWithBackups returns the backups, which are more than a host keeps by default.
func (n *network) replaceAHostWithBackups() []string {
	n.Helper()
	n.say(n.leader("pg1"), "for i in 1 2 3 4 5 6 7; do regent backup --full; done")
	kept := n.backups("pg1")
	n.play("hosts#replace-a-dead-host")
	if err := n.follow(block{do: "lead", args: []string{"pg3"}}); err != nil {
		n.Fatal(err)
	}
	n.say("pg3", "regent backup --full")
	if now := n.backups("pg3"); len(kept) < 8 || len(now) != len(kept)+1 {
		n.Fatalf("the backups were %v, and are %v", kept, now)
	}
	n.awaitWrites()
	return kept
}

// loseTheDirectory gives the host backup the files of a member, with which it must get in before the rotation, and not after.
func (n *network) loseTheDirectory() {
	n.Helper()
	n.say("pg2", "tar -c -f stolen /etc/regent")
	if err := n.copy("pg2", "stolen", "backup", "stolen"); err != nil {
		n.Fatal(err)
	}
	const ways = `cd /etc/regent/tls; secret() { sed -n "/^ *$1:/,/password:/s/.*password: \"\(.*\)\"/\1/p" ../patroni.yml; }
PGPASSWORD=$(secret superuser) psql 'host=10.0.0.11 user=postgres sslmode=require sslcert=server.crt sslkey=server.key' -c '' && echo -n 'sql,'
curl -fsk -u "operator:$(secret restapi)" -X POST https://10.0.0.11:8008/reload -o /dev/null && echo -n 'rest,'
regent raft member list >/dev/null 2>&1 && echo -n 'store,'; echo 'no more'`
	n.expect("backup", "apt-get install -y ./regent_*.deb >/dev/null; tar -x -f stolen -C /\n"+ways, "sql,rest,store,no more")
	n.say("admin", "rm -r shop")
	n.undisturbed(func() {
		n.play("hosts#if-the-directory-is-lost")
		n.play("hosts#replace-the-certificate-authority")
	})
	n.playBlocks(block{do: "unplug", args: []string{"pg4"}})
	if said := n.say("backup", ways); !strings.HasSuffix(said, "\nno more\n") {
		n.Fatalf("a removed host still gets in: %s", said)
	}
	n.expect("pg2", "grep noloadbalance /etc/regent/patroni.yml; regent switchover --force; regent raft member list", "3 of 3 voters")
	n.await("pg1", "test $(regent list | grep -c streaming) = 2")
	n.awaitWrites()
}

func (n *network) swapAndBack() {
	n.Helper()
	n.say("pg4", "mv /usr/lib/postgresql/15/bin/postgres /root") // as on a host that never had it
	n.downloads("postgres 19", "pg4")
	n.downloads("pgbackrest", "pg4")
	n.exits(1, "regent init shop-dr pg4=10.0.0.14 --standby-of shop", "delete it from shut_out")
	n.changePlan("sed -i /^shut_out/d shop/cluster.yml", "--restart") // pg_prewarm has needed one since the upgrade's hold
	n.play("standby-cluster#create-a-standby-cluster standby-cluster#swap-the-roles-of-two-clusters")
	n.say("app", "echo shop-dr > active")
	n.awaitWrites()
	n.expect("pg4", "regent backup; regent demote-cluster --host 10.0.0.11,10.0.0.12,10.0.0.13 --force")
	n.expect("pg1", "regent promote-cluster --force")
	n.say("app", "echo shop > active")
	n.awaitWrites()
	n.await("pg4", "regent list | grep 'Standby Leader.*streaming'")
}

// The witness and pg4 show what a member's record lacks. pg2 is down in all rounds.
func TestARotationRefusesASkippedRoundAndLetsAHostCatchUp(t *testing.T) {
	const join = "regent join pg?.tar"
	n := withPackages(t)
	const copies = "; cp shop/w.tar shop/pg3.tar"
	n.plan("regent init shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13 --clients 10.0.0.0/24"+copies, "pg1", "pg2", "pg3", "app")
	if said, failed := n.atOnce(join); failed != 0 {
		t.Fatal(said)
	}
	n.play("reference/bundles#add-a-host")
	n.refused("pg3", "regent init shop --from-member", "not on a witness")
	n.expect("pg1", "regent init shop --from-member", "with the hosts pg1, pg2, w, pg4")
	if err := n.moveDirectory("pg1"); err != nil {
		t.Fatal(err)
	}
	all := []string{"pg1", "pg2", "pg3", "pg4", "app"}
	n.plan("regent init shop --rotate 1; regent init shop --rotate 2"+copies, all...)
	n.refused("pg1", join, "cut this host off from pg2, pg4, w")
	n.refused("pg3", join, "cut this host off from pg1, pg2")
	n.plan("regent init shop --rotate 3"+copies, all...)
	n.refused("app", "regent join clients.tar", "cut this host off from pg1, pg2, pg4")
	n.refused("pg4", join, "cut this host off")

	n.say("pg2", "systemctl stop regent")
	n.await("pg1", "regent list | grep streaming")
	for _, rounds := range []string{"2; regent init shop --rotate 1", "2", "3"} {
		n.plan("regent init shop --rotate "+rounds+copies, all...)
		for _, name := range []string{"pg4", "pg3", "pg1"} {
			n.expect(name, join)
		}
		n.expect("app", "regent join clients.tar; "+asApplication+"-c 'SELECT 1'")
	}
	n.expect("pg2", join+"; regent raft member list", "streaming standby", "3 of 3 voters")
	n.expect("pg2", "regent switchover --candidate pg2 --force")
	n.await("pg2", "test $(regent list | grep -c streaming) = 2")
}

func TestJoinFailsOnARuleThatPostgreSQLRefuses(t *testing.T) {
	n := withPackages(t)
	n.plan("regent init shop pg1=10.0.0.11 --async", "pg1")
	n.say("pg1", "regent join pg1.tar")
	n.plan("echo 'postgresql: {pg_hba: [hostssl a b all ldap ldapserver=localhost]}' >> shop/cluster.yml; regent init shop", "pg1")
	for range 2 {
		n.expect("pg1", "if regent join pg1.tar; then exit 1; fi", "options PostgreSQL refuses", "Nothing was changed")
	}
	n.plan("sed -i 's/ldapserver=/ldapprefix=cn ldapserver=/' shop/cluster.yml; regent init shop", "pg1")
	n.expect("pg1", "regent join pg1.tar 2>said; cat said; ! grep 'not checked' said", "is the leader")
}
