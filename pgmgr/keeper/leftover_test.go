package keeper_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// busyForever commits in a loop, and never checks whether its postmaster is alive.
const busyForever = `do $$ begin loop insert into busy values (1); commit; end loop; end $$`

// committing starts a backend that goes on committing whatever happens to its
// postmaster, and returns its session.
func (w *world) committing() *session {
	w.t.Helper()
	s := w.session()
	s.must(`create unlogged table busy (i int)`)
	work := s.background(busyForever)
	w.t.Cleanup(func() { <-work })
	w.active(s.pid, "do ")
	return s
}

// ended reports whether an orphan is gone, or is exiting and has lost its working directory, after its memory and its files. The
// keeper can't reap an orphan of another keeper, so the pid may last a little longer.
func ended(pid int) bool {
	const exiting = 0x4 // PF_EXITING, in field 9
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return gone(pid)
	}
	_, fields, _ := strings.Cut(string(stat), ") ")
	flags, _ := strconv.ParseUint(strings.Fields(fields)[6], 10, 64)
	_, err = os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
	return flags&exiting != 0 && err != nil
}

// killTogether kills the keeper and its postmaster so that neither lives to do
// anything about the other's death.
func (w *world) killTogether(st keeper.Status) {
	w.t.Helper()
	signalPID(w.t, st.KeeperPID, syscall.SIGSTOP)
	w.frozen(st.KeeperPID)
	signalPID(w.t, st.PID, syscall.SIGKILL)
	signalPID(w.t, st.KeeperPID, syscall.SIGKILL)
	<-w.k.Done()
	w.eventually("keeper and postmaster are gone", func() error {
		if !gone(st.KeeperPID) || !gone(st.PID) {
			return fmt.Errorf("not yet")
		}
		return nil
	})
}

// A busy backend that outlived both keeper and postmaster is unguarded. The next keeper reports the server as alive
// until it has killed the last such backend, and starts nothing before (S1).
func TestBackendsThatOutliveTheirKeeperAreNotCalledDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	busy, stopped := w.committing(), w.session()
	stopped.must(`begin; insert into busy values (2)`)
	signalPID(t, stopped.pid, syscall.SIGSTOP)
	w.killTogether(st)
	if ended(busy.pid) || ended(stopped.pid) {
		t.Fatal("the backends ended with their postmaster, so nothing is proven")
	}
	w.k = w.launch()
	down, _ := w.next(keeper.ServerDown)
	if !ended(busy.pid) || !ended(stopped.pid) {
		t.Error("the server was reported down while its backends were alive")
	}
	if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
		t.Errorf("the server was reported down with processes %v left", left)
	}
	if e := down.Exit; e.PID != st.PID || e.Code != -1 || e.Ours || e.Fenced {
		t.Errorf("exit %+v, want the end of %d, not ours", *e, st.PID)
	}
	if now := w.status(); now.Alive || now.Foreign != 0 {
		t.Errorf("status %+v, want a server that is down", now)
	}
	next := longGrant()
	w.start(&next)
	if n := w.session().must(`select count(*) from busy where i = 2`); n != "0" {
		t.Errorf("%s rows of the open transaction are there", n)
	}
}

// The data directory's disk hangs, while commits go to another disk. Killing must not wait for it.
func TestOrphansAreKilledBesideADiskThatHangs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	busy := w.committing()
	file := filepath.Join(w.data, "postmaster.pid") // reading a pipe without a writer blocks, like a file on a hung disk
	if err := errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // the disk answers again
		pipe, err := os.OpenFile(file, os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(pipe.Close(), os.Remove(file))
		}
		if err != nil {
			t.Error(err)
		}
	})
	w.killTogether(st)
	w.k = w.launch()
	w.next(keeper.ServerDown)
	if !ended(busy.pid) {
		t.Error("the backend goes on committing")
	}
}

// TestStatusNeverDeniesALivingBackend asks again and again, from the first moment of a
// keeper's life on.
func TestStatusNeverDeniesALivingBackend(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	busy := w.committing()
	w.killTogether(st)
	if ended(busy.pid) {
		t.Fatal("the backend ended with its postmaster, so nothing is proven")
	}
	w.k = w.launch()
	denied := 0
	w.eventually("the server is down", func() error {
		seen, err := keeper.Peek(w.ctx(), w.run)
		if err != nil {
			return err
		}
		if seen.Alive {
			return fmt.Errorf("alive")
		}
		if !ended(busy.pid) {
			denied++
		}
		return nil
	})
	if denied > 0 {
		t.Error("the keeper called the server down while a backend was alive")
	}
}

// A keeper that guards nothing leaves alone a server that was started without it, but kills the processes that outlive
// that server's postmaster.
func TestOrphansOfAForeignServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pid, _ := w.foreign()
	busy := w.committing()
	if st := w.status(); !st.Alive || st.Foreign != pid || st.PID != 0 {
		t.Errorf("status %+v, want foreign server %d", st, pid)
	}
	_, err := w.k.Start(w.ctx(), w.startRequest(&keeper.Grant{}))
	refused(t, err, "adopt or stop it")
	if gone(pid) || ended(busy.pid) {
		t.Fatal("a foreign server's processes were killed")
	}
	signalPID(t, pid, syscall.SIGKILL)
	w.eventually("the server is down", func() error {
		if st := w.status(); st.Alive {
			return fmt.Errorf("status %+v", st)
		}
		return nil
	})
	if !ended(busy.pid) {
		t.Error("the server was called down while a busy backend was alive")
	}
}

// For S4, orphans count as the keeper's PostgreSQL.
func TestKeeperDoesNotEndBesideOrphans(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	busy := w.committing()
	w.killTogether(st)
	if ended(busy.pid) {
		t.Fatal("the backend ended with its postmaster, so nothing is proven")
	}
	w.k = w.launch()
	for {
		err := w.k.Shutdown(w.ctx())
		if err == nil {
			break
		}
		refused(t, err, "running")
	}
	if !ended(busy.pid) {
		t.Error("the keeper ended while a backend was alive")
	}
}

// The agent runs single-user mode while the server is down, for crash recovery before a rewind. That is not a server.
func TestSingleUserModeIsLeftAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	cmd := exec.Command(filepath.Join(pgtest.BinDir(t), "postgres"), "--single", "-D", w.data, "postgres")
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	w.eventually("it works in the data directory", func() error {
		if left := pgtest.ProcessesIn(w.data); len(left) == 0 {
			return fmt.Errorf("not yet")
		}
		return nil
	})
	for range 50 { // each scan would wake the killer
		if st := w.status(); st.Alive {
			t.Fatalf("status %+v counts a tool", st)
		}
	}
	_, err = w.k.Start(w.ctx(), w.startRequest(&keeper.Grant{Revision: 1, Budget: 1}))
	refused(t, err, "is already running")
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil || strings.Contains(out.String(), "FATAL") {
		t.Errorf("it ended with %v: %s", err, out.String())
	}
}
