package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func threeRegents(postgres int) Options {
	return Options{Store: "raft", Members: []sandbox.Program{r, r, r}, Postgres: postgres, TTL: 5 * time.Second, LoopWait: time.Second / 2,
		RetryTimeout: time.Second}
}

// others are the members that don't lead.
func (w *slotStory) others(leader *sandbox.Node) []*sandbox.Node {
	return slices.DeleteFunc(slices.Clone(w.Nodes()), func(n *sandbox.Node) bool { return n == leader })
}

func (w *slotStory) run(dsn string, statements ...string) {
	w.t.Helper()
	for _, sql := range statements {
		_, err := w.ask(dsn, sql)
		w.must(err)
	}
}

// prints waits until a command's output contains the words, or no longer does if want is false.
func (w *slotStory) prints(n *sandbox.Node, words string, want bool, args ...string) {
	w.t.Helper()
	w.await(fmt.Sprintf("%v prints %q: %v", args, words, want), func() error {
		if out, err := w.Regent(w.ctx, n, args...); strings.Contains(fmt.Sprint(out, err), words) != want {
			return fmt.Errorf("%s%v", out, err)
		}
		return nil
	})
}

// safe waits until the standbys rely on their copies. Before that they are not restarted for another one within a minute.
func (w *slotStory) safe(leader *sandbox.Node, slot string) {
	w.t.Helper()
	for _, n := range w.others(leader) {
		w.says(n, "safe to be used after a failover to this member slot="+slot)
	}
}

// fallBehind stops the consumer, and lets the primary move on to later WAL files.
func (w *slotStory) fallBehind(leader *sandbox.Node) {
	w.t.Helper()
	w.stopped.Store(true)
	for range 2 {
		w.run(leader.DSN(), "INSERT INTO changes DEFAULT VALUES", "SELECT pg_switch_wal()", "CHECKPOINT")
	}
}

// PostgreSQL can't begin to synchronize a slot while its consumer is behind, so the former primary's slot has to stay.
func TestAStoppedConsumerSurvivesASwitchoverAndBack(t *testing.T) {
	testcluster.Parallel(t)
	w := newSlotStory(t, threeRegents(17))
	first := w.copied()
	second := w.others(first)[0]
	w.must(first.PatchConfig(w.ctx, `{"ignore_slots":[{"name":"own"}]}`)) // otherwise a switchover is refused
	w.run(first.DSN(), "SELECT pg_create_logical_replication_slot('own', 'test_decoding', failover => true)")
	w.await("a slot that is not in slots is synchronized", func() error {
		w.run(first.DSN(), "SELECT pg_replication_slot_advance('own', pg_current_wal_lsn())")
		return w.isTrue(second.DSN(), "SELECT NOT temporary FROM pg_replication_slots WHERE slot_name = 'own'")
	})
	w.fallBehind(first)
	w.moveLead(first, second)
	w.ready()
	w.holds(first, "SELECT count(*) = 2 FROM pg_replication_slots WHERE synced AND NOT temporary")
	at, err := w.ask(second.DSN(), "SELECT end_lsn FROM pg_replication_slot_advance('own', pg_current_wal_lsn())")
	w.must(err)
	w.moveLead(second, first)
	w.ready()
	w.moveLead(first, second)
	w.stopped.Store(false)
	w.judge()
	w.holds(first, "SELECT confirmed_flush_lsn >= '"+at[0]+"' FROM pg_replication_slots WHERE slot_name = 'own'")
}

func TestASwitchoverThatWouldLoseASlotIsRefused(t *testing.T) {
	testcluster.Parallel(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	lacking, having := w.others(leader)[0], w.others(leader)[1]
	w.fallBehind(leader)
	_, err := w.Regent(w.ctx, leader, "reinit", "demo", lacking.Name(), "--force", "--wait")
	w.must(err)
	w.ready()
	w.prints(leader, "A failover to "+lacking.Name()+" would lose cdc: it has no copy yet", true, "slots")
	out, err := w.Regent(w.ctx, leader, "switchover", "--force", "--candidate", lacking.Name())
	if text := fmt.Sprint(out, err); err == nil || !strings.Contains(text, "lacks the slot cdc") ||
		!strings.Contains(text, "--drop-slots") {
		t.Fatalf("the switchover was not refused with the reason and the flag: %s", text)
	}
	w.prints(leader, "consumer of cdc would miss changes", true, "demote-cluster", "--force", "--restore-command", "false")
	_, err = w.Regent(w.ctx, leader, "switchover", "--force")
	w.must(err)
	if now := w.ready(); now != having {
		t.Fatalf("%s leads, and %s has the slot", now.Name(), having.Name())
	}
	w.prints(having, "has missed changes", false, "list")

	_, err = w.Regent(w.ctx, leader, "switchover", "--force", "--candidate", lacking.Name(), "--drop-slots")
	w.must(err)
	w.holds(lacking, "SELECT true FROM pg_replication_slots WHERE slot_name = 'cdc'")
	w.ready()
	w.moveLead(lacking, leader)
	w.ready()
	for _, command := range []string{"list", "slots", "doctor", "why"} {
		w.prints(leader, "onsumer of the slot cdc has missed changes", true, command)
	}
	w.await("the page tells of it", func() error {
		answer, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(having.RESTURL() + "/ui")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if page, err := io.ReadAll(answer.Body); !strings.Contains(string(page), "onsumer of the slot cdc has missed changes") ||
			strings.Contains(string(page), "all is well") {
			return fmt.Errorf("it doesn't (%v)", err)
		}
		return nil
	})
	w.losses(having, 1)
	w.await("acknowledge", func() error {
		_, err := w.Regent(w.ctx, leader, "slots", "--acknowledge", "cdc")
		return err
	})
	w.losses(leader, 0)
	w.prints(leader, "has missed changes", false, "list")
}

// losses waits until the member's metric of slot losses has that value.
func (w *slotStory) losses(n *sandbox.Node, want float64) {
	w.t.Helper()
	w.await("regent_slot_losses", func() error {
		all, err := n.Metrics(w.ctx)
		if !slices.ContainsFunc(all, func(s sandbox.Sample) bool { return s.Name == "regent_slot_losses" && s.Value == want }) {
			return fmt.Errorf("it is not %v (%v)", want, err)
		}
		return nil
	})
}

// The subscription turns two_phase on after the copies were made. Later its publisher's database is renamed for a while.
func TestASubscriptionSurvivesChangesOfItsSlot(t *testing.T) {
	testcluster.Parallel(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	shop, sub := w.DSN()+"&dbname=shop", w.DSN()+"&dbname=sub"
	inSub := func(sql string) { t.Helper(); w.await(sql, func() error { return w.isTrue(sub, sql) }) }
	everywhere := func(sql string) {
		t.Helper()
		for _, n := range w.Nodes() {
			w.holds(n, "SELECT "+sql+" FROM pg_replication_slots WHERE slot_name = 'orders'")
		}
	}
	// The feedback for another slot may be ahead of a new one, whose copies are then safe only once its consumer has read.
	w.stop()
	w.must(leader.PatchConfig(w.ctx, `{"slots":{"cdc":null}}`))
	w.holds(leader, "SELECT bool_and(catalog_xmin IS NULL) FROM pg_replication_slots")
	w.run(w.DSN(), "CREATE DATABASE shop", "CREATE DATABASE sub")
	w.run(shop, "CREATE TABLE orders (id int)", "CREATE PUBLICATION orders FOR TABLE orders")
	w.must(leader.PatchConfig(w.ctx, `{"slots":{"orders":{"database":"shop","plugin":"pgoutput"}}}`))
	everywhere("confirmed_flush_lsn IS NOT NULL AND NOT two_phase")
	w.safe(leader, "orders")
	w.run(sub, "CREATE TABLE orders (id int)",
		"CREATE SUBSCRIPTION orders CONNECTION '"+shop+"' PUBLICATION orders WITH (create_slot = false, copy_data = false, two_phase = true)")
	everywhere("two_phase")
	w.run(shop, "BEGIN; INSERT INTO orders VALUES (1); PREPARE TRANSACTION 'first'")
	inSub("SELECT count(*) = 2 FROM pg_prepared_xacts")

	out, err := w.Regent(w.ctx, leader, "slots", "-f", "json")
	var shown health.SlotOverview
	w.must(err)
	w.must(json.Unmarshal([]byte(out), &shown))
	if !slices.ContainsFunc(shown.Slots, func(s health.Slot) bool {
		return s.Name == "orders" && strings.HasPrefix(s.Consumer, "orders ") && s.Retained != nil && len(s.Successors) == 2
	}) {
		t.Errorf("the subscription isn't shown: %s", out)
	}

	next := w.others(w.ready())[0]
	w.moveLead(leader, next)
	w.ready()
	w.run(shop, "COMMIT PREPARED 'first'")
	inSub("SELECT count(*) = 1 AND NOT EXISTS (SELECT FROM pg_prepared_xacts) FROM orders")

	w.run(sub, "ALTER SUBSCRIPTION orders DISABLE")
	w.holds(next, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'orders'")
	w.run(shop, "INSERT INTO orders VALUES (2)")
	w.run(w.DSN(), "ALTER DATABASE shop RENAME TO store")
	w.says(next, "is in the database store")
	everywhere("database = 'store'")
	w.run(w.DSN(), "ALTER DATABASE store RENAME TO shop")
	w.run(sub, "ALTER SUBSCRIPTION orders ENABLE")
	inSub("SELECT array_agg(id ORDER BY id) = '{1,2}' FROM orders")
	w.prints(next, "has missed changes", false, "list")
}

// pg_upgrade takes a slot along only if its consumer has read everything.
func TestAMajorUpgradeLosesNoChange(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := newSlotStory(t, threeRegents(17), copiedByRegent)
	leader := w.copied()
	upgrade := []string{"pg-upgrade", "--to-bin", pgtest.BinDirOf(t, 18), "--force"}
	w.stop()
	// PostgreSQL 17.12 gives columns an option that 18.6 doesn't know.
	w.run(leader.DSN(), "UPDATE pg_attribute SET attoptions = NULL WHERE attoptions::text ~ 'pg_attver'", "INSERT INTO changes DEFAULT VALUES")
	out, err := w.Regent(w.ctx, leader, upgrade...)
	t.Log(out)
	if err == nil || !strings.Contains(out, "WAL") {
		t.Fatal("the upgrade was not taken back for the unread WAL")
	}
	leader = w.ready()
	w.await("the consumer reads the rest", func() error {
		conn, err := pgconn.Connect(w.ctx, leader.DSN())
		if err != nil {
			return err
		}
		return errors.Join(w.consume(w.ctx, conn), conn.Close(w.ctx), w.isTrue(leader.DSN(),
			"SELECT count(*) = 0 FROM pg_logical_slot_peek_changes('cdc', NULL, NULL)"))
	})
	_, err = w.Regent(w.ctx, leader, upgrade...)
	w.must(err)
	w.holds(w.ready(), "SELECT current_setting('server_version_num')::int >= 180000")
	w.work()
	w.switchover()
	w.judge()
	w.losses(w.ready(), 0)
}

// A change may be refused, but none may cost the consumer a row, whether it runs, is slow or is stopped meanwhile.
func TestRandomPlannedChangesLoseNoChange(t *testing.T) {
	testcluster.Parallel(t)
	for name, c := range map[string]struct {
		postgres int
		tags     []string
	}{
		"15": {15, nil}, "17": {17, []string{copiedByRegent}}, "17-synchronized": {17, nil}, "18": {18, []string{copiedByRegent}},
		"18-synchronized": {18, nil},
	} {
		t.Run(name, func(t *testing.T) {
			testset.OnlyAll(t)
			w := newSlotStory(t, threeRegents(c.postgres), c.tags...)
			w.copied()
			random, refused := rand.New(rand.NewPCG(uint64(c.postgres), uint64(len(c.tags)))), 0
			for made := 0; made < 50; {
				leader := w.ready()
				standby, pace := w.others(leader)[random.IntN(2)].Name(), random.IntN(3)
				w.slow.Store(pace == 1)
				w.stopped.Store(false)
				if pace == 2 {
					w.fallBehind(leader)
				}
				command := [][]string{
					{"switchover"}, {"switchover", "--candidate", standby}, {"switchover", "--candidate", standby},
					{"restart", "demo", leader.Name()}, {"restart", "demo", standby}, {"reinit", "demo", standby, "--wait"},
					{"restart", "demo", "--rolling"},
				}[random.IntN(7)]
				// A standby may be restarting for its copy, and refuse too.
				out, err := w.Regent(w.ctx, leader, append(command, "--force")...)
				if err == nil {
					made++
					continue
				}
				t.Logf("%v: %s", command, out[strings.LastIndex(strings.TrimSpace(out), "\n")+1:])
				if refused++; refused > 50 {
					t.Fatalf("%d changes were refused, and %d made", refused, made)
				}
			}
			t.Logf("50 changes were made, and %d refused", refused)
			w.stopped.Store(false)
			w.slow.Store(false)
			w.judge()
			w.losses(w.ready(), 0)
		})
	}
}
