package keeper_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The kernel sends the postmaster SIGQUIT when the keeper dies, so no writable server stays unguarded (S4).
func TestKilledKeepersPostgresGoesDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	writes := w.writer()
	w.eventually("the writer writes", func() error {
		if _, n := writes.state(); n < 10 {
			return fmt.Errorf("%d rows", n)
		}
		return nil
	})
	killed := mono.Now()
	signalPID(t, st.KeeperPID, syscall.SIGKILL)
	<-w.k.Done()
	w.eventually("PostgreSQL is gone", func() error {
		if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	took := mono.Now().Sub(killed)
	<-writes.ended
	last, _ := writes.state()
	t.Logf("last commit %s, all gone %s after the keeper's death", last.Sub(killed), took)
	if took > 3*time.Second {
		t.Errorf("PostgreSQL was gone %s after its keeper, want about a second at most", took)
	}
	if _, err := w.k.Status(w.ctx()); !errors.Is(err, keeper.ErrUnavailable) {
		t.Errorf("status of a dead keeper: %v, want unavailable", err)
	}
	// Another keeper takes over the directory, and PostgreSQL recovers.
	w.k = w.launch()
	w.start(&g)
}

// This checks S4.
func TestKeeperDoesNotEndWhileItsPostgresLives(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	st := w.start(&g)
	refused(t, w.k.Shutdown(w.ctx()), "is running: stop it first")
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE} {
		signalPID(t, st.KeeperPID, sig)
	}
	for range 3 { // each signal is handled by the time the last answer comes
		if now, err := w.k.Status(w.ctx()); err != nil || !now.Alive {
			t.Fatalf("status %+v (%v), want the server alive", now, err)
		}
	}
	w.session().must(`select 1`)
	if err := w.k.Stop(w.ctx(), keeper.StopFast); err != nil {
		t.Fatal(err)
	}
	if err := w.k.WaitDown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	if err := w.k.Shutdown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	<-w.k.Done()
	w.eventually("the keeper is gone", func() error {
		if !gone(st.KeeperPID) {
			return fmt.Errorf("pid %d lives", st.KeeperPID)
		}
		return nil
	})
	if _, err := keeper.Connect(w.ctx(), w.run); !errors.Is(err, keeper.ErrUnavailable) {
		t.Errorf("connect to an ended keeper: %v, want unavailable", err)
	}
}

func TestIdleKeeperEndsOnASignal(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	st, err := w.k.Status(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	signalPID(t, st.KeeperPID, syscall.SIGTERM)
	<-w.k.Done()
	w.eventually("the keeper is gone", func() error {
		if !gone(st.KeeperPID) {
			return fmt.Errorf("pid %d lives", st.KeeperPID)
		}
		return nil
	})
}

// foreign starts a postmaster that isn't the keeper's child, as by hand.
func (w *world) foreign() (pid int, wait func() error) {
	w.t.Helper()
	cmd := exec.Command(filepath.Join(pgtest.BinDir(w.t), "postgres"), "-D", w.data, "-k", w.run)
	cmd.Dir = w.data
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	w.t.Cleanup(func() {
		pgtest.KillIn(w.t, w.data)
		<-ended
	})
	w.session().close()
	return cmd.Process.Pid, func() error {
		err := <-ended
		ended <- err // for the clean-up
		return err
	}
}

// This checks S5 together with S2.
func TestAdoptedPostmasterIsFenced(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pid, _ := w.foreign()
	_, err := w.k.Start(w.ctx(), w.startRequest(&keeper.Grant{Revision: 1, Deadline: mono.Now().Add(time.Hour), Budget: time.Second}))
	refused(t, err, "adopt or stop it")
	refused(t, w.k.Extend(w.ctx(), longGrant()), "no server is running")
	c := w.crowd()
	signalPID(t, c.idle.pid, syscall.SIGSTOP)
	st, err := w.k.Adopt(w.ctx(), 0)
	if err != nil {
		t.Fatal(err)
	}
	if st.PID != pid || !st.Adopted || !st.Alive || st.Armed != nil {
		t.Errorf("status %+v, want pid %d adopted and not armed", st, pid)
	}
	if off := mono.Now().Sub(st.Started); off < 0 || off > time.Minute {
		t.Errorf("started %s ago", off)
	}
	if _, err := w.k.Adopt(w.ctx(), pid); err != nil {
		t.Errorf("adopting it again: %v", err)
	}
	last := grant(2, time.Second+calm, calm)
	if err := w.k.Extend(w.ctx(), last); err != nil {
		t.Fatal(err)
	}
	down, steps := w.during(last.Deadline)
	w.checkFenced(c, last.Deadline)
	if kinds(steps) != "fence_begun fence_escalated fence_escalated postmaster_exited" {
		t.Errorf("steps %q, want all stages", kinds(steps))
	}
	if !down.At.Before(last.Deadline) {
		t.Errorf("the server was down %s after the deadline", down.At.Sub(last.Deadline))
	}
	if e := down.Exit; e.PID != pid || e.Code != -1 || !e.Fenced {
		t.Errorf("exit %+v, want pid %d fenced, exit status unknown", *e, pid)
	}
}

// The orphans of an adopted postmaster are not the keeper's children, so it finds them in /proc (S5, S1).
func TestAdoptedServerIsDownOnlyWhenItsLastBackendIsGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pid, _ := w.foreign()
	if _, err := w.k.Adopt(w.ctx(), pid); err != nil {
		t.Fatal(err)
	}
	s := w.session()
	s.must(`create unlogged table busy (i int)`)
	work := s.background(busySQL)
	w.active(s.pid, "insert into busy")
	signalPID(t, pid, syscall.SIGKILL)
	w.next(keeper.ServerDown)
	if left := pgtest.ProcessesIn(w.data); len(left) > 0 {
		t.Errorf("the server was reported down with processes %v left", left)
	}
	if o := <-work; o.err == nil {
		t.Error("a commit was acknowledged after the postmaster's death")
	}
	// From the next start on it is the keeper's own.
	g := longGrant()
	if st := w.start(&g); st.Adopted {
		t.Error("a server of its own counts as adopted")
	}
}

// Signals reach an adopted server through its pidfd.
func TestStoppingAnAdoptedServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pid, wait := w.foreign()
	if _, err := w.k.Adopt(w.ctx(), pid); err != nil {
		t.Fatal(err)
	}
	if err := w.k.Stop(w.ctx(), keeper.StopFast); err != nil {
		t.Fatal(err)
	}
	if err := w.k.WaitDown(w.ctx()); err != nil {
		t.Fatal(err)
	}
	if err := wait(); err != nil {
		t.Errorf("the postmaster ended with %v, want a clean exit", err)
	}
}

// A process is adopted only if it certainly is the postmaster of this data directory.
func TestAdoptIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, err := w.k.Adopt(w.ctx(), 0)
	refused(t, err, "postmaster.pid")

	sleeper := exec.Command("sleep", "1000")
	sleeper.Dir = w.data
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := sleeper.Process.Kill(); err != nil {
			t.Error(err)
		}
		_ = sleeper.Wait() // it was killed, so an error is expected
	})
	pid := sleeper.Process.Pid
	now := time.Now().Unix()
	writePIDFile(t, w.data, pid, w.data, now)
	_, err = w.k.Adopt(w.ctx(), 0)
	refused(t, err, "not postgres")
	_, err = w.k.Adopt(w.ctx(), 1)
	refused(t, err, "names process")
	writePIDFile(t, w.data, pid, "/elsewhere", now)
	_, err = w.k.Adopt(w.ctx(), 0)
	refused(t, err, "names data directory")
}

// The keeper refuses a real postmaster of another data directory, and a process in this data directory with the wrong
// start time.
func TestAdoptJudgesThePostmaster(t *testing.T) {
	t.Parallel()
	w, other := newWorld(t), newWorld(t)
	pid, _ := other.foreign()
	writePIDFile(t, w.data, pid, w.data, time.Now().Unix())
	_, err := w.k.Adopt(w.ctx(), 0)
	refused(t, err, "working directory of process")

	single := exec.Command(filepath.Join(pgtest.BinDir(t), "postgres"), "--single", "-D", w.data, "postgres")
	input, err := single.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := single.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(w.data, "postmaster.pid")); err != nil {
		t.Fatal(err)
	}
	if err := single.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = input.Close() // which ends it
		if err := single.Wait(); err != nil {
			t.Error(err)
		}
	})
	if _, err := bufio.NewReader(output).ReadString('>'); err != nil { // at its prompt, it has finished writing the pid file
		t.Fatal(err)
	}
	writePIDFile(t, w.data, single.Process.Pid, w.data, time.Now().Unix()-60)
	_, err = w.k.Adopt(w.ctx(), 0)
	refused(t, err, "another process has reused the pid")
}

// A primary that could not be adopted would keep running after its lease ends (S5).
func TestPostmasterIsAdoptedAfterTheClockWasSet(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pid, _ := w.foreign()
	writePIDFile(t, w.data, pid, w.data, time.Now().Unix()-3600)
	if st, err := w.k.Adopt(w.ctx(), 0); err != nil || st.PID != pid {
		t.Fatalf("status %+v (%v), want pid %d adopted", st, err, pid)
	}
	if err := w.k.Extend(w.ctx(), longGrant()); err != nil {
		t.Error(err)
	}
}

// PostgreSQL's data may be on another disk. An adopted server outlives its keeper, and then needs a new one.
func TestKeeperStartsOnAFullDisk(t *testing.T) {
	run, fill := pgtest.SmallDisk(t)
	w := &world{t: t, data: pgtest.DataDir(t), run: run}
	defer fill()()
	w.k = w.launch()
	if err := w.k.Shutdown(w.ctx()); err != nil {
		t.Error(err)
	}
}
