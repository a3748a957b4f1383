package manual

import "testing"

func (n *network) downloads(what string, hosts ...string) {
	n.Helper()
	for _, host := range hosts {
		if err := n.download(what, n.machine(host)); err != nil {
			n.Fatal(err)
		}
	}
}

func (n *network) playBlocks(blocks ...block) {
	n.Helper()
	for _, b := range blocks {
		if err := n.do(b); err != nil {
			n.Fatal(err)
		}
	}
}

// backsUpByItself waits until the stanza's current archive has a backup, and the cluster has recorded that.
func (n *network) backsUpByItself(archive string) {
	n.Helper()
	n.expect(n.leader("pg1"), `info() { runuser -u postgres -- pgbackrest --stanza=shop info | sed -n '/db (current)/,$p'; }
for try in $(seq 180); do if info | grep 'full backup'; then break; fi; sleep 1; done
info; regent backup --first; ls /srv/backup/archive/shop | grep -v info | sort -t- -k2 | tail -1`,
		"full backup", "No backup is needed", "\n"+archive)
}

func TestBackupsGoOnAfterAMajorUpgradeAndItsRollback(t *testing.T) {
	const upgrade = "regent pg-upgrade --to-bin /usr/lib/postgresql/18/bin --force "
	n, all := withPackages(t), []string{"pg1", "pg2", "pg3"}
	n.plan(planThree+"--backups /srv/backup --postgres 15", all...)
	if said, failed := n.atOnce("regent join pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	n.downloads("postgres 18", all...)
	n.downloads("pgbackrest", "pg1", "pg2")
	n.expect("pg1", "if "+upgrade+"; then exit 1; fi", "pg3", "can't read PostgreSQL 18", "install pgBackRest 2.55.0 or later")
	n.downloads("pgbackrest", "pg3")

	n.expect("pg1", upgrade, "stanza is upgraded", "making a new backup")
	n.backsUpByItself("18-2")
	n.expect("pg1", "regent pg-upgrade --revert --discard-writes --force", "stanza is upgraded", "making a new backup")
	n.backsUpByItself("15-3")
	n.expect("pg1", "regent pg-upgrade --finish --force")

	// While the repository can't be written, the upgrade says so, and the WAL waits.
	n.expect("pg1", upgrade+"--link --hold; chmod a-w /srv/backup/archive/shop /srv/backup/archive/shop/archive.info*\n"+
		"if regent pg-upgrade --open; then exit 1; fi", "open to applications", "prepare the archive", "Permission denied")
	n.expect("pg1", `regent query -c "CREATE TABLE later AS SELECT 1; SELECT pg_switch_wal()"
chmod u+w /srv/backup/archive/shop /srv/backup/archive/shop/archive.info*; regent pg-upgrade --resume`, "stanza is upgraded")
	n.backsUpByItself("18-4")
	n.expect(n.leader("pg1"), `regent pg-upgrade --finish --force
runuser -u postgres -- pgbackrest --stanza=shop check
echo backups: $(runuser -u postgres -- pgbackrest --stanza=shop info | grep -c 'full backup')
ls /srv/backup/archive/shop/18-4/0* | cut -c17-24 | uniq | { read first; last=$((16#$first)); while read next; do
  test $((16#$next)) = $((++last)); done; }`, "backups: 4")

	n.expect("pg1", "regent join pg1.tar; grep bin_dir /etc/regent/patroni.yml", "postgresql/18/bin")
	n.expect("pg2", "if regent doctor; then exit 1; fi; regent join pg2.tar", "install the same pgBackRest on all members", "repo1-block: y")
	n.expect("pg3", "regent join pg3.tar; regent doctor")
	if n.leader("pg1") == "pg3" {
		n.say("pg1", "regent switchover --force")
	}
	n.playBlocks(block{do: "unplug", args: []string{"pg3"}},
		block{on: []string{"pg1"}, till: true, text: "regent remove --member pg3 --force\n"},
		block{do: "again", args: []string{"install", "1", "on", "pg3"}}, block{do: "carry", args: []string{"pg3"}})
	n.downloads("postgres 18", "pg3")
	n.refused("pg3", "regent join pg3.tar", "can't read PostgreSQL 18")
	n.downloads("pgbackrest", "pg3")
	n.expect("pg3", "regent join pg3.tar; cat /var/log/pgbackrest/shop-restore.log", "restore command end: completed")
	content := block{on: all, till: true, text: "regent doctor\n"}
	n.playBlocks(content)
	n.expect("pg3", "regent switchover --candidate pg3 --force; regent backup; regent query -c 'TABLE later'", "is done")
	n.playBlocks(content)
}

// The WAL after the revert is in another directory of the repository than that of the only backup.
func TestARestoreReachesTheWritesAfterARevertedUpgrade(t *testing.T) {
	n, all := withPackages(t), []string{"pg1", "pg2", "pg3"}
	n.downloads("postgres 18", all...)
	n.downloads("pgbackrest", all...)
	n.expect("admin", planThree+"--backups /srv/backup --postgres 15; "+applyShop)
	for _, name := range all { // no further backup is made
		n.say(name, "sed -i 's/ backup --type=.*/ info\"/' /etc/regent/patroni.yml; systemctl reload regent")
	}
	n.expect("pg1", "regent pg-upgrade --to-bin /usr/lib/postgresql/18/bin --force", "stanza is upgraded")
	n.expect("pg1", "regent pg-upgrade --revert --discard-writes --force", "stanza is upgraded")
	n.expect(n.leader("pg1"), `cd /var/tmp; regent query -c 'CREATE TABLE later AS SELECT 42'
runuser -u postgres -- pgbackrest --stanza=shop check; ls /srv/backup/archive/shop
test $(runuser -u postgres -- pgbackrest --stanza=shop info | grep -c 'full backup:') = 1
runuser -u postgres -- regent restore --into /var/tmp/all >&2
runuser -u postgres -- psql -At -h /var/tmp/all/run -p 5433 -c "SELECT 'restored', * FROM later"`, "15-3", "restored|42")
}
