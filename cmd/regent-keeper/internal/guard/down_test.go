package guard

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// clearOnce is one pass of the killer, long after it began. It fails with "no" if no other pass is needed.
func clearOnce(r *rig) error { return is(r.clearOnce(time.Time{})) }

// These are the changes when a server is down.
const (
	isDown   = "phase=down server_down "
	disarmed = "-grant -highest -config -timer -watchdog standby.signal "
)

func TestWhatTheKillerKillsAndWhenAServerIsDown(t *testing.T) {
	after := func(waited time.Duration) func(*rig) error {
		return func(r *rig) error { return is(r.clearOnce(time.Now().Add(-waited))) }
	}
	busyLogger := func(waited time.Duration) func(*rig) error {
		return func(r *rig) error {
			r.must(unix.Kill(r.pids["logger"], unix.SIGSTOP)) // any state but sleep will do
			r.await("the stop", func() bool { p, _ := proc.Read(r.pids["logger"]); return p.State == 'T' })
			return after(waited)(r)
		}
	}
	ended := func(name string) func(*rig) error { return func(r *rig) error { r.end(name); return clearOnce(r) } }
	atOnce := after(-time.Hour)
	play(t, map[string]step{
		"no server":               {"client", clearOnce, ": no"},
		"a running one":           {"family", clearOnce, ": no"},
		"an ordered kill":         {"family program checkpointer killing", clearOnce, killed("postmaster client program checkpointer")},
		"a postmaster alone":      {"running killing", clearOnce, "postmaster=KILL"},
		"an adopted one alone":    {"running adopted killing", clearOnce, "postmaster=KILL"},
		"a logger that sleeps":    {"stopped logger", after(25 * time.Millisecond), "logger=KILL"},
		"one that is busy":        {"stopped logger", busyLogger(25 * time.Millisecond), "logger=STOP"},
		"one that stays busy":     {"stopped logger", busyLogger(time.Second), "logger=KILL"},
		"a job of on_stop":        {"crashed job", clearOnce, isDown + "lastExit=(1): no"},
		"a server in its session": {"crashed single-user", clearOnce, "single-user=KILL"},
		"a killed program":        {"crashed program", ended("program"), isDown + "program=KILL lastExit=(1): no"},
		"another keeper's child": {"crashed orphaned killing client", ended("client"),
			isDown + "client=KILL lastExit=(1) -orphaned -killing: no"},
		"on_stop hangs in its fork": {"crashed client", func(r *rig) error {
			r.stopCallback.begun = time.Now().Add(-forkGrace)
			return ended("client")(r)
		}, isDown + "client=KILL lastExit=(1): no"},
		"a second scan finds a backend": {"orphan crashed", func(r *rig) error { return is(r.provenDown(false, false)) }, ": no"},
		"after a crash":                 {"crashed client program logger", atOnce, killed("client program logger")},
		"after a clean stop":            {"stopped client program logger", atOnce, "client=KILL"},
		"a logger that takes too long":  {"stopped logger", clearOnce, "logger=KILL"},
		"a clean stop during a kill":    {"stopped killing program logger", atOnce, killed("program logger")},
		"a clean stop during a fence":   {"stopped fencing program", clearOnce, "program=KILL"},
		"an immediate stop":             {"stopped immediate program", clearOnce, "program=KILL"},
		"an orphan of an adopted one":   {"orphan crashed", clearOnce, "client=KILL"},
		"nothing is left of a standby":  {"crashed", clearOnce, isDown + "lastExit=(1): no"},
		"nothing is left of a primary":  {"crashed armed", clearOnce, isDown + disarmed + "lastExit=(1): no"},
		"nor of a paused one":           {"crashed paused", clearOnce, isDown + "lastExit=(1) -waiver -config: no"},
		"its program is spared":         {"stopped program", clearOnce, isDown + "lastExit=(0): no"},
		"an unknown server's program":   {"crashed orphaned program", clearOnce, isDown + "lastExit=(1) -orphaned: no"},
		"the agent has shut down":       {"crashed agentLeft", clearOnce, isDown + "lastExit=(1) closed left: no"},
		"no agent runs on_stop":         {"crashed armed on_stop", clearOnce, isDown + disarmed + "lastExit=(1) on_stop: no"},
		"the agent runs on_stop":        {"crashed armed on_stop attended", clearOnce, isDown + disarmed + "lastExit=(1): no"},
		"a standby has no virtual IP":   {"crashed on_stop", clearOnce, isDown + "lastExit=(1): no"},
		"a restart by hand is awaited":  {"stopped armed restartable", clearOnce, ""},
		"the next server starts afresh": {"crashed fencing asked immediate killing restartable called", withPendingStop, afresh},
		"on_stop is being forked":       {"crashed program", forkingOnStop(0), ""},
		"on_stop has been forked":       {"crashed program", forkingOnStop(1 << 30), "program=KILL"},
		"a kill waits for no on_stop":   {"crashed program killing", forkingOnStop(0), "program=KILL"},
		"the directory was replaced": {"crashed armed", func(r *rig) error {
			return errors.Join(r.signalFile.beforeServer(r.bin), clearOnce(r))
		}, isDown + "-grant -highest -config -timer -watchdog lastExit=(1): no"},
		"a child is not reaped yet": {"crashed client", ended("client"), "client=KILL"},
		"an adopted server": {"running adopted killing", func(r *rig) error {
			r.end("postmaster")
			r.pidfd, _ = unix.Dup(r.pidfd) // the guard closes it
			r.set("crashed")
			return clearOnce(r)
		}, isDown + "postmaster=KILL -pid -adopted -killing -started exit=(1) lastExit=(1): no"},
	})
}

const afresh = isDown + disarmed + "lastExit=(1) -fence -asked -immediate -killing -restartable -called: no"

func withPendingStop(r *rig) error {
	r.pending = syscall.SIGINT
	return clearOnce(r)
}

func forkingOnStop(pid int) func(*rig) error {
	return func(r *rig) error {
		r.stopCallback.begun, r.stopCallback.pid = time.Now().Add(time.Hour), pid
		return clearOnce(r)
	}
}

func TestTheKillerGoesOnUntilTheServerIsDown(t *testing.T) {
	for _, given := range []string{"orphan crashed", "orphan"} {
		r := newRig(t, given)
		var killer sync.WaitGroup
		killer.Go(func() { r.runKiller(t.Context()) })
		t.Cleanup(killer.Wait)
		r.wakeKiller()
		r.await("the server to be down", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.lastExit != nil })
		if signalsOf(r.pids["client"]) != "KILL" || r.lastExit.At < r.zero || r.lastExit.At > mono.Now() {
			t.Errorf("%s: the server is down at %d, and its backend lives", given, r.lastExit.At)
		}
	}
}

func TestWhatFollowsThePostmastersExit(t *testing.T) {
	exits := func(code int) func(*rig) error { return locked(func(r *rig) { r.postmasterEnded(code, 0) }) }
	reaps := func(name string) func(*rig) error {
		return func(r *rig) error {
			r.end(name)
			r.await("the child's end", func() bool { r.reap(); return unix.Kill(r.pids[name], 0) != nil })
			return nil
		}
	}
	watches := func(name string) func(*rig) error {
		return func(r *rig) error {
			pid, fd := r.pids[name], r.pidfd
			if pid != r.pid {
				fd = handle(r.t, pid)
			}
			defer func(open chan int) { r.watch = open }(r.watch)
			r.watch = make(chan int, 1)
			r.watch <- fd
			close(r.watch)
			defer time.AfterFunc(10*time.Millisecond, func() { _ = unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0) }).Stop()
			r.runWatch()
			return is(signalsOf(pid) == "KILL")
		}
	}
	const exited, leaves = "phase=ending -pid postmaster_exited killer ", "phase=down -pid postmaster_exited closed left "
	play(t, map[string]step{
		"a crash":                       {"running armed", exits(1), exited + "exit=(1)"},
		"a standby's stop by hand":      {"running", exits(0), exited + "exit=(0)"},
		"a primary's stop by hand":      {"running armed", exits(0), exited + "exit=(0,awaited) restartable"},
		"the end of an adopted primary": {"running adopted armed", exits(-1), exited + "exit=(-1,awaited) restartable"},
		"an ordered stop":               {"running armed asked", exits(0), exited + "exit=(0,ours) restartable"},
		"a kill":                        {"running armed killing", exits(0), exited + "exit=(0) restartable"},
		"a fence":                       {"running fencing", exits(0), exited + "exit=(0,ours,fenced) restartable"},
		"a stop without an agent":       {"running agentLeft", exits(0), leaves + "exit=(0)"},
		"the same of an adopted server": {"running adopted agentLeft", exits(-1), leaves + "exit=(-1)"},
		"a crash without an agent":      {"running agentLeft", exits(1), exited + "exit=(1)"},
		"the same of a primary":         {"running agentLeft armed", exits(0), exited + "exit=(0,awaited) restartable"},
		"it is reaped":                  {"running", reaps("postmaster"), exited + "exit=(-1,SIGKILL) postmaster=KILL rescan"},
		"another child is reaped":       {"running client", reaps("client"), "client=KILL rescan"},
		"an adopted one is not reaped":  {"running adopted", reaps("postmaster"), "postmaster=KILL rescan"},
		"on_stop is reaped": {"program", func(r *rig) error {
			r.stopCallback.begun, r.stopCallback.ends = time.Now(), map[int]unix.WaitStatus{}
			return errors.Join(reaps("program")(r), is(r.stopCallback.ends[r.pids["program"]].Signaled() && taken(r.stopCallback.ended)))
		}, "program=KILL rescan"},
		"an adopted one is watched": {"running adopted", watches("postmaster"), exited + "exit=(-1) postmaster=KILL"},
		"an earlier one ends":       {"running adopted client", watches("client"), "client=KILL"},
	})
	if code, signal := exitOf(3 << 8); code != 3 || signal != 0 {
		t.Errorf("exit code 3 is read as %d and signal %d", code, signal)
	}
}

func TestEachStopModeHasItsSignal(t *testing.T) {
	stop := func(mode keeper.StopMode) func(*rig) error { return func(r *rig) error { return r.stop(mode) } }
	play(t, map[string]step{
		"fast":                 {"family armed", stop(keeper.StopFast), "asked rescan postmaster=INT"},
		"immediate":            {"family armed", stop(keeper.StopImmediate), "asked immediate rescan postmaster=QUIT"},
		"fast after immediate": {"running asked immediate", stop(keeper.StopFast), "rescan postmaster=INT"},
		"kill":                 {"family armed", stop(keeper.StopKill), "asked rescan killing killer -timer postmaster=STOP client=KILL"},
		"after its pid was reused": {"running adopted client", func(r *rig) error {
			r.pid = r.pids["client"]
			return r.stop(keeper.StopFast)
		}, "pid=client asked rescan postmaster=INT"},
		"during the fork":  {"starting", stop(keeper.StopFast), "asked rescan pending=SIGINT"},
		"without a server": {"", stop(keeper.StopKill), ""},
		"smart":            {"running", stop("smart"), ": unknown stop mode"},
	})
}

func TestBackendsWithoutAPostmasterAreKilledAndAServerIsNot(t *testing.T) {
	orphans := func(r *rig) error { return is(r.clearOrphans(r.t.Context())) }
	exit := func(r *rig) error { return r.guard.end() }
	unproven := func(r *rig) error { return is(r.formerServerMayRun()) }
	const found = "phase=ending orphaned postmaster_exited "
	play(t, map[string]step{
		"a backend": {"client", orphans, found + "exit=(-1,nopid)"},
		"one with a pid file": {"client", func(r *rig) error { r.writePIDFile(9, "", time.Now(), ""); return orphans(r) },
			found + "exit=(-1)"},
		"a server":                 {"foreign client", orphans, ": no"},
		"a postmaster that starts": {"untitled", orphans, ""},
		"an operator's shell":      {"program", orphans, ": no"},
		"the keeper's own server":  {"running client", orphans, ": no"},
		"before it has forked":     {"running untitled", orphans, ": no"},
		"a scan that fails":        {"", func(r *rig) error { return procs.Failing("readdir", func() error { return orphans(r) }) }, ""},
		"while the keeper exits":   {"client closed", orphans, ": no"},
		"a backend that runs a program": {"", func(r *rig) error {
			r.family("backend", "postgres", "program")
			return is(len(findUnmanaged(r.dataDir).alone) == 1)
		}, ""},
		"one whose title can't be read": {"untitled", func(r *rig) error {
			late, cancel := context.WithCancel(r.t.Context())
			cancel()
			r.await("a read that is too late", func() bool { return r.clearOrphans(late) && r.orphaned })
			return nil
		}, found + "exit=(-1,nopid)"},
		"single-user mode":            {"single-user", orphans, ": no"},
		"a zombie":                    {"client", func(r *rig) error { r.end("client"); return orphans(r) }, "client=KILL: no"},
		"the keeper exits":            {"", exit, "closed"},
		"not beside its server":       {"running", exit, ": is running"},
		"nor beside a backend":        {"client", exit, "killer: still running"},
		"but beside a foreign server": {"foreign", exit, "killer closed"},
		// The watchdog of a killed keeper is left running while that keeper's server may run.
		"unproven: nothing runs":     {"", unproven, ": no"},
		"unproven: a server":         {"foreign", unproven, "killer"},
		"unproven: its orphans":      {"crashed orphaned", unproven, ""},
		"unproven: an adopted one":   {"running adopted", unproven, ""},
		"unproven: with a grant":     {"running adopted armed", unproven, ": no"},
		"unproven: with a waiver":    {"running adopted paused", unproven, ": no"},
		"unproven: the keeper's own": {"running", unproven, ": no"},
	})
}

func TestOnlyAServerThatMayHaveBeenRestartedIsSpared(t *testing.T) {
	// The last postmaster has exited before the processes of the test began, or the keeper learns of that only afterwards.
	exited := func(before bool) func(*rig) error {
		return func(r *rig) error {
			if before {
				r.exit.At = 1
			}
			left, err := r.remains()
			return errors.Join(err, is(len(left) == 0))
		}
	}
	byPgCtl := func(r *rig) error { r.family("pg_ctl", "pg_ctl", "untitled"); return exited(false)(r) }
	adopted := func(do func(*rig) error) func(*rig) error {
		return func(r *rig) error {
			r.pidfd = handle(r.t, os.Getpid())
			defer func() { r.pidfd = -1 }()
			return do(r)
		}
	}
	play(t, map[string]step{
		"a server after a clean stop":    {"stopped foreign", exited(false), ""},
		"a postmaster that has no child": {"stopped", byPgCtl, ""},
		"a newer process":                {"stopped untitled", exited(true), ""},
		"an older process":               {"stopped untitled", exited(false), ": no"},
		"a server after a crash":         {"crashed foreign", exited(true), ": no"},
		"the same among orphans":         {"crashed orphaned foreign", exited(true), ": no"},
		"a primary that is awaited":      {"stopped armed restartable foreign", exited(false), ""},
		"one that is no longer":          {"stopped armed foreign", exited(true), ": no"},
		"after an adopted standby":       {"crashed foreign", adopted(exited(false)), ""},
		"a newer process after that":     {"crashed untitled", adopted(exited(true)), ": no"},
		"after an adopted primary":       {"crashed armed foreign", adopted(exited(false)), ": no"},
		"a process of the exit's instant": {"stopped untitled",
			func(r *rig) error { r.exit.At = r.startOf("untitled"); return exited(false)(r) }, ""},
	})
}

func TestARestartByHandKeepsTheDeadline(t *testing.T) {
	after := func(waited time.Duration) func(*rig) error {
		return func(r *rig) error {
			r.exit.At = mono.Now().Add(-waited)
			r.lookForRestart()
			return nil
		}
	}
	early := after(-time.Hour)
	looks := func(r *rig) error { // on a busy host a look may time out
		r.await("the next postmaster", func() bool { return early(r) == nil && r.phase == running })
		return nil
	}
	next := func(shift int) func(*rig) error {
		return func(r *rig) error {
			p := r.nextPostmaster()
			p.Started = p.Started.Add(time.Duration(shift))
			return is(r.continueWith(p))
		}
	}
	const awaited = "stopped armed restartable "
	const continues = "phase=running pid=foreign adopted started -exit -restartable watch postmaster_replaced"
	play(t, map[string]step{
		"the next postmaster": {awaited + "foreign", looks, continues},
		"by the killer": {awaited + "foreign", func(r *rig) error {
			r.await("it", func() bool { return clearOnce(r) == nil && r.pid != 0 })
			return nil
		}, continues},
		"none yet":               {awaited, early, ""},
		"none in time":           {awaited, after(300 * time.Millisecond), "-restartable"},
		"pg_ctl is slow":         {awaited + "pg_ctl", after(time.Second), ""},
		"pg_ctl hangs":           {awaited + "pg_ctl", after(5 * time.Second), "-restartable"},
		"the pid is reused":      {awaited + "foreign", next(1), ": no"},
		"a stop was ordered":     {awaited + "foreign asked", next(0), ": no"},
		"the deadline is due":    {awaited + "foreign due", next(0), "fence=fast timer=16 fence_begun rescan: no"},
		"the cluster was paused": {awaited + "foreign paused", next(0), ": no"},
		"in a directory of its own": {awaited + "foreign",
			func(r *rig) error { return errors.Join(r.signalFile.beforeServer(r.bin), next(0)(r)) }, ": no"},
		"the last one was killed": {awaited, func(r *rig) error {
			r.writePIDFile(r.exit.PID, r.dataDir, time.Now(), "ready")
			r.await("the end of the wait", func() bool { return early(r) == nil && !r.restartable })
			return nil
		}, "-restartable"},
	})
}

func TestAServerThatStartsDuringTheSearchForOrphansIsNotKilled(t *testing.T) {
	for range 10 { // on a busy host the search may not wait for the start
		r := newRig(t, "client")
		r.must(unix.Mkfifo(r.dataDir+"/postmaster.pid", 0o600))
		r.reads.Go(func() {
			pipe, _ := os.OpenFile(r.dataDir+"/postmaster.pid", os.O_WRONLY, 0) // it returns once the search reads the file
			_, _ = locked(func(r *rig) { r.set("starting") })(r), pipe.Close()
		})
		if !r.clearOrphans(t.Context()) {
			return
		}
		r.reads.Wait()
		r.end("client")
	}
	t.Error("it is taken for an orphan")
}

func TestOneChildThatLeadsASessionShowsAPostmaster(t *testing.T) {
	const pid = 1 << 30 // no process has it
	procs := []proc.Process{{PID: pid}, {PID: pid + 1, Parent: pid, Session: pid + 1}, {PID: pid + 2, Parent: pid}}
	if left := withoutNextServer(procs); len(left) > 0 {
		t.Errorf("%v would be killed", left)
	}
}
