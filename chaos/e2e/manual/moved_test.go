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
