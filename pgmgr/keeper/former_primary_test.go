package keeper_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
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
		w.next(keeper.ServerDown)
		if formerprimary.Marked(w.data) != marked {
			t.Fatalf("after %s: standby.signal is there: %t", how, !marked)
		}
	}
	ends("a crash", true, func(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) })
	ends("a stop from outside", true, func(pid int) error { return syscall.Kill(pid, syscall.SIGINT) })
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

// pgCtl returns pg_ctl for the world's server.
func (w *world) pgCtl(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(w.ctx(), filepath.Join(pgtest.BinDir(w.t), "pg_ctl"), append(args, "-D", w.data, "-l", w.run+"/by-hand.log")...)
	cmd.Dir = w.data
	return cmd
}

func TestAPrimaryThatIsRestartedByHandKeepsItsRowsAndItsDeadline(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	w := newWorld(t)
	first := w.start(new(longGrant()))
	w.session().must("create unlogged table u as select 1")
	for range 2 { // the second restart is that of an adopted server
		if said, err := w.pgCtl("restart").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		if got := w.session().must("select pg_is_in_recovery() || ' ' || count(*) from u"); got != "false 1" {
			t.Fatalf("in recovery, and unlogged rows: %s", got)
		}
		if _, before := w.next(keeper.PostmasterReplaced); kinds(before) != string(keeper.PostmasterExited) {
			t.Fatalf("events before the adoption: %s", kinds(before))
		}
	}
	st, err := w.k.Status(w.ctx())
	if err != nil || !st.Adopted || st.PID == first.PID || st.Armed == nil || st.Armed.Deadline != first.Armed.Deadline {
		t.Fatalf("status %+v, %v", st, err)
	}
	if err := w.k.Extend(w.ctx(), grant(2, 2*time.Second, 1500*time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if down, _ := w.next(keeper.ServerDown); !down.Exit.Fenced || !formerprimary.Marked(w.data) {
		t.Errorf("exit %+v, standby.signal: %t", down.Exit, formerprimary.Marked(w.data))
	}
}

func TestAKeeperThatNoticesARestartLateKillsNothing(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	w := newWorld(t)
	st := w.start(new(longGrant()))
	w.session().must("create unlogged table u as select 1")
	restart := func(then keeper.EventKind) {
		t.Helper()
		signalPID(t, st.KeeperPID, syscall.SIGSTOP)
		said, err := w.pgCtl("restart").CombinedOutput()
		signalPID(t, st.KeeperPID, syscall.SIGCONT)
		if err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		w.next(keeper.PostmasterExited)
		if ev := <-w.k.Events(); ev.Kind != then {
			t.Fatalf("the exit is followed by %s, want %s", ev.Kind, then)
		}
		if rows := w.session().must("select count(*) from u"); rows != "1" {
			t.Fatalf("the unlogged table has %s rows", rows)
		}
	}
	defer pgtest.KillIn(t, w.data)
	restart(keeper.PostmasterReplaced)
	if err := w.k.Disarm(w.ctx(), keeper.Waiver{Reason: keeper.WaivedPause, Config: 1}); err != nil {
		t.Fatal(err)
	}
	restart(keeper.ServerDown) // without a deadline, the agent has the next server adopted
}

func TestTheCrashOfAnAdoptedPrimaryIsReportedAtOnce(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	w := newWorld(t)
	w.start(new(longGrant()))
	w.session().close()
	if said, err := w.pgCtl("restart").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	w.next(keeper.PostmasterReplaced)
	st, err := w.k.Status(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	// A pg_ctl that runs would stretch a wait to 5 s. This one blocks while it opens its pid file.
	other := t.TempDir()
	if err := errors.Join(os.WriteFile(other+"/PG_VERSION", nil, 0o600), syscall.Mkfifo(other+"/postmaster.pid", 0o600)); err != nil {
		t.Fatal(err)
	}
	bystander := exec.Command(filepath.Join(pgtest.BinDir(t), "pg_ctl"), "status", "-D", other)
	if err := bystander.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = bystander.Process.Kill(), bystander.Wait() }()
	signalPID(t, st.PID, syscall.SIGKILL)
	exited, _ := w.next(keeper.PostmasterExited)
	if down, _ := w.next(keeper.ServerDown); down.At.Sub(exited.At) >= 5*time.Second {
		t.Errorf("it was down only %s after its crash", down.At.Sub(exited.At))
	}
}

func TestAStopOrAFenceEndsTheWaitForARestart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for name, end := range map[string]func(*world) error{
		"stop":  func(w *world) error { return w.k.Stop(w.ctx(), keeper.StopFast) },
		"fence": func(w *world) error { return w.k.Extend(w.ctx(), grant(2, 1100*time.Millisecond, time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.start(new(longGrant()))
			w.session().close()
			// This "postgres" is pg_ctl's child, and becomes the server only when the file is there.
			gate := w.run + "/go"
			script := "#!/bin/sh\nuntil test -e " + gate + "; do sleep 0.01; done\nexec " + pgtest.BinDir(t) + "/postgres \"$@\"\n"
			if err := os.WriteFile(w.run+"/slow", []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			restart := w.pgCtl("restart", "-p", w.run+"/slow")
			if err := restart.Start(); err != nil {
				t.Fatal(err)
			}
			defer pgtest.KillIn(t, w.data)
			w.next(keeper.PostmasterExited)
			if err := end(w); err != nil {
				t.Fatal(err)
			}
			w.next(keeper.ServerDown)
			if err := errors.Join(os.WriteFile(gate, nil, 0o600), restart.Wait()); err != nil {
				t.Fatal(err)
			}
			if w.session().must("select pg_is_in_recovery()") != "t" {
				t.Error("it is a primary without a deadline")
			}
		})
	}
}
