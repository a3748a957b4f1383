package manual

import "testing"

// The pages' output is compared without its numbers, so the rows are counted here.
func TestRowsComeBackOnAStandbysHostAndPasswordsStay(t *testing.T) {
	n := withPackages(t)
	n.exits(0, planThree+"--backups /srv/backup --app-hosts 10.0.0.20; "+applyShop)
	const rows = `regent psql -Atc "SELECT 'rows', count(*), min(id), max(id), '.' FROM invoices"`
	n.play("restore#point-in-time-recovery restore#fetch-one-table")
	n.expect("pg2", "psql -U postgres -Atc 'SELECT pg_is_in_recovery()' | grep -x t; "+rows, "rows|1000|1|1000|.")
	n.play("restore#undo-a-delete")
	n.expect("pg3", "cd /; runuser -u postgres -- "+rows, "rows|1010|1|1010|.")

	n.expect("pg2", `regent psql -v ON_ERROR_STOP=1 -f - <<< 'SELECT 1/0' || echo "code $?"
timeout -s INT 2 regent psql -c 'SELECT pg_sleep(60)' || true
printf '\\conninfo\n\\q\n' | PAGER=cat script -qec 'regent psql shop' /dev/null`,
		"code 3", "canceling statement due to user request", "shop=#", "SSL connection")

	n.exits(0, "sed -i -E 's/^(superuser|replication|application): .*/\\1: later-\\1/' shop/secrets.yml; "+applyShop)
	n.expect("pg1", "regent restore --to-name 'before the release' --check", "roles keep their present passwords")
	n.expect("pg1", "regent restore --to-name 'before the release' --force", "Cluster shop is restored.")
	n.expect("pg2", "test $(regent list | grep -c streaming) = 2; "+rows, "rows|1000|1|1000|.") // with the agents' later passwords
	n.expect("pg2", `PGPASSWORD=later-application psql -U shop -d shop -Atc "SELECT 'as ' || user"`, "as shop")
	n.exits(0, "regent apply shop --check", "The cluster shop is as planned.")
}
