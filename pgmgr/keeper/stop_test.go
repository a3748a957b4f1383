package keeper_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// busySQL keeps a backend busy for 30 s, on a host of any speed, without checking its postmaster. Unless it is killed, it ends
// in an acknowledged commit.
const busySQL = `insert into busy select 1 from (select generate_series(1, 1e15::bigint)) s
	where clock_timestamp() > statement_timestamp() + interval '30 s' limit 1`

// After SIGKILL of the postmaster, a busy backend would go on to commit. The keeper kills it at once, and only then
// reports "down" (S1).
func TestServerIsDownOnlyWhenItsLastBackendIsGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	s := w.session()
	s.must(`create unlogged table busy (i int)`)
	work := s.background(busySQL)
	w.active(s.pid, "insert into busy")

	signalPID(t, st.PID, syscall.SIGKILL)
	down, before := w.next(keeper.ServerDown)
	if !gone(s.pid) {
		t.Error("the server was reported down while a busy backend was alive")
	}
	if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
		t.Errorf("the server was reported down with processes %v left", left)
	}
	if kinds(before) != "postmaster_exited" {
		t.Errorf("before the server's end came %q, want the postmaster's exit", kinds(before))
	}
	switch o := <-work; {
	case o.err == nil:
		t.Error("a commit was acknowledged after the postmaster's death")
	case down.At < before[0].At:
		t.Error("the server was down before its postmaster")
	}
	if e := down.Exit; e.PID != st.PID || e.Signal != int(syscall.SIGKILL) || e.Code != -1 || e.Ours || e.Fenced {
		t.Errorf("exit %+v, want the postmaster's SIGKILL, not ours", *e)
	}
	now, err := w.k.Status(w.ctx())
	if err != nil || now.Alive || now.PID != 0 || now.Armed != nil || now.LastExit == nil {
		t.Errorf("status %+v (%v), want a server that is down and disarmed", now, err)
	}
	// Nothing is in the way of the next start.
	next := longGrant()
	w.start(&next)
}

// Each mode ends the whole server, and the exit is reported as requested (Ours).
func TestStopModes(t *testing.T) {
	t.Parallel()
	for _, mode := range []keeper.StopMode{keeper.StopFast, keeper.StopImmediate, keeper.StopKill} {
		t.Run(string(mode), func(t *testing.T) {
			w := newWorld(t)
			g := longGrant()
			w.start(&g)
			busy := w.session()
			busy.must(`create unlogged table busy (i int)`)
			work := busy.background(busySQL)
			w.active(busy.pid, "insert into busy")
			if err := w.k.Stop(w.ctx(), mode); err != nil {
				t.Fatal(err)
			}
			if err := w.k.WaitDown(w.ctx()); err != nil {
				t.Fatal(err)
			}
			if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
				t.Errorf("processes %v are left", left)
			}
			if o := <-work; o.err == nil {
				t.Error("the busy backend's commit was acknowledged")
			}
			down, _ := w.next(keeper.ServerDown)
			if !down.Exit.Ours || down.Exit.Fenced {
				t.Errorf("exit %+v, want ours and not fenced", *down.Exit)
			}
			if mode == keeper.StopFast && down.Exit.Code != 0 {
				t.Errorf("exit code %d of a fast stop", down.Exit.Code)
			}
			if err := w.k.Stop(w.ctx(), mode); err != nil {
				t.Errorf("stopping a stopped server: %v", err)
			}
		})
	}
}

// Neither a frozen backend nor a frozen postmaster can hold up the kill-tree.
func TestKillTreeEndsStoppedProcesses(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	s := w.session()
	signalPID(t, s.pid, syscall.SIGSTOP)
	signalPID(t, st.PID, syscall.SIGSTOP)
	if err := w.k.Stop(w.ctx(), keeper.StopKill); err != nil {
		t.Fatal(err)
	}
	if err := w.k.WaitDown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	if !gone(s.pid) || !gone(st.PID) {
		t.Error("a stopped process is left")
	}
}

// The stopped postmaster does not notice that its children die, so it starts no replacements.
func TestKillTreeStopsThePostmasterFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	w.start(&g)
	for range 12 {
		w.session()
	}
	if err := w.k.Stop(w.ctx(), keeper.StopKill); err != nil {
		t.Fatal(err)
	}
	if err := w.k.WaitDown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(w.run, "postgres.log"))
	if err != nil || !strings.Contains(string(b), "ready to accept connections") {
		t.Fatalf("the log says %q (%v)", b, err)
	}
	if strings.Contains(string(b), "terminated by signal 9") {
		t.Error("the postmaster saw its children die")
	}
}

// COPY FROM PROGRAM starts a process that is not a PostgreSQL process, and that survives when its backend is killed.
func TestProgramsOfBackendsEndWithTheServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	s := w.session()
	s.must(`create table t (l text)`)
	const sql = `copy t from program 'cd / && exec setsid sleep 1000'`
	work := s.background(sql)
	w.active(s.pid, "copy t from")
	signalPID(t, st.PID, syscall.SIGKILL)
	if err := w.k.WaitDown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	if o := <-work; o.err == nil {
		t.Error("the copy was acknowledged")
	}
	// If the sleep survived, the tests' supervisor would find it and fail the run.
}
