package manual

import (
	"regexp"
	"strings"
	"testing"
)

var (
	allMembers = []string{"pg1", "pg2", "pg3"}
	onPg1      = []string{"pg1"}
	onAdmin    = []string{"admin"}
	onApp      = []string{"app"}
)

const (
	twoStream        = "…| streaming |…\n…| streaming |…\n"
	votersAndMembers = "regent raft member list\nregent list"
	threeVote        = "\n 3 of 3 voters answer, 2 are needed: the store works\n"
)

// unwritten are the steps that only a test needs: checks, waits, and edits that a reader makes in an editor. A page marks the
// place of each with <!-- test NAME -->.
var unwritten = map[string]block{
	"three-scraped": {on: onApp, till: true, says: "3\n",
		text: "promtool query instant http://localhost:9090 'sum(patroni_postgres_running)' | cut -d ' ' -f 3"},
	"primary-scraped": {on: onApp, till: true, says: `patroni_primary{…scope="shop"} => 1 …`,
		text: "promtool query instant http://localhost:9090 'patroni_primary == 1'"},
	"router-metrics": {on: onApp, till: true, says: `regent_router_has_primary{scope="shop"} 1`,
		text: "curl -s http://localhost:5002/metrics | grep ^regent_router_has_primary"},
	"web-page": {on: onAdmin, says: "…\n<title>shop: pg2 is the primary, …",
		text: "apt-get install -y curl\ncurl -sSfL --cacert shop/ca.crt https://10.0.0.11:8008/ui | grep -o '<title>shop: [^<]*'"},
	"database-refused": {on: onApp, says: "… pg_hba.conf rejects connection …\nrefused",
		text: "psql -w 'host=10.0.0.11 user=reports dbname=postgres sslmode=require' || echo refused"},
	"change-refused": {on: onApp, says: "… Unauthorized\n…",
		text: "apt-get install -y curl\ncurl -si --cacert /etc/regent-clients/shop/ca.crt -X POST https://10.0.0.11:8008/reload"},
	"preloaded": {on: onPg1, till: true, says: "…\npg_stat_statements, pg_prewarm",
		text: "regent query -c 'SHOW shared_preload_libraries'"},
	"retention": {on: onPg1, says: "current: 14",
		text: "runuser -u postgres -- pgbackrest --stanza=shop help backup repo1-retention-full | grep ^current"},
	"empty-database": {on: onPg1, text: "regent query -d shop -c 'DROP TABLE IF EXISTS hello'"},
	"later-invoices": {on: []string{"pg2"}, text: "regent query -c 'INSERT INTO invoices SELECT generate_series(1001, 1010)'"},

	"new-passwords": {on: onAdmin,
		text: "sed -i 's/^superuser: .*/superuser: change-me-7/; s/^application: .*/application: change-me-8/' shop/secrets.yml"},
	"new-superuser-password": {on: onAdmin, text: "sed -i 's/^superuser: .*/superuser: change-me-7/' shop/secrets.yml"},
	"new-passwords-by-hand":  {on: allMembers, text: "sed -i 's/change-me-3/change-me-4/' /etc/regent/patroni.yml"},

	"two-stream": {on: onPg1, till: true, text: "regent list", says: twoStream},
	"pg1-leads":  {on: onPg1, till: true, text: "regent list | grep 'pg1 .* Leader .* running'"},
	"back-to-pg1": {on: onPg1, till: true,
		text: "regent list | grep 'pg1 .* Leader' || regent switchover --candidate pg1 --force\nregent list | grep 'pg1 .* Leader'"},
	"all-are-back": {on: onPg1, till: true, text: "regent list",
		says: "…\n| pg1 … | Leader …\n| pg2 … | streaming |…\n| pg3 … | streaming |…"},
	"tagged":         {on: onPg1, till: true, text: "regent list | grep pg3", says: "| pg3 …| noloadbalance: true |"},
	"delayed":        {on: onPg1, till: true, text: "regent list", says: "…\n Delayed replica: pg4 replays 1h…"},
	"pg4-streams":    {on: onPg1, till: true, text: "regent list | grep pg4", says: "| pg4 … | streaming |…"},
	"a-leader-runs":  {on: onPg1, till: true, text: "regent list", says: "…| Leader | running …"},
	"standby-leader": {on: []string{"pg4"}, till: true, text: "regent list", says: "…| Standby Leader | streaming |…"},
	"query":          {on: onPg1, till: true, text: "regent query -c 'SELECT pg_is_in_recovery()'", says: "pg_is_in_recovery\nFalse"},
	"three-consuls":  {on: onPg1, till: true, text: "consul operator raft list-peers | grep -c true", says: "3\n"},
	"nothing-runs": {on: []string{"app", "pg3", "pg2", "pg1"}, text: "pgrep -a 'regent|postgres' || echo 'nothing runs'",
		says: "nothing runs"},
	"slot-copied": {on: onPg1, till: true, says: "slot_name|plugin\norders|pgoutput",
		text: "regent query --role replica --delimiter '|' -c 'SELECT slot_name, plugin FROM pg_replication_slots WHERE plugin IS NOT NULL'"},

	"adopted-slot-copied": {on: []string{"pg2"}, till: true, says: "orders",
		text: "cd / && runuser -u postgres -- psql -qAt -c 'SET search_path = pg_catalog' " +
			`-c "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'"`},
	"adopted-switched": {on: onPg1, till: true, text: "regent list", says: "…\n| pg1 … | streaming …\n| pg2 … | Leader | running …"},
	"adopted-back":     {on: onPg1, till: true, text: "regent switchover --candidate pg1 --force"},
	"adopted":          {on: onPg1, till: true, text: "regent list", says: "…\n| pg1 … | Leader | running …\n| pg2 … | streaming …"},

	"pooled-user": {on: onApp, says: "app",
		text: "PGSERVICEFILE=/etc/regent-clients/shop/databases/app/app/pg_service psql service=shop -At -c 'SELECT current_user'"},
	"quorum": {on: onAdmin, till: true, text: "regent list", says: "…| Quorum Standby | streaming |…\n…| Quorum Standby | streaming |…"},
	"sites-listed": {on: onPg1, till: true, text: "regent list",
		says: "…\n| Site  | Member |…\n| east  | pg1    |…\n| north | pg3    |…\n| west  | pg2    |…"},
	"sites-survive": {on: onPg1, till: true, text: "regent why", says: "…\nIf the site east were lost (survives): …\n" +
		"If the site north were lost (survives): …\nIf the site west were lost (survives): …"},
	"upgraded-backup": {on: onPg1, till: true, text: "runuser -u postgres -- pgbackrest --stanza=shop info",
		says: "stanza: shop\n    status: ok\n…db (prior)\n…full backup: …\n…db (current)\n…full backup: …"},
	"all-vote": {on: onPg1, till: true, text: votersAndMembers,
		says: "…" + threeVote + "…\n| pg1 … | Leader | running …\n| pg2 … | streaming …\n| pg3 … | streaming …"},
	"pg3-is-back":   {on: onPg1, till: true, text: votersAndMembers, says: "…" + threeVote + "…\n| pg1 …\n| pg2 …\n| pg3 … | streaming |…"},
	"witness-votes": {on: onPg1, till: true, text: votersAndMembers, says: "…| witness |…" + threeVote + "…| streaming |…"},
}

const (
	countDeletes = `grep 'desc: DELETE' /var/tmp/wal/records | grep -oP 'tx: +\K\d+' | sort | uniq -c | sort -rn`
	barmanCheck  = "runuser -u postgres -- barman check shop"
)

// standIns replace a page's text where its reader would answer, wait, or use the output of an earlier command.
var standIns = []struct{ page, written, run string }{
	{"disaster", "raft recover\n", "raft recover <<< shop\n"},
	{"upgrade", "apt-get install -y ./regent_*.deb\n", "apt-get install -y --reinstall ./regent_*.deb\nsystemctl is-active regent\n"},
	{"restore", "pg_waldump $f;", "pg_waldump $f || true;"},
	{"restore", `grep -E "tx: +745,`, "xid=$(" + countDeletes + ` | awk 'NR == 1 {print $2}')` + "\n" + `grep -E "tx: +$xid,`},
	{"restore", "--before-xid 745", "--before-xid $xid"},
	{"by-hand", "*.conf\nsystemctl start regent\n", "*.conf\nsystemctl start regent\n" +
		"until curl -sf -o /dev/null http://$(hostname -I | cut -d ' ' -f 1):8008/readiness; do sleep 1; done\n"},
	{"by-hand-operate", "regent reinit shop pg2 --wait", "regent reinit shop pg2 --force --wait || regent reinit shop pg1 --force --wait"},
	{"by-hand-operate", "systemctl start barman\n", "systemctl start barman\nuntil " + barmanCheck + "; do sleep 2; done\n"},
}

// confirming matches the commands of the pages that ask before they act.
var confirming = regexp.MustCompile(`(?m)^regent ((restore|pg-upgrade) .*--(hold|finish)|` +
	`(switchover|failover|restart|reinit|reload|remove|import|demote-cluster|promote-cluster|dcs move)\b.*)$`)

// asRun returns a page's script as the tests run it.
func (b block) asRun() string {
	text := b.text
	for _, s := range standIns {
		if s.page == b.page {
			text = strings.ReplaceAll(text, s.written, s.run)
		}
	}
	return confirming.ReplaceAllStringFunc(text, func(command string) string {
		if strings.Contains(command, " --force") || strings.Contains(command, " --check") {
			return command
		}
		return command + " --force"
	})
}

// After an edit of a page, no step is missing, and none is skipped without a word.
func TestEachUnwrittenStepHasItsPlace(t *testing.T) {
	marked, scripts := map[string]bool{}, map[string]string{}
	for name, page := range manualPages(t) {
		for _, b := range page {
			scripts[name] += b.text
			if b.do != "test" {
				continue
			}
			step := strings.Join(b.args, " ")
			marked[step] = true
			if unwritten[step].text == "" {
				t.Errorf("%s: no step is named %q", b, step)
			}
		}
	}
	for step := range unwritten {
		if !marked[step] {
			t.Errorf("no page has <!-- test %s -->", step)
		}
	}
	for _, s := range standIns {
		if found := strings.Count(scripts[s.page], s.written); found != 1 {
			t.Errorf("%s has %q %d times, want once", s.page, s.written, found)
		}
	}
}
