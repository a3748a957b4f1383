package keeper_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestAFormerPrimaryStartsByHandAsAStandby(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ends := func(how string, marked bool, end func(pid int) error) {
		t.Helper()
		st := w.start(new(longGrant()))
		if w.session().must("select pg_is_in_recovery()") != "f" {
			t.Fatalf("before %s: a start with a grant gave a standby", how)
		}
		if err := end(st.PID); err != nil {
			t.Fatal(err)
		}
		if w.next(keeper.ServerDown); formerprimary.Marked(w.data) != marked {
			t.Fatalf("after %s: standby.signal is there: %t", how, !marked)
		}
	}
	ends("a crash", true, func(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) })
	ends("a stop in maintenance mode", false, func(pid int) error {
		defer signalPID(t, pid, syscall.SIGINT)
		return w.k.Disarm(w.ctx(), keeper.Waiver{Reason: keeper.WaivedPause, Config: 1})
	})
	ends("a fence", true, func(int) error { return w.k.Extend(w.ctx(), grant(2, 2*time.Second, 1500*time.Millisecond)) })
	pid, wait := w.foreign()
	if w.session().must("select pg_is_in_recovery()") != "t" {
		t.Error("it is a primary again")
	}
	signalPID(t, pid, syscall.SIGINT)
	if err := wait(); err != nil {
		t.Error(err)
	}
}
