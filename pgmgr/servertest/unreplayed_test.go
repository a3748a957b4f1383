package servertest

import (
	"errors"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestADelayedReplicaThatReceivedMoreThanTheNewPrimaryKeepsItsDelay(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, late := replicaOf(t, "b", a), replicaOf(t, "late", a)
	a.sql("CREATE TABLE precious AS SELECT 1 AS id")
	late.awaitReplayed(a)
	delay := func(by string) {
		late.stop()
		cfg := late.Config()
		cfg.RecoveryConf, cfg.UsePgRewind = map[string]string{"recovery_min_apply_delay": by}, false
		late.must("configure", late.Reconfigure(cfg))
	}
	delay("1h")
	late.startReplica(a).awaitStreaming(a)
	a.sql("DELETE FROM precious")
	diverge(t, a, b)
	a.sql("SELECT pg_switch_wal()")
	a.insert(1)
	end := a.observe().Position
	late.eventually("receives everything", func() error {
		if late.observe().Received < end {
			return errors.New("not yet")
		}
		return nil
	})
	a.kill()
	b.promote()
	b.sql("INSERT INTO precious VALUES (2)")

	late.wantVerdict(b, events.VerdictRewind)
	late.stop()
	for range 2 {
		late.must("rewind", late.Rewind(late.ctx(), b.upstream()))
	}
	late.startReplica(b).wantVerdict(b, events.VerdictFollow)
	if got, lost := late.sql("SELECT sum(id) FROM precious"), late.observe().Data.GivenUp; got != "1" || lost == nil || lost.Folder == "" {
		t.Fatalf("it has the rows %s, and has given up %+v", got, lost)
	}
	delay("0")
	late.startReplica(b).awaitReplayed(b)
	if got := late.sql("SELECT sum(id) FROM precious"); got != "2" {
		t.Errorf("without the delay it has the rows %s", got)
	}
}
