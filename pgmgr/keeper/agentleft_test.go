package keeper_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// left makes the agent request a shutdown in maintenance mode, and disconnect.
func (w *world) left() {
	w.t.Helper()
	refused(w.t, w.k.Shutdown(w.ctx()), "is running: stop it first")
	if err := w.k.Close(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) keeperEnds(pid int) {
	w.t.Helper()
	w.eventually("the keeper ends", func() error {
		if !gone(pid) {
			return fmt.Errorf("process %d lives", pid)
		}
		return nil
	})
}

// The keeper exits with its server, whether it started or adopted it. It does not touch a server that another tool
// starts at the same moment.
func TestKeeperThatWasLeftEndsWithItsServer(t *testing.T) {
	t.Parallel()
	for name, adopted := range map[string]bool{"own": false, "adopted": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			var st keeper.Status
			if adopted {
				pid, wait := w.foreign()
				t.Cleanup(func() { _ = wait() }) // its end is seen below
				var err error
				if st, err = w.k.Adopt(w.ctx(), pid); err != nil {
					t.Fatal(err)
				}
			} else {
				w.standby()
				st = w.start(nil)
			}
			w.left()
			signalPID(t, st.PID, syscall.SIGINT)
			w.eventually("the postmaster ends", func() error {
				if !gone(st.PID) {
					return fmt.Errorf("process %d lives", st.PID)
				}
				return nil
			})
			next, wait := w.foreign()
			w.keeperEnds(st.KeeperPID)
			w.session().must(`select 1`)
			if gone(next) {
				t.Error("the next server is gone")
			}
			signalPID(t, next, syscall.SIGINT)
			if err := wait(); err != nil {
				t.Error(err)
			}
		})
	}
}

// Processes that outlive a killed postmaster are killed before the keeper exits (S1).
func TestKeeperThatWasLeftStillClearsUpAfterACrash(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	if err := w.k.Disarm(w.ctx(), pause(7)); err != nil {
		t.Fatal(err)
	}
	w.committing()
	w.left()
	signalPID(t, st.PID, syscall.SIGKILL)
	w.keeperEnds(st.KeeperPID)
	if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
		t.Errorf("the keeper has ended, and %v are left", left)
	}
}

// An armed primary is fenced even after its agent has shut down.
func TestDeadlineOutlastsAFarewell(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	// PostgreSQL is up, so the deadline only has to outlast the shutdown request and the next agent's attach.
	if err := w.k.Extend(w.ctx(), grant(2, 4*time.Second, time.Second)); err != nil {
		t.Fatal(err)
	}
	w.left()
	w.k = w.launch()
	if now := w.status(); now.KeeperPID != st.KeeperPID {
		t.Fatalf("keeper %d was replaced by %d", st.KeeperPID, now.KeeperPID)
	}
	w.next(keeper.ServerDown)
}

// The next agent is told when the server stops, as usual.
func TestNextAgentTakesTheKeeperBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.standby()
	st := w.start(nil)
	w.left()
	w.k = w.launch()
	signalPID(t, st.PID, syscall.SIGINT)
	w.next(keeper.ServerDown)
	if now := w.status(); now.KeeperPID != st.KeeperPID {
		t.Errorf("keeper %d was replaced by %d", st.KeeperPID, now.KeeperPID)
	}
}
