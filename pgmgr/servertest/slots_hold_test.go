package servertest

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

const countHolds = "SELECT count(*) FROM pg_replication_slots WHERE temporary"

func (n *node) awaitProtected(primary *node, slot string) (from events.LSN) {
	n.t.Helper()
	n.eventually(slot+" is protected", func() (err error) {
		if from, err = n.CopyProtectedFrom(n.ctx(), primary.upstream(), slot, n.name); from == 0 {
			return fmt.Errorf("it isn't: %v", err)
		}
		return nil
	})
	return from
}

// overtakeCDC gives a slot a later catalog_xmin than cdc has. A new slot begins with the oldest of all.
func (n *node) overtakeCDC(slot string) {
	n.t.Helper()
	n.eventually(slot+" overtakes cdc", func() error {
		n.sql("INSERT INTO changes VALUES (1)")
		n.sql("CHECKPOINT")
		n.sql("SELECT count(*) FROM pg_logical_slot_get_changes('" + slot + "', NULL, NULL)")
		return wants(n.sql("SELECT count(DISTINCT catalog_xmin::text) FROM pg_replication_slots WHERE slot_name IN ('cdc', '"+slot+"')"), "2")
	})
}

func TestThePrimaryProbesTheHostOfAHold(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	port := a.sql("SELECT lpad(upper(to_hex(client_port)), 4, '0') FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid " +
		"WHERE temporary")
	// The timer 02 is for keepalives, and counts hundredths of a second. By default it begins at two hours.
	timer := regexp.MustCompile(fmt.Sprintf(`:%04X \w+:%s 01 \S+ 02:00000[0-9A-F]{3} `, a.Config().Port, port))
	a.eventually("a probe is due within a minute", func() error {
		sockets, err := os.ReadFile("/proc/net/tcp")
		if err == nil && !timer.Match(sockets) {
			err = fmt.Errorf("no socket matches %s", timer)
		}
		return err
	})
}

// The first copy is never checked, as after a promotion or the removal of its slot.
func TestACopyThatHasLostItsHoldProlongsNoOther(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.sqlSlots(a) // keeps its WAL
	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	a.stop() // a hold doesn't delay that
	a.startPrimary()
	later := cdc
	later.Name = "later"
	a.must("create", a.CreateLogicalSlot(a.ctx(), later, false))
	b.eventually("fetch", func() error { return b.FetchSlot(b.ctx(), a.upstream(), later, pgmgr.CopyThem) })
	a.awaitAnswer(countHolds, "1")
	b.stop()
	b.startReplica(a)
	b.awaitProtected(a, later.Name)
	a.awaitAnswer(countHolds, "0")
}

// A standby without a logical slot removes the mappings of a rewrite at its next restartpoint.
func TestACopyDecodesPastARewriteAfterItsFetch(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.sqlSlots(a) // keeps its WAL
	a.sql("CREATE TABLE t (n int); INSERT INTO t VALUES (1); ALTER TABLE t ADD m int; INSERT INTO t VALUES (2, 2); ALTER TABLE t DROP n; " +
		"INSERT INTO t VALUES (3)")
	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	a.sql("VACUUM FULL pg_class, pg_attribute")
	a.sql("CHECKPOINT")
	b.awaitReplayed(a)
	b.stop()
	b.startReplica(a).awaitReplayed(a)
	b.awaitProtected(a, cdc.Name)
	b.promote()
	const all = "SELECT string_agg(data, ';') FROM pg_logical_slot_peek_changes('cdc', NULL, NULL) WHERE data LIKE '%INSERT%'"
	if got, want := b.sql(all), a.sql(all); got != want {
		t.Errorf("the copy decodes %q, and the original %q", got, want)
	}
}
