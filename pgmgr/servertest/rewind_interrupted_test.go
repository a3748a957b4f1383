package servertest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// haltRewind runs a rewind whose real run does first, and is then cancelled with the cause. Unless that kills it, pg_rewind
// follows. It returns the marker as a killed agent would have left it.
func (n *node) haltRewind(of *node, first string, cause error) (marker []byte, err error) {
	n.t.Helper()
	halted := filepath.Join(n.Config().RunDir, "halted")
	n.wrapped("pg_rewind", `case "$*" in *--dry-run*) exec $REAL "$@";; esac
`+first+`; : >`+halted+`; while [ -e `+halted+` ]; do /bin/sleep 0.05; done; exec $REAL "$@"`)
	defer n.unwrapped()
	ctx, cancel := context.WithCancelCause(n.t.Context())
	defer cancel(nil)
	ended := make(chan error, 1)
	go func() { ended <- n.Rewind(ctx, of.upstream()) }()
	n.eventually("pg_rewind halts", func() error { _, err := os.Stat(halted); return err })
	marker, err = os.ReadFile(n.MarkerPath())
	n.must("read the marker", err)
	cancel(cause)
	if errors.Is(cause, pgmgr.ErrOrderlyStop) && !bytes.Contains(marker, []byte("reading")) {
		n.must("let it go on", os.Remove(halted))
	}
	err = <-ended
	n.must("remove the sign", disk.Remove(halted))
	return marker, err
}

// nextAgentFinds returns what a new agent makes of the data under that marker.
func (n *node) nextAgentFinds(marker []byte) string {
	n.t.Helper()
	n.must("put the marker back", os.WriteFile(n.MarkerPath(), marker, 0o600))
	n.must("review", n.ReviewInterrupted(n.ctx()))
	return n.observe().Data.Content
}

func TestARewindIsRepeatedIfItWroteNothingAndEndsIfItHasBegunTo(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	marker, err := a.haltRewind(b, "true", pgmgr.ErrOrderlyStop)
	a.wantClass("stop while it reads", err, pgmgr.ErrUnavailable)
	a.wantVerdict(b, events.VerdictRewind)
	if got := a.nextAgentFinds(marker); got != events.DataCluster {
		t.Fatalf("after a kill while it reads, the data is %s", got)
	}
	announce := "echo need to copy; while grep -q reading " + a.MarkerPath() + "; do /bin/sleep 0.05; done"
	marker, err = a.haltRewind(b, announce, pgmgr.ErrOrderlyStop)
	a.must("stop while it writes", err)
	if got := a.nextAgentFinds(bytes.Replace(marker, []byte(`"boot":"`), []byte(`"boot":"another `), 1)); got != events.DataBroken {
		t.Fatalf("after a power failure while it syncs, the data is %s", got)
	}
	if got := a.nextAgentFinds(marker); got != events.DataCluster {
		t.Fatalf("after a kill while it syncs, the data is %s", got)
	}
	a.rejoin(b)
}

func TestAWriteThatTheAgentHasNotHeardOfStillCounts(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	marker, err := a.haltRewind(b, `$REAL --dry-run "$@" >/dev/null 2>&1; : >`+a.Config().DataPath("pg_xact/0000"), nil)
	a.wantClass("kill it", err, pgmgr.ErrUnknown)
	a.nextAgentFinds(marker)
	a.wantUnusable(b)
}

func TestARewindThatTheNextAgentFinishesNeedsNoWriteOfThePrimary(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	announce := "echo need to copy; while grep -q reading " + a.MarkerPath() + "; do /bin/sleep 0.05; done"
	marker, err := a.haltRewind(b, announce, pgmgr.ErrOrderlyStop)
	a.must("stop while it writes", err)
	const nextXID = "SELECT txid_snapshot_xmax(txid_current_snapshot())"
	before := b.sql(nextXID)
	b.sql("SELECT pg_switch_wal()")
	if got := a.nextAgentFinds(marker); got != events.DataCluster || b.sql(nextXID) == before {
		t.Errorf("the data is %s, and the primary's next transaction is still %s", got, before)
	}
}
