package servertest

import (
	"testing"

	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/pgmgr"
)

func TestTheKeepersStandbySignalLeavesTheDataAPrimarys(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a").startPrimary()
	guarded := func(after string) {
		t.Helper()
		if d, marked := n.observe().Data, formerprimary.Marked(n.Config().DataDir); d.Standby || d.Problem != "" || !marked {
			t.Fatalf("after %s: marked: %t, %+v", after, marked, d)
		}
	}
	n.kill()
	guarded("a crash")
	n.must("recover", n.RecoverAlone(n.ctx()))
	guarded("the recovery before a rewind")
	n.must("write a standby's files", func() error { _, err := n.WriteConfig(n.ctx(), pgmgr.RoleReplica, nil); return err }())
	n.must("unmark", formerprimary.Unmark(n.Config().DataDir))
	if !n.observe().Data.Standby {
		t.Error("the standby.signal of a standby was taken for the keeper's")
	}
}

// An agent that is killed during the recovery can't put the file back afterwards.
func TestStandbySignalIsBackWhileSingleUserModeRuns(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a").startPrimary()
	n.kill()
	n.must("remove the file, as a killed agent may have", formerprimary.Unmark(n.Config().DataDir))
	n.wrapped("postgres", `case "$*" in *--single*)
(until [ -e `+n.Config().DataPath("standby.signal")+` ]; do sleep 0.01; done) | $REAL "$@"; exit;; esac; exec $REAL "$@"`)
	n.must("recover, with an input that ends only when the file is there", n.RecoverAlone(n.ctx()))
}
