package guard

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// The deadline is at minute 80, and the budget is 40 minutes (S2).
func TestEachStageOfTheFenceHasItsTimeAndItsSignal(t *testing.T) {
	at := func(minute int) func(*rig) error {
		return func(r *rig) error { r.fenceStep(r.at(minute)); return nil }
	}
	before := func(minute int) func(*rig) error {
		return func(r *rig) error { r.fenceStep(r.at(minute) - 1); return nil }
	}
	const (
		begins = "fence=fast fence_begun rescan timer=60"
		quits  = "fence=immediate postmaster=QUIT escalated=immediate timer=70"
		kills  = "killing killer postmaster=STOP client=KILL escalated=kill -timer"
		calm   = "fence=immediate calm timer=70"
	)
	play(t, map[string]step{
		"a standby":                    {"running", at(99), ""},
		"before SIGINT":                {"family armed", before(40), ""},
		"SIGINT":                       {"family armed", at(40), begins + " postmaster=INT"},
		"SIGINT for an adopted server": {"family adopted armed", at(40), begins + " postmaster=INT"},
		"SIGINT during the fork":       {"starting armed", at(40), begins},
		"before SIGQUIT":               {"family fencing", before(60), "timer=60"},
		"SIGQUIT":                      {"family fencing", at(60), quits},
		"SIGQUIT is nearly too late":   {"family fencing", before(70), quits},
		"a session without a title":    {"running untitled fencing", at(60), quits},
		"the server ends during the scan": {"crashed fencing",
			locked(func(r *rig) { r.fenceVerdict(r.fence, watching, clients{unknown: "?"}) }), ""},
		"the next one has started": {"running armed",
			locked(func(r *rig) { r.fenceVerdict(&fence{}, watching, clients{unknown: "?"}) }), ""},
		"only a checkpoint is left":        {"running checkpointer program fencing", at(60), calm},
		"before SIGKILL":                   {"family quitting", before(70), "timer=70"},
		"SIGKILL":                          {"family quitting", at(70), kills},
		"SIGKILL for an adopted server":    {"family adopted quitting", at(70), kills},
		"SIGKILL for a reparented backend": {"running client quitting", at(70), kills},
		"SIGQUIT was missed":               {"family fencing", at(70), kills},
		"all stages were missed":           {"family armed", at(70), kills + " fence=fast fence_begun rescan"},
		"the checkpoint goes on":           {"running checkpointer quitting", at(70), "fence=watching calm -timer"},
		"a client appears later":           {"family watching", at(75), kills},
		"the killer is at work":            {"family fencing killing", at(60), ""},
		"the postmaster has exited":        {"client crashed fencing", before(60), ""},
		"the agent is absent":              {"running fencing on_stop", at(60), calm + " on_stop called"},
		"the agent hangs":                  {"running fencing on_stop attended", at(60), calm + " on_stop called"},
		"the agent runs on_stop":           {"running fencing on_stop attended asked", at(60), calm},
		"on_stop has run":                  {"running fencing on_stop called", at(60), calm},
		"the timer is broken": {"running armed", locked(func(r *rig) {
			r.timer.fd = -1
			r.setTimer(r.at(1))
		}), "killing killer -timer"},
		"a standby's timer is broken": {"running", locked(func(r *rig) { r.timer.fd = -1; r.setTimer(0) }), ""},
		"the keeper exits":            {"closed", locked(func(r *rig) { r.setTimer(r.at(9)) }), ""},
	})
}

func TestTheTimerStartsTheFence(t *testing.T) {
	r := newRig(t, "running due")
	info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", r.timer.fd))
	if !strings.Contains(string(info), fmt.Sprintln("clockid:", unix.CLOCK_BOOTTIME)) {
		t.Errorf("the timer stops while the host is suspended: %s", info)
	}
	before := r.facts()
	var fence sync.WaitGroup
	fence.Go(r.runFence)
	r.must(locked(func(r *rig) { r.setTimer(mono.Now()) })(r))
	r.await("the fence", func() bool { return r.status().Fencing })
	r.mu.Lock()
	r.expect(before, nil, fenceBegins)
	if begun := r.fence.begun; begun < r.zero {
		t.Errorf("the fence began at %d", begun)
	}
	r.mu.Unlock()
	r.must(r.timer.close())
	fence.Wait()
}

func TestAFenceWithoutClientsGoesOnScanning(t *testing.T) {
	for past, every := range map[time.Duration]time.Duration{0: 20 * time.Millisecond, time.Second: 250 * time.Millisecond} {
		r := newRig(t, "running quitting")
		began := mono.Now()
		r.fence.deadline = began.Add(-past)
		r.fenceVerdict(r.fence, watching, clients{})
		left, took := r.timerLeft(), mono.Now().Sub(began)
		if left > every && took < time.Second || left+took < every || r.fence.stage != watching {
			t.Errorf("%s after the deadline, the next scan is in %s, want %s", past, left, every)
		}
		r.must(r.timer.file.SetReadDeadline(time.Now().Add(waitLimit)))
		r.must(r.timer.wait())
	}
}

// A scan must end well before the next stage is due, which is a quarter of the budget later.
func TestHowLongAScanMayTake(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		fence           fence
		settling, limit time.Duration
	}{
		{fence{budget: 1600 * ms}, 10 * ms, 110 * ms},
		{fence{budget: 160 * ms}, 10 * ms, 35 * ms},
		{fence{budget: 1600 * ms, stage: askedImmediate}, 10 * ms, 210 * ms},
		{fence{budget: 1600 * ms, stage: askedImmediate, last: clients{unknown: "it failed"}}, 0, 200 * ms},
		{fence{budget: 1600 * ms, stage: watching}, 10 * ms, 1010 * ms},
	} {
		if settling, limit := c.fence.scanTimes(); settling != c.settling || limit != c.limit {
			t.Errorf("%+v: it settles for %s and may take %s", c.fence, settling, limit)
		}
	}
	r := newRig(t, "running")
	r.mu.Lock() // the scan hangs at this lock
	defer r.mu.Unlock()
	if !r.clientsRemain(0, 0, ms).any() {
		t.Error("a scan that hangs proves that no client is left")
	}
}

func (r *rig) namesOf(pids []int) string {
	var names []string
	for name, pid := range r.pids {
		for _, listed := range pids {
			if listed == pid {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func (r *rig) startOf(name string) events.Instant {
	p, _ := proc.Read(r.pids[name])
	return p.Started
}

func (r *rig) end(name string) {
	r.must(unix.Kill(r.pids[name], unix.SIGKILL))
	r.awaitEnd(r.pids[name])
}

func TestWhichProcessesMayAcknowledgeACommit(t *testing.T) {
	r := newRig(t, "running orphan checkpointer program untitled")
	if isOtherProgram("") {
		t.Error("a process whose binary is hidden is taken for harmless")
	}
	forked := r.startOf("untitled")
	for begun, want := range map[events.Instant]string{
		forked.Add(-19 * time.Millisecond): "client untitled",
		forked.Add(-20 * time.Millisecond): "client", // the postmaster only turns that connection away
		0:                                  "client",
	} {
		if got := r.namesOf(slices.Collect(maps.Keys(r.clientsRemain(begun, settle, waitLimit).seen))); got != want {
			t.Errorf("forked %s after SIGINT: %q, want %q", forked.Sub(begun), got, want)
		}
	}
}

func TestABackendThatExitsInTimeIsNoClient(t *testing.T) {
	r := newRig(t, "running client")
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Add(1)
	time.AfterFunc(20*time.Millisecond, func() { defer ending.Done(); _ = unix.Kill(r.pids["client"], unix.SIGKILL) })
	if remain := r.clientsRemain(r.at(1), waitLimit, 2*waitLimit); remain.any() {
		t.Error(remain)
	}
}

func TestABackendThatSurvivedSIGINTIsRemembered(t *testing.T) {
	r := newRig(t, "running client fencing")
	r.fenceStep(r.at(60))
	pid, last := r.pids["client"], r.fence.last
	if !last.stillAlive().any() || !strings.Contains(r.events[0].Note, "client backends remain") {
		t.Errorf("after SIGQUIT it remembers %v, and reports %+v", last, r.events)
	}
	if (clients{seen: map[int]events.Instant{pid: last.seen[pid] - 1}}).stillAlive().any() {
		t.Error("a process that has reused the pid counts")
	}
	r.end("client")
	if last.stillAlive().any() {
		t.Error("a zombie counts")
	}
}

// withFiles runs do while this process can open only n more files.
func (r *rig) withFiles(n int, do func()) { r.must(procs.WithFiles(n, do)) }

// The postmaster hangs, so only the keeper's signals end the backends.
func TestAKeeperThatIsShortOfDescriptorsFencesInTime(t *testing.T) {
	for free := range 3 {
		for _, given := range []string{"family fencing", "family adopted fencing", "running orphan fencing"} {
			t.Run(fmt.Sprint(free, " ", given), func(t *testing.T) {
				r := newRig(t, given)
				r.withFiles(free, func() { r.fenceStep(r.at(60)) })
				if facts := r.facts(); facts["postmaster"] != "QUIT" || facts["calm"] != "" {
					t.Errorf("after half of the budget: %v", facts)
				}
				r.withFiles(free, func() { r.fenceStep(r.at(70)); r.clearOnce(time.Time{}) })
				if facts := r.facts(); facts["postmaster"] != "KILL" || facts["client"] != "KILL" || facts["calm"] != "" {
					t.Errorf("after three quarters of the budget: %v", facts)
				}
			})
		}
	}
}

func TestAFailedScanProvesNothing(t *testing.T) {
	blind := func(do func(*rig) error) func(*rig) error {
		return func(r *rig) (err error) {
			r.withFiles(0, func() { err = do(r) })
			return err
		}
	}
	play(t, map[string]step{
		"the fence escalates": {"running fencing", blind(func(r *rig) error {
			r.fenceStep(r.at(60))
			return is(strings.Contains(r.events[0].Note, "too many open files"))
		}), "fence=immediate postmaster=QUIT escalated=immediate timer=70"},
		"the server is not down": {"crashed", blind(clearOnce), ""},
		"an orphan is killed":    {"orphan crashed", blind(clearOnce), "client=KILL"},
		"an adopted postmaster has not exited": {"running adopted", func(r *rig) error {
			var watching sync.WaitGroup
			r.t.Cleanup(func() {
				r.mu.Lock() // the watch changes what the test has read
				close(r.watch)
				r.end("postmaster")
				r.mu.Unlock()
				watching.Wait()
			})
			r.withFiles(0, func() { // with that limit, poll fails too
				r.watch <- r.pidfd
				watching.Go(r.runWatch)
				r.await("the watch", func() bool { return len(r.watch) == 0 })
				<-time.After(50 * time.Millisecond)
			})
			return nil
		}, ""},
		"the next server is not": {"stopped foreign", blind(clearOnce), ""},
		"a title may be a session's": {"checkpointer", blind(func(r *rig) error {
			title := proc.Title(r.pids["checkpointer"])
			return is(hasTitle(title) && !servesNoClient(title))
		}), ""},
		"nor after a second scan":  {"stopped", blind(func(r *rig) error { return is(r.provenDown(false, true)) }), ": no"},
		"the keeper does not exit": {"", blind(func(r *rig) error { return r.guard.end() }), "killer: scan failed"},
		"no server is started": {"standby", func(r *rig) (err error) {
			r.withFiles(1, func() { err = r.checkStart(keeper.StartRequest{Args: []string{"/postgres"}, LogFile: "log"}) })
			return err
		}, ": cannot check"},
		"no backend has settled": {"running client", func(r *rig) error {
			found := make(chan clients)
			r.mu.Lock() // it holds the first scan up, once that has read /proc
			r.scans.Go(func() { found <- r.settledClients(r.at(1), waitLimit) })
			stacks := make([]byte, 1<<20)
			r.await("the scan", func() bool {
				return regexp.MustCompile(`Mutex\).Lock.*\n.*\n.*\.members\(`).Match(stacks[:runtime.Stack(stacks, true)])
			})
			return blind(func(r *rig) error { r.mu.Unlock(); return is((<-found).any()) })(r)
		}, ""},
		"a server may be alive": {"", blind(func(r *rig) error { return is(r.status().Alive) }), "killer"},
	})
}

func TestWhichProcessesBelongToTheServer(t *testing.T) {
	r := newRig(t, "orphan program checkpointer logger")
	r.pid = r.spawn("postmaster", "postgres", r.dataDir, "postgres")
	r.stopCallback.pid = r.spawn("on_stop", "on_stop", r.dataDir, "on_stop")
	r.end("logger")
	// A program of an adopted server is no descendant of the keeper, and works elsewhere.
	const script = `(cd /; "$0" 1000 & echo $BASHPID $! >"$1"; exec "$0" 1000) &`
	shell := r.fork("/bin/bash", "/", "bash", "-c", script, r.binary("other"), r.dataDir+"/pids")
	_, err := unix.Wait4(shell, nil, 0, nil)
	r.must(err)
	var parent, child int
	r.await("the pids", func() bool {
		text, _ := os.ReadFile(r.dataDir + "/pids")
		n, _ := fmt.Sscan(string(text), &parent, &child)
		return n == 2
	})
	r.note("stranger", parent, r.binary("other"))
	r.note("its child", child, r.binary("other"))
	members := func(want string) {
		t.Helper()
		found, err := r.members()
		var pids []int
		for _, p := range found {
			pids = append(pids, p.PID)
		}
		if got := r.namesOf(pids); err != nil || got != want {
			t.Errorf("%q, want %q: %v", got, want, err)
		}
	}
	members("checkpointer client program")
	r.pid = parent
	members("checkpointer client its child postmaster program")
	r.stopCallback.session = shell // as if on_stop had left it in the background
	members("checkpointer client postmaster program")
	for _, name := range []string{"program", "client"} { // they have reused the pid of on_stop
		r.stopCallback.session = r.pids[name]
		members("checkpointer client its child postmaster program")
	}
}
