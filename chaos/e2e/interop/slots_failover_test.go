package interop

import (
	"slices"
	"syscall"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Each primary dies while its standbys receive no WAL. The slot existed before the setting was turned on, and was in
// use at that time.
func TestAHeldConsumerIsNeverAheadOfTheSuccessor(t *testing.T) {
	testcluster.Parallel(t)
	for _, mode := range []string{"on", "quorum"} {
		t.Run(mode, func(t *testing.T) {
			failovers := 1
			if testset.Extra(t, "twenty failovers") {
				failovers = 20
			}
			w := newSlotStory(t, threeRegents(17), copiedByRegent)
			w.safe(w.copied(), "cdc")
			w.must(w.ready().
				PatchConfig(w.ctx, `{"synchronous_mode":"`+mode+`","synchronous_mode_strict":true,"manage_synchronized_standby_slots":true}`))
			for _, n := range w.Nodes() {
				w.holds(n, "SELECT failover FROM pg_replication_slots WHERE slot_name = 'cdc'")
			}
			for range failovers {
				w.holds(w.ready(), `SELECT current_setting('synchronized_standby_slots') = string_agg(application_name, ',' ORDER BY application_name)
					FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')`)
				w.failover()
			}
			// Decoding goes on without a standby that it waited for.
			leader := w.copied()
			waitedFor, err := w.ask(leader.DSN(), "SELECT split_part(current_setting('synchronized_standby_slots'), ',', 1)")
			w.must(err)
			gone := w.Nodes()[slices.IndexFunc(w.Nodes(), func(n *sandbox.Node) bool { return n.Name() == waitedFor[0] })]
			w.must(gone.KillNode())
			end, err := w.ask(leader.DSN(), "SELECT pg_current_wal_lsn() + 20000")
			w.must(err)
			w.holds(leader, "SELECT confirmed_flush_lsn > '"+end[0]+"' FROM pg_replication_slots WHERE slot_name = 'cdc'")
			w.must(gone.PowerOn())
			w.judge()
			rows, err := w.ask(w.DSN(), "SELECT id FROM changes")
			w.must(err)
			if extra := len(w.seen) - len(slices.DeleteFunc(rows, func(id string) bool { return w.seen[id] == 0 })); extra > 0 {
				t.Errorf("the consumer has %d rows that the cluster lacks", extra)
			}
			w.losses(w.ready(), 0)
		})
	}
}

func TestADelayedReplicaKeepsDeletedRowsThroughChangesOfThePrimary(t *testing.T) {
	testcluster.Parallel(t)
	w := newSlotStory(t, threeRegents(0), "", "", "nofailover: true")
	leader, late := w.ready(), w.Nodes()[2]
	w.run(w.DSN(), "CREATE TABLE precious AS SELECT 1 AS id")
	w.holds(late, "SELECT count(*) = 1 FROM precious")
	w.must(late.AmendConfig("\npostgresql:\n", "\npostgresql:\n  recovery_conf: {recovery_min_apply_delay: 1h}\n"))
	_, err := w.Regent(w.ctx, leader, "reload", "demo", late.Name(), "--force")
	w.must(err)
	w.prints(leader, "Delayed replica: n3 replays 1h0m0s late\n", true, "list")
	w.run(w.DSN(), "DELETE FROM precious")

	next := w.others(leader)[0]
	w.moveLead(leader, next)
	w.prints(next, "late, and streams again when", true, "list")
	w.prints(next, "n3 doesn't stream", false, "doctor")
	w.holds(next, "SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming'")
	w.must(next.KillNode())
	w.holds(leader, "SELECT NOT pg_is_in_recovery()")
	w.holds(late, "SELECT pg_wal_replay_pause(); SELECT count(*) = 1 FROM precious")

	w.must(late.AmendConfig("recovery_min_apply_delay: 1h", "recovery_min_apply_delay: 0"))
	_, err = w.Regent(w.ctx, leader, "reload", "demo", late.Name(), "--force")
	w.must(err)
	w.holds(late, "SELECT pg_wal_replay_resume(); SELECT count(*) = 0 FROM precious")
	w.holds(late, "SELECT status = 'streaming' FROM pg_stat_wal_receiver")
}

// Without the store nothing would tell the standbys where the consumer is, nor the primary where a cascading standby is.
func TestSlotsFollowInFailsafeMode(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	o := threeRegents(0)
	o.Store = "etcd3"
	w := newSlotStory(t, o, "", "", "replicatefrom: n2")
	leader := w.ready()
	w.must(leader.PatchConfig(w.ctx, `{"failsafe_mode":true}`))
	_, err := w.AwaitKeys(w.ctx, has("failsafe", `"n1"`, `"n2"`, `"n3"`))
	w.must(err)
	w.safe(leader, "cdc")
	w.must(w.Store.(etcdStore).server.Signal(0, syscall.SIGSTOP))
	defer func() { w.must(w.Store.(etcdStore).server.Signal(0, syscall.SIGCONT)) }()
	w.says(leader, "failsafe mode is enabled")
	end, err := w.ask(leader.DSN(), "SELECT pg_switch_wal()")
	w.must(err)
	for _, n := range w.Nodes() {
		w.holds(n, "SELECT confirmed_flush_lsn > '"+end[0]+"' FROM pg_replication_slots WHERE slot_name = 'cdc'")
		w.holds(n, "SELECT count(*) = 2 FROM pg_replication_slots WHERE slot_name LIKE 'n_' AND restart_lsn > '"+end[0]+"'")
	}
}
