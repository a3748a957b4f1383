package guard

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// startWith asks for a start, after change has altered the request. forking stands for the time that the fork takes.
func startWith(change func(*rig, *keeper.StartRequest), forking func(*rig)) func(*rig) error {
	return func(r *rig) error {
		request := keeper.StartRequest{Args: []string{r.binary("postgres"), "-D", r.dataDir}, Env: []string{"A=b"}, LogFile: r.bin + "/log"}
		r.write("PG_VERSION", "15")
		if change != nil {
			change(r, &request)
		}
		var spawner sync.WaitGroup
		defer spawner.Wait()
		defer close(r.spawns)
		spawner.Go(func() {
			for s := range r.spawns {
				want := syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGQUIT} // it ends with the keeper (S4)
				if !reflect.DeepEqual(s.attr.Sys, &want) || s.attr.Dir != r.dataDir || len(s.attr.Files) != 3 ||
					!slices.Equal(s.args, request.Args) || !slices.Equal(s.attr.Env, request.Env) {
					r.t.Errorf("it forks %q with %+v", s.args, s.attr)
				}
				if (r.armed != nil) != (request.Grant != nil) || !s.allow() {
					r.t.Errorf("it forks with the grant %+v", r.armed)
				}
				pid := r.spawn("postmaster", "postgres", r.dataDir, "postgres")
				if forking != nil {
					forking(r)
				}
				s.reply <- spawnReply{pid: pid}
			}
		})
		return r.start(request)
	}
}

func TestOnlyAnArmedServerOrAStandbyIsStarted(t *testing.T) {
	type request = keeper.StartRequest
	with := func(change func(*rig, *request)) func(*rig) error { return startWith(change, nil) }
	grant := func(r *rig, q *request) { q.Grant = new(r.grant(5, 80)) }
	args := func(args ...string) func(*rig) error { return with(func(_ *rig, q *request) { q.Args = args }) }
	other := func(joined bool, file string) func(*rig) error {
		return with(func(r *rig, q *request) {
			r.must(os.WriteFile(filepath.Join(r.bin, file), nil, 0o600))
			q.Args = []string{q.Args[0], "-D", r.bin}
			if joined {
				q.Args = []string{q.Args[0], "-D" + r.bin, r.dataDir}
			}
		})
	}
	watchdog := func(works bool) func(*rig) error {
		return with(func(r *rig, q *request) { q.Grant = new(r.withWatchdog(r.grant(5, 80), works)) })
	}
	const runs, armed = "phase=running pid=postmaster started ", "grant=5@80 highest=5 config=5 timer=40 watchdog=80 "
	play(t, map[string]step{
		"a standby":                 {"standby program", with(nil), runs},
		"a former primary as one":   {"former", with(nil), runs},
		"a primary":                 {"former", with(grant), runs + armed + "-standby.signal"},
		"a standby with a grant":    {"standby", with(grant), runs + armed},
		"a primary without a grant": {"", with(nil), ": only a standby"},
		"an expired grant":          {"former", with(func(r *rig, q *request) { q.Grant = new(r.grant(5, 39)) }), ": has expired"},
		"with a watchdog":           {"", watchdog(true), runs + armed},
		"whose watchdog fails":      {"former", watchdog(false), ": doesn't work"},
		"whose signal file stays": {"former", func(r *rig) error {
			return procs.Failing("unlink", func() error { return with(grant)(r) })
		}, ": input/output"},
		"no command":                 {"standby", args(), ": absolute path"},
		"a relative one":             {"standby", args("postgres"), ": absolute path"},
		"another program":            {"standby", args("/bin/sh"), ": absolute path"},
		"no log":                     {"standby", with(func(_ *rig, q *request) { q.LogFile = "" }), ": names no log"},
		"a log that can't be opened": {"standby", with(func(r *rig, q *request) { q.LogFile = r.bin }), ": open PostgreSQL's log"},
		"other data":                 {"standby", other(false, "PG_VERSION"), ": this keeper guards"},
		"other data in one argument": {"standby", other(true, "PG_VERSION"), ": this keeper guards"},
		"another argument": {"standby", with(func(r *rig, q *request) {
			r.must(os.WriteFile(r.bin+"/PG_VERSION", nil, 0o600))
			q.Args = append(q.Args, "-k", r.bin)
		}), runs},
		"a directory of settings":   {"standby", other(false, "postgresql.conf"), runs},
		"-D without a value":        {"standby", with(func(r *rig, q *request) { q.Args = []string{q.Args[0], "-D"} }), runs},
		"beside its server":         {"running standby", with(nil), ": already running (pid"},
		"beside what that has left": {"crashed standby", with(nil), ": are left"},
		"beside an unknown backend": {"client standby", with(nil), "killer: not managed"},
		"beside a zombie":           {"client standby", with(func(r *rig, _ *request) { r.end("client") }), runs + "client=KILL"},
		"while the keeper exits":    {"closed standby", with(nil), ": is exiting"},
		"beside another keeper":     {"standby", with(func(r *rig, _ *request) { r.lockElsewhere() }), ": has locked"},
		"behind a new link": {"standby", with(func(r *rig, _ *request) {
			r.must(errors.Join(os.Rename(r.dataDir, r.dataDir+".old"), os.Symlink(r.dataDir+".old", r.dataDir)))
		}), ": now resolves"},
		"after an adoption meanwhile": {"running", func(r *rig) error { return r.beginStart(request{}) }, ": already running"},
		"a kill before the fork":      {"starting killing", func(r *rig) error { return is(r.mayStart()) }, ": no"},
		"a stop during the fork": {"standby", startWith(nil, func(r *rig) { r.must(r.stop(keeper.StopFast)) }),
			runs + "asked rescan postmaster=INT"},
		"a fence during the fork": {"", startWith(grant, func(r *rig) { r.set("due") }),
			runs + "grant=5@36 highest=5 config=5 watchdog=80 fence=fast fence_begun rescan killing killer postmaster=INT+STOP"},
		"an exit during the fork": {"standby", startWith(nil, func(r *rig) { r.end("postmaster"); r.reap() }),
			"phase=ending started postmaster=KILL postmaster_exited exit=(-1,SIGKILL) killer rescan"},
	})
}

// lockElsewhere locks the data directory as another keeper does.
func (r *rig) lockElsewhere() {
	other := &guard{dataDir: r.dataDir}
	r.must(other.lockDataDir())
	r.t.Cleanup(func() { r.must(other.unlock()) })
}

func TestTheLockFollowsTheDataDirectory(t *testing.T) {
	r := newRig(t, "")
	for range 2 {
		r.must(errors.Join(r.lockDataDir(), r.lockDataDir()))
		if (&guard{dataDir: r.dataDir}).lockDataDir() == nil {
			t.Error("two keepers have locked the directory")
		}
		r.must(errors.Join(os.RemoveAll(r.dataDir), os.Mkdir(r.dataDir, 0o700))) // as a clone does
	}
}

func TestOnlyThePostmasterOfThisDirectoryIsAdopted(t *testing.T) {
	adopt := func(r *rig) error { return r.adopt(0) }
	named := func(name string, dir func(*rig) string, off time.Duration) func(*rig) error {
		return func(r *rig) error {
			r.writePIDFile(r.pids[name], dir(r), time.Now().Add(off), "ready")
			return adopt(r)
		}
	}
	here, elsewhere := func(r *rig) string { return r.dataDir }, func(r *rig) string { return r.bin }
	file := func(text string) func(*rig) error {
		return func(r *rig) error { r.write("postmaster.pid", text); return adopt(r) }
	}
	const adopted = "phase=running adopted started watch pid="
	play(t, map[string]step{
		"a server":                    {"foreign", adopt, adopted + "foreign"},
		"by its pid":                  {"foreign", func(r *rig) error { return r.adopt(r.pids["foreign"]) }, adopted + "foreign"},
		"by another pid":              {"foreign", func(r *rig) error { return r.adopt(r.pids["checkpointer"]) }, ": names process"},
		"after the clock was set":     {"foreign", named("foreign", here, time.Hour), adopted + "foreign"},
		"a pid from the past":         {"untitled", named("untitled", here, -20*time.Second), ": reused the pid"},
		"a pid from the future":       {"untitled", named("untitled", here, 5*time.Second), ": reused the pid"},
		"a copied pid file":           {"foreign", named("foreign", elsewhere, 0), ": names data directory"},
		"another program":             {"program", named("program", here, 0), ": not postgres"},
		"its own server":              {"running ready", adopt, ""},
		"beside its own server":       {"running foreign", adopt, ": already running"},
		"beside another keeper":       {"foreign", func(r *rig) error { r.lockElsewhere(); return adopt(r) }, ": has locked"},
		"no pid file":                 {"", adopt, ": read postmaster.pid"},
		"a part of one":               {"", file("9\n/"), ": 2 lines"},
		"that of init":                {"", file("1\n/\n0"), `: pid "1"`},
		"one without a time":          {"", file("9\n/\n"), ": start time"},
		"that of a process that ends": {"", file("999999999\n/\n0\n\n\n\n"), ": open a pidfd"},
		"after a start meanwhile":     {"starting", func(r *rig) error { return r.takeCharge(9, 9, 9) }, ": already running"},
		"a postmaster without children": {"untitled", func(r *rig) error {
			r.writePIDFile(r.pids["untitled"], r.dataDir, time.Now().Add(r.startOf("untitled").Sub(mono.Now())), "ready")
			return adopt(r)
		}, adopted + "untitled"},
		"a zombie": {"untitled", func(r *rig) error {
			r.end("untitled")
			return named("untitled", here, 0)(r)
		}, "untitled=KILL: has exited"},
		"another directory's server": {"", func(r *rig) error {
			r.spawn("other", "postgres", r.bin, "postgres")
			return named("other", here, 0)(r)
		}, ": working directory"},
	})
}

func TestTheStatusSaysWhetherAnythingMayWrite(t *testing.T) {
	type status = keeper.Status
	for given, want := range map[string]func(*rig) status{
		"":        func(*rig) status { return status{} },
		"client":  func(*rig) status { return status{Alive: true} },
		"crashed": func(*rig) status { return status{Alive: true} },
		"foreign": func(r *rig) status { return status{Alive: true, Foreign: r.pids["foreign"]} },
		"running fencing": func(r *rig) status {
			return status{Alive: true, PID: r.pid, Started: 1, Armed: r.armed, Highest: 5, Fencing: true}
		},
		"running adopted paused": func(r *rig) status {
			return status{Alive: true, PID: r.pid, Started: 1, Waived: r.waived, Adopted: true}
		},
	} {
		t.Run(given, func(t *testing.T) {
			r := newRig(t, given)
			want := want(r)
			r.lastExit = &keeper.Exit{}
			want.KeeperPID, want.Version, want.Protocol, want.DataDir, want.LastExit = os.Getpid(), "test", keeper.Protocol, r.dataDir, r.lastExit
			if got := r.status(); !reflect.DeepEqual(got, want) {
				t.Errorf("\n got %+v\nwant %+v", got, want)
			}
			r.present(func(got status, _ []keeper.Event) {
				if !reflect.DeepEqual(got, want) {
					t.Errorf("a new agent gets %+v", got)
				}
			})
		})
	}
}

func TestANewAgentLearnsWhatItHasMissed(t *testing.T) {
	for given, want := range map[string][]keeper.EventKind{
		"running agentLeft": nil, "": {keeper.ServerDown}, "crashed fencing": {keeper.FenceBegun, keeper.PostmasterExited},
	} {
		r := newRig(t, given)
		r.lastExit = &keeper.Exit{At: 1}
		var got []keeper.EventKind
		r.present(func(_ keeper.Status, past []keeper.Event) {
			for _, e := range past {
				if e.Repeated && e.At != 0 && (e.Exit != nil || e.Kind == keeper.FenceBegun) {
					got = append(got, e.Kind)
				}
			}
		})
		if !slices.Equal(got, want) || r.agentLeft {
			t.Errorf("%s: it learns %v, want %v", given, got, want)
		}
	}
}

// agent is a connection whose answers stay in its queue.
func (r *rig) agent(f *frontend) (ask func(keeper.Request) error, c *conn) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	r.must(err)
	file := os.NewFile(uintptr(pair[0]), "socket")
	nc, err := net.FileConn(file)
	r.must(errors.Join(err, file.Close(), unix.Close(pair[1])))
	r.t.Cleanup(func() { r.must(nc.Close()) })
	c = newConn(nc.(*net.UnixConn))
	return func(q keeper.Request) error {
		q.ID, c.queue, c.finished = 7, nil, false
		f.command(c, q)
		f.wg.Wait()
		var m keeper.Message
		r.must(json.Unmarshal(c.queue[0], &m))
		if m.ID != q.ID || m.Status == nil {
			r.t.Errorf("the answer is %+v", m)
		}
		if m.Refused != "" {
			return errors.New(m.Refused)
		}
		return nil
	}, c
}

func TestOnlyTheAttachedAgentCommands(t *testing.T) {
	type request = keeper.Request
	attach := request{Op: keeper.OpAttach}
	// Agent 0 attaches, and then agent 1.
	by := func(agent int, q request) func(*rig) error {
		return func(r *rig) error {
			f := newFrontend(r.guard, nil, "", slog.New(slog.DiscardHandler), r.leave)
			first, replaced := r.agent(f)
			second, _ := r.agent(f)
			r.must(errors.Join(is(!f.attended()), first(attach), second(attach), is(f.attended())))
			r.must(is(replaced.finished && bytes.Contains(replaced.queue[len(replaced.queue)-1], []byte(keeper.Superseded))))
			if q.Grant != nil {
				q.Grant = new(r.grant(5, 90))
			}
			defer func() { r.must(is(!f.slow)) }()
			return []func(request) error{first, second}[agent](q)
		}
	}
	some, pause := &keeper.Grant{}, &keeper.Waiver{Reason: keeper.WaivedPause, Config: 5}
	play(t, map[string]step{
		"a replaced agent extends": {"running armed", by(0, request{Op: keeper.OpExtend, Grant: some}), ": may not send"},
		"a replaced agent asks":    {"running armed", by(0, request{Op: keeper.OpStatus}), ""},
		"extend":                   {"running armed", by(1, request{Op: keeper.OpExtend, Grant: some}), "grant=5@90 timer=50 watchdog=90"},
		"extend without a grant":   {"running armed", by(1, request{Op: keeper.OpExtend}), ": is missing"},
		"promote":                  {"running", by(1, request{Op: keeper.OpPromote, Grant: some}), ": isn't a standby"},
		"promote without a grant":  {"running", by(1, request{Op: keeper.OpPromote}), ": is missing"},
		"start":                    {"", by(1, request{Op: keeper.OpStart, Start: &keeper.StartRequest{}}), ": absolute path"},
		"start without a command":  {"", by(1, request{Op: keeper.OpStart}), ": is missing"},
		"adopt":                    {"running ready", by(1, request{Op: keeper.OpAdopt, PID: 1 << 30}), ": already running"},
		"disarm":                   {"running armed", by(1, request{Op: keeper.OpDisarm, Waiver: pause}), "waiver=pause -grant -timer -watchdog"},
		"stop":                     {"running", by(1, request{Op: keeper.OpStop, Mode: keeper.StopFast}), "asked rescan postmaster=INT"},
		"an empty on_stop":         {"", by(1, request{Op: keeper.OpPromise, Command: &keeper.Command{}}), ": is empty"},
		"shutdown":                 {"", by(1, request{Op: keeper.OpShutdown}), "closed left"},
		"shutdown in a pause":      {"running paused", by(1, request{Op: keeper.OpShutdown}), "agentLeft: is running"},
		"shutdown of a primary":    {"running armed", by(1, request{Op: keeper.OpShutdown}), ": is running"},
		"shutdown during a start":  {"starting", by(1, request{Op: keeper.OpShutdown}), ": is running"},
		"an unknown request":       {"", by(1, request{Op: "other", Grant: some, Start: &keeper.StartRequest{}}), ": doesn't know"},
		"on_stop": {"", func(r *rig) error {
			return errors.Join(by(1, request{Op: keeper.OpPromise, Command: &keeper.Command{Args: []string{"a"}}})(r),
				is(r.stopCallback.command != nil))
		}, ""},
		"no on_stop": {"on_stop", func(r *rig) error {
			return errors.Join(by(1, request{Op: keeper.OpPromise})(r), is(r.stopCallback.command == nil))
		}, ""},
	})
}

func TestOneCommandAtATimeTouchesFiles(t *testing.T) {
	r := newRig(t, "crashed")
	f := newFrontend(r.guard, nil, "", r.log, r.leave)
	ask, c := r.agent(f)
	r.must(errors.Join(ask(keeper.Request{Op: keeper.OpAttach}), ask(keeper.Request{Op: keeper.OpAttach})))
	if len(c.queue) != 2 || !bytes.Contains(c.queue[1], []byte(keeper.PostmasterExited)) {
		t.Errorf("an agent that attaches again gets %s", c.queue)
	}
	r.must(unix.Mkfifo(filepath.Join(r.dataDir, "postmaster.pid"), 0o600)) // the first command hangs in reading it
	f.command(c, keeper.Request{Op: keeper.OpAdopt})
	f.command(c, keeper.Request{Op: keeper.OpStart, Start: &keeper.StartRequest{}})
	r.write("postmaster.pid", "")
	f.wg.Wait()
	if !bytes.Contains(c.queue[2], []byte("busy")) {
		t.Errorf("the second command gets %s", c.queue[2])
	}
}

func TestTheSpawnerReportsWhatItHasForked(t *testing.T) {
	r := newRig(t, "")
	var spawner sync.WaitGroup
	spawner.Go(r.runSpawner)
	defer spawner.Wait()
	defer close(r.spawns)
	reply := make(chan spawnReply, 1)
	for binary, starts := range map[string]bool{r.binary("postgres"): true, r.bin + "/missing": false} {
		r.spawns <- spawnRequest{args: []string{binary, "1000"}, attr: &syscall.ProcAttr{}, allow: r.mayStart, reply: reply}
		got := <-reply
		if (got.pid > 0) != starts || (got.err == nil) != starts {
			t.Fatalf("%s: %+v", binary, got)
		}
		if starts {
			r.note("postmaster", got.pid, binary)
		}
	}
}

func TestTheStatusHasTheWatchdogAndNoScanFromBeforeTheStart(t *testing.T) {
	r := newRig(t, "running standby ready")
	r.must(r.promote(r.withWatchdog(r.grant(5, 80), true)))
	status := r.status()
	r.addUnmanaged(&status, unmanaged{postmaster: 9})
	if status.Watchdog == nil || status.Foreign != 0 {
		t.Errorf("%+v", status)
	}
}
