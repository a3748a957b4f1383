package manual

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// barmanParts are the parts of the manual that these tests follow.
const barmanParts = "by-hand-operate#backups-with-barman.."

const (
	onPrimary = `psql "$(regent dsn) user=postgres password=change-me-3 dbname=postgres" -v ON_ERROR_STOP=1 -qAt`
	asBarman  = "runuser -u postgres -- barman "
)

func withBarman(t *testing.T) *network {
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(byHand)
	n.play("by-hand-operate#set-up-barman")
	return n
}

// roles returns the leader and the standbys, once both stream.
func (n *network) roles() (leader string, standbys []string) {
	n.Helper()
	n.must("pg1", "regent list -f tsv | grep -c streaming", "2")
	leader = strings.TrimSpace(n.say("pg1", `regent list -f tsv | awk '$4 == "Leader" { print $2 }'`))
	return leader, slices.DeleteFunc([]string{"pg1", "pg2", "pg3"}, func(name string) bool { return name == leader })
}

// sql runs statements on the primary, one by one.
func (n *network) sql(statements, says string) {
	n.Helper()
	n.must("pg1", onPrimary+" <<'SQL'\n"+statements+"\nSQL", says)
}

// barmanHas waits until Barman's WAL has every segment number from its first to the one that the primary is made to finish.
func (n *network) barmanHas() {
	n.Helper()
	last := strings.TrimSpace(n.say("pg1", onPrimary+` -c "SELECT pg_walfile_name(pg_create_restore_point('x'))"`))
	n.sql("SELECT pg_switch_wal()", "")
	n.must("backup", fmt.Sprintf(`have=$(ls /srv/backup/barman/shop/wals/0*/ | grep -E '^[0-9A-F]{24}$')
echo "$have"
grep -q %s <<<"$have"
numbers=$(cut -c 17- <<<"$have" | sort -u)
test $(wc -l <<<"$numbers") = $((0x$(tail -n 1 <<<"$numbers") - 0x$(head -n 1 <<<"$numbers") + 1))`, last), "")
}

// A standby that was reinitialized while Barman was down lacks the WAL that Barman needs.
func TestBarmanGetsAllWALOverASwitchover(t *testing.T) {
	n := withBarman(t)
	leader, standbys := n.roles()
	fresh, whole := standbys[0], standbys[1] // by its name, the first one would be chosen
	n.say("backup", "systemctl stop barman")
	n.sql(strings.Repeat("SELECT pg_create_restore_point('x'), pg_switch_wal();\n", 3), "")
	n.say("pg1", "regent reinit shop "+fresh+" --force --wait")
	n.must("pg1", "regent slots | grep 'A failover to "+fresh+" would lose barman: its copy begins after'", "")
	n.must("pg1", "! regent switchover --candidate "+fresh+" --force 2>&1", "…"+fresh+" lacks the slot barman…")

	n.say("pg1", "regent switchover --force")
	if now, _ := n.roles(); now != whole {
		t.Fatalf("%s has handed over to %s, but only %s has Barman's WAL", leader, now, whole)
	}
	n.say("backup", "systemctl start barman")
	n.barmanHas()
	n.must("pg1", "! regent slots | grep -E 'would lose|missed'", "")
}

func TestTheSlotThatBarmanMadeExpiresOnAFormerPrimary(t *testing.T) {
	n := withBarman(t)
	leader, standbys := n.roles()
	n.say("pg1", `regent edit-config --force --quiet -s member_slots_ttl=60 -s 'ignore_slots=[{name: ignored}]'`)
	n.say("backup", `systemctl stop barman
sed -i 's/^slot_name.*/slot_name = own\ncreate_slot = auto/' /etc/barman.conf
systemctl start barman`)
	n.sql("SELECT pg_create_physical_replication_slot('ignored', true)", "")
	n.must("pg1", "regent slots", "…| own | physical |…| active |…| (not in slots) |…")
	const local = `runuser -u postgres -- psql -Atc `
	n.must(standbys[1], local+`"SELECT pg_create_physical_replication_slot('paused', true)"`, "")

	n.say("pg1", "regent switchover --force --candidate "+standbys[0])
	n.must("pg1", "regent slots | grep 'Unused slots that retain WAL on the standby "+leader+": own;'", "")
	const others = local + `"SELECT '<' || string_agg(slot_name, ' ') || '>' FROM pg_replication_slots WHERE slot_name !~ '^pg|barman'"`
	n.must(leader, "while "+others+" | grep -q own; do sleep 1; done; "+others, "<ignored>")
	n.must(standbys[1], others, "<paused>")
}

func TestAClusterIsRestoredFromBarman(t *testing.T) {
	n := withBarman(t)
	n.play("by-hand-operate#alarms-for-barman")
	n.must("pg1", "regent doctor | grep '^ok *backups.*last good backup'", "")
	n.play("by-hand-operate#restore-from-barman")
	_, standbys := n.roles()
	n.say("pg1", "regent reinit shop "+standbys[0]+" --force --wait")
	n.must(standbys[0], "journalctl -u regent -o cat | grep 'the method has finished'", "…barman…")
	n.sql(`CREATE TABLE invoices AS SELECT generate_series(1, 1000) AS id;
SELECT pg_create_restore_point('before');
DROP TABLE invoices;`, "")

	n.say("pg1", "regent restore --to-name before --hold --force")
	n.sql("SELECT count(*) FROM invoices", "1000")
	n.must("backup", "! "+asBarman+"switch-wal shop 2>&1 && ! find /srv/backup/barman -name '00000002*' | grep .", "")
	n.say("pg1", "regent restore --open")
	n.play("by-hand-operate#barman-after-a-restore")
	n.say("pg1", "regent restore --finish --force")

	// The next restore takes the new backup, and needs the WAL of the new timeline.
	n.sql("INSERT INTO invoices VALUES (0)", "")
	n.barmanHas()
	n.must("pg1", "runuser -u postgres -- regent restore --into /var/tmp/copy", "")
	n.must("pg1", "runuser -u postgres -- psql -h /var/tmp/copy/run -p 5433 -Atc 'SELECT count(*) FROM invoices'", "1001")
}
