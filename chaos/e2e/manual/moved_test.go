package manual

import "testing"

func TestARepositoryThatTheBackupsHaveLeftIsNeitherRestoredNorUsedAgain(t *testing.T) {
	n := withPackages(t)
	n.exits(0, planOne+"; "+applyShop+"; cp -a shop offsite")
	n.say("pg1", "install -d -o postgres /srv/backup/new")
	n.exits(0, "regent init shop --backups /srv/backup/new --encrypt-backups; "+applyShop, "The backups have moved.")
	n.say("admin", "cp -a shop back; regent init shop --dir back --backups /srv/backup --encrypt-backups=false")
	n.exits(1, applyShop+"--dir back", "already has backups or WAL")

	n.say("pg1", "psql -U postgres -c 'CREATE TABLE later AS SELECT 4711'")
	n.refused("pg1", "regent restore --into ~root/copy", "who cannot write to")
	n.expect("pg1", `test ! -e ~root/copy; regent restore --into /srv/a/copy --to-time "$(date -u '+%F %T.%6N+00')"
psql -h /srv/a/copy/run -p 5433 -U postgres -c 'TABLE later'`, "4711")

	n.replaceAll()
	n.exits(1, applyShop+"--dir offsite --restore", "The backups have moved to /srv/backup/new")
	n.exits(0, applyShop+"--restore", "The backup is restored.")
	n.expect("pg1", "psql -U postgres -c 'TABLE later'", "4711")
}

// By hand, the first member may have filled the repository before the second gets the plan.
func TestBackupsAreAddedOneMemberAfterTheOther(t *testing.T) {
	n := withPackages(t)
	n.exits(0, planThree+"; "+applyShop)
	leader, standbys := n.roles()
	n.plan("regent init shop --backups /srv/backup", "pg1", "pg2", "pg3")
	n.say(leader, "regent join pg?.tar; regent restart shop "+leader+" --force")
	n.await(leader, "regent backup; regent backup --list | grep full")
	for _, name := range standbys {
		n.say(name, "regent join pg?.tar")
	}
}

func TestACloneThatFailsNamesTheDataThatItLeaves(t *testing.T) {
	n := withPackages(t)
	n.exits(0, planOne+"; "+applyShop)
	var segments []string
	for range 3 {
		n.say("pg1", "psql -U postgres -c 'CREATE TABLE t ()' -c 'DROP TABLE t'")
		segments = append(segments, n.archiveNow("pg1"))
	}
	n.say("pg1", "rm /srv/backup/archive/shop/*/*/"+segments[1]+"-*")
	const left = "/var/lib/postgresql/15/drill.failed has the backup's data"
	n.exits(1, "regent init drill pg2=10.0.0.12 --clone-of shop; regent apply drill --yes", "the restore has failed", left)
	n.exits(0, "regent apply drill --yes --discard-writes", "The backup is restored.", left)
}
