package guard

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// rig is a guard whose goroutines do not run, so a test takes each step itself. Its server's processes are copies of sleep. They
// block the keeper's signals, which therefore stay visible in /proc. Times are minutes from the start of the test.
type rig struct {
	*guard
	t      *testing.T
	zero   events.Instant
	bin    string
	pids   map[string]int
	events []keeper.Event
	left   bool
}

// A step starts from the words of given, which rig.set explains. Afterwards exactly the facts in want have changed, and -NAME says
// that one has ended. If want has a colon, the step fails with the words after it.
type step struct {
	given string
	do    func(*rig) error
	want  string
}

func play(t *testing.T, steps map[string]step) {
	for name, s := range steps {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, s.given)
			before := r.facts()
			r.expect(before, s.do(r), s.want)
		})
	}
}

func (r *rig) expect(before map[string]string, err error, want string) {
	r.t.Helper()
	want, refusal, _ := strings.Cut(want, ":")
	if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), strings.TrimSpace(refusal)) {
		r.t.Errorf("got the error %v, want %q", err, refusal)
	}
	changes, after := r.notices(), r.facts()
	for name, value := range after {
		if was, had := before[name]; !had || was != value {
			changes = append(changes, strings.TrimSuffix(name+"="+value, "=true"))
		}
	}
	for name := range before {
		if after[name] == "" {
			changes = append(changes, "-"+name)
		}
	}
	slices.Sort(changes)
	if wanted := slices.Sorted(strings.FieldsSeq(want)); !slices.Equal(changes, wanted) {
		r.t.Errorf("\n got %s\nwant %s", changes, wanted)
	}
}

func newRig(t *testing.T, given string) *rig {
	r := &rig{t: t, zero: mono.Now(), bin: t.TempDir(), pids: map[string]int{}}
	dir, err := keeper.Resolve(t.TempDir())
	r.must(err)
	r.guard, err = newGuard("test", dir, t.TempDir(), slog.New(slog.DiscardHandler))
	r.must(err)
	t.Cleanup(func() {
		r.scans.Wait()
		r.reads.Wait()
		_, _ = r.timer.close(), r.unlock() // a test may have closed them
	})
	r.emit, r.leave = func(e keeper.Event) { r.events = append(r.events, e) }, func() { r.left = true }
	r.write("global/pg_control", "")
	r.must(r.signalFile.beforeServer(dir))
	for word := range strings.FieldsSeq(given) {
		r.set(word)
	}
	r.notices()
	return r
}

// titles are those of the processes that a test can name.
var titles = map[string]string{
	"client": "postgres: app app [local] idle", "checkpointer": "postgres: checkpointer", "logger": "postgres: logger", "untitled": "postgres",
}

func (r *rig) set(word string) {
	switch word {
	case "starting":
		r.phase, r.early = starting, map[int]unix.WaitStatus{}
	case "running":
		r.phase, r.pid, r.started = running, r.spawn("postmaster", "postgres", r.dataDir, "postgres"), 1
	case "family": // running, with a client backend as the postmaster's child
		r.phase, r.pid, r.started = running, r.family("postmaster", "postgres", "client"), 1
	case "foreign": // a server that the keeper has not started
		r.writePIDFile(r.family("foreign", "postgres", "checkpointer"), r.dataDir, time.Now(), "ready")
	case "adopted":
		r.pidfd = handle(r.t, r.pid)
	case "crashed", "stopped":
		r.phase, r.pid, r.exit = ending, 0, keeper.Exit{PID: 1 << 30, At: r.at(1)}
		if word == "crashed" {
			r.exit.Code = 1
		}
	case "armed": // SIGINT is due at minute 40, SIGQUIT at 60, and SIGKILL at 70
		r.arm(r.grant(5, 80))
	case "due": // SIGINT is overdue, SIGQUIT is due at minute 16, and SIGKILL at 26
		r.armed = new(r.grant(5, 36))
	case "late": // SIGKILL is overdue
		r.armed = new(r.grant(5, 5))
	case "fencing", "quitting", "watching":
		r.set("armed")
		r.fence = &fence{begun: r.at(40), deadline: r.at(80), budget: 40 * time.Minute}
		r.fence.stage = map[string]stage{"quitting": askedImmediate, "watching": watching}[word]
	case "paused":
		r.waive(keeper.Waiver{Reason: keeper.WaivedPause, Config: 5})
	case "unfenced":
		r.waive(keeper.Waiver{Reason: keeper.WaivedFencingOff, Config: 5})
	case "standby":
		r.write("standby.signal", "")
	case "former":
		r.must(formerprimary.Mark(r.dataDir))
	case "ready":
		r.writePIDFile(r.pid, r.dataDir, time.Now(), "ready")
	case "on_stop":
		r.stopCallback.command = &keeper.Command{Args: []string{"on_stop"}}
	case "attended":
		r.attended = func() bool { return true }
	case "program", "pg_ctl": // not PostgreSQL
		r.spawn(word, word, r.dataDir, word)
	case "client", "checkpointer", "logger", "untitled":
		r.spawn(word, "postgres", r.dataDir, titles[word])
	case "single-user":
		r.leaveJob(word, "postgres")
	case "job":
		r.leaveJob(word, word)
	case "orphan": // a client backend that is no descendant of the keeper
		parent := r.family("parent", "postgres", "client")
		r.must(unix.Kill(parent, unix.SIGKILL))
		_, err := unix.Wait4(parent, nil, 0, nil)
		r.must(err)
	default:
		*r.flags()[word] = true
	}
}

func (r *rig) flags() map[string]*bool {
	return map[string]*bool{
		"asked": &r.asked, "immediate": &r.immediate, "killing": &r.killing, "orphaned": &r.orphaned, "restartable": &r.restartable,
		"agentLeft": &r.agentLeft, "closed": &r.closed, "called": &r.stopCallback.started, "left": &r.left,
	}
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) await(what string, done func() bool) {
	r.t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); !done(); <-tick.C {
		if time.Since(began) > waitLimit {
			r.t.Fatalf("still waiting for %s", what)
		}
	}
}

func (r *rig) at(minute int) events.Instant { return r.zero.Add(time.Duration(minute) * time.Minute) }

// minute names a time that lies between two others. One that is not a whole minute is never expected.
func (r *rig) minute(from, to events.Instant) string {
	minute := int(to.Sub(r.zero) / time.Minute)
	if r.at(minute) < from {
		return from.Sub(r.zero).String()
	}
	return strconv.Itoa(minute)
}

// grant has a budget of 40 minutes, and the same revision for the leader key and /config.
func (r *rig) grant(revision events.Revision, deadline int) keeper.Grant {
	return keeper.Grant{Revision: revision, Config: revision, Deadline: r.at(deadline), Budget: 40 * time.Minute}
}

func (r *rig) write(name, content string) {
	path := filepath.Join(r.dataDir, name)
	r.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)))
}

func (r *rig) writePIDFile(pid int, dir string, started time.Time, status string) {
	r.write("postmaster.pid", fmt.Sprintf("%d\n%s\n%d\n5432\n\n\n\n%s\n", pid, dir, started.Unix(), status))
}

// binary returns a copy of sleep with that name.
func (r *rig) binary(name string) string {
	path := filepath.Join(r.bin, name)
	if _, err := os.Stat(path); err != nil {
		sleep, _ := exec.LookPath("sleep")
		content, err := os.ReadFile(sleep)
		r.must(errors.Join(err, os.WriteFile(path, content, 0o700)))
	}
	return path
}

func (r *rig) spawn(name, binary, dir, title string) int {
	return r.note(name, r.fork(r.binary(binary), dir, title, "1000"), title)
}

// family starts a process with one child, and returns the parent's pid.
func (r *rig) family(name, binary, child string) int {
	const script = `setsid bash -c 'exec -a "$0" "$1" 1000' "$0" "$1" & exec "$2" 1000`
	own := map[bool]string{true: "program", false: "postgres"}[child == "program"]
	parent := r.fork("/bin/bash", r.dataDir, "bash", "-c", script, cmp.Or(titles[child], child), r.binary(own), r.binary(binary))
	r.note(name, parent, r.binary(binary))
	r.note(child, proc.Children(parent)[0], cmp.Or(titles[child], child))
	return parent
}

// leaveJob acts as an on_stop that leaves a process in the background. The keeper inherits it, and it leads no session.
func (r *rig) leaveJob(name, binary string) {
	const text = `(exec -a postgres "$0" 1000) & exec "$1" 1000`
	script := r.note("script", r.fork("/bin/bash", r.dataDir, "bash", "-c", text, r.binary(binary), r.binary("script")), r.binary("script"))
	r.note(name, proc.Children(script)[0], "postgres")
	r.must(errors.Join(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), unix.Kill(script, unix.SIGKILL)))
	_, err := unix.Wait4(script, nil, 0, nil)
	r.must(errors.Join(err, unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)))
	r.stopCallback.session = script
}

// fork starts a session leader, as PostgreSQL's processes are. It inherits the blocked signals of this thread.
func (r *rig) fork(path, dir string, args ...string) int {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var blocked, before unix.Sigset_t
	blocked.Val[0] = 1<<(unix.SIGHUP-1) | 1<<(unix.SIGINT-1) | 1<<(unix.SIGQUIT-1) | 1<<(unix.SIGUSR1-1) | 1<<(unix.SIGTERM-1)
	r.must(unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, &before))
	pid, err := syscall.ForkExec(path, args, &syscall.ProcAttr{Dir: dir, Env: os.Environ(), Sys: &syscall.SysProcAttr{Setsid: true}})
	r.must(errors.Join(err, unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil)))
	return pid
}

// note waits until the process has its title and sleeps. It ends the process with the test.
func (r *rig) note(name string, pid int, title string) int {
	p, err := os.FindProcess(pid)
	r.must(err)
	r.t.Cleanup(func() {
		_ = p.Kill()    // it may be gone
		_, _ = p.Wait() // it may be another's child
		r.awaitEnd(pid)
	})
	r.await(title, func() bool { p, _ := proc.Read(pid); return proc.Title(pid) == title && p.State == 'S' })
	r.pids[name] = pid
	return pid
}

func (r *rig) awaitEnd(pid int) {
	r.await("the end of a process", func() bool { p, err := proc.Read(pid); return err != nil || p.State == 'Z' })
}

// signalsOf names the signals that a process has got. KILL hides all others.
func signalsOf(pid int) string {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	p, unread := proc.Read(pid)
	if err != nil || unread != nil {
		return "KILL"
	}
	pending, _ := strconv.ParseUint(string(regexp.MustCompile(`ShdPnd:\s*(\w+)`).FindSubmatch(status)[1]), 16, 64)
	if pending&(1<<(unix.SIGKILL-1)) != 0 || p.State == 'Z' {
		return "KILL"
	}
	var names []string
	for signal := unix.SIGHUP; signal <= unix.SIGSTOP; signal++ {
		if pending&(1<<(signal-1)) != 0 && signal != unix.SIGCHLD || signal == unix.SIGSTOP && p.State == 'T' {
			names = append(names, strings.TrimPrefix(unix.SignalName(signal), "SIG"))
		}
	}
	return strings.Join(names, "+")
}

// timerLeft is 0 for a timer that is off or has fired.
func (r *rig) timerLeft() time.Duration {
	var spec unix.ItimerSpec
	_ = unix.TimerfdGettime(r.timer.fd, &spec) // a closed timer is off
	return time.Duration(spec.Value.Nano())
}

// facts describes the guard, its data directory and its processes. It leaves out what is zero.
func (r *rig) facts() map[string]string {
	dog := reflect.ValueOf(r.watchdog).Elem()
	mu := (*sync.Mutex)(dog.FieldByName("mu").Addr().UnsafePointer())
	mu.Lock()
	defer mu.Unlock()
	_, noSignalFile := os.Stat(filepath.Join(r.dataDir, "standby.signal"))
	promote, noPromoteFile := os.Lstat(filepath.Join(r.dataDir, promoteFile))
	all := map[string]any{
		"phase": []string{"down", "starting", "running", "ending"}[r.phase], "adopted": r.pidfd >= 0, "started": r.started != 0,
		"highest": uint64(r.highest), "config": uint64(r.config), "pending": unix.SignalName(r.pending), "calm": dog.FieldByName("calm").Bool(),
		"standby.signal": noSignalFile == nil, "promote": noPromoteFile == nil && promote.Mode().IsRegular(),
		"exit": describeExit(&r.exit), "lastExit": describeExit(r.lastExit), "pid": r.pid,
	}
	info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", r.pidfd))
	if r.pidfd == 0 || len(info) > 0 && !strings.Contains(string(info), "Pid:") {
		all["adopted"] = "without a pidfd"
	}
	for name, flag := range r.flags() {
		all[name] = *flag
	}
	for name, pid := range r.pids {
		all[name] = signalsOf(pid)
		if pid == r.pid {
			all["pid"] = name
		}
	}
	before, left := mono.Now(), r.timerLeft()
	if left > time.Minute {
		all["timer"] = r.minute(before.Add(left), mono.Now().Add(left))
	}
	if until := events.Instant(dog.FieldByName("until").Int()); until != 0 {
		all["watchdog"] = r.minute(until, until)
	}
	if r.armed != nil {
		all["grant"] = fmt.Sprintf("%d@%s", r.armed.Revision, r.minute(r.armed.Deadline, r.armed.Deadline))
	}
	if r.waived != nil {
		all["waiver"] = r.waived.Reason
	}
	if r.fence != nil {
		all["fence"] = []string{"fast", "immediate", "watching"}[r.fence.stage]
	}
	facts := map[string]string{}
	for name, value := range all {
		facts[name] = fmt.Sprint(value)
	}
	maps.DeleteFunc(facts, func(_, value string) bool { return value == "" || value == "0" || value == "false" })
	return facts
}

func describeExit(e *keeper.Exit) string {
	if e == nil || e.At == 0 {
		return ""
	}
	text := strconv.Itoa(e.Code)
	for _, part := range []struct {
		is   bool
		name string
	}{
		{e.Signal != 0, unix.SignalName(syscall.Signal(e.Signal))}, {e.PID == 0, "nopid"},
		{e.Ours, "ours"}, {e.Fenced, "fenced"}, {e.Awaited, "awaited"},
	} {
		if part.is {
			text += "," + part.name
		}
	}
	return "(" + text + ")"
}

// notices takes the events, and the requests to the guard's goroutines. An event that lacks its time or its exit is marked.
func (r *rig) notices() (names []string) {
	for _, e := range r.events {
		name := string(e.Kind)
		if e.Kind == keeper.FenceEscalated {
			stage, _, _ := strings.Cut(e.Note, ":")
			name = "escalated=" + stage
		}
		if e.At == 0 || e.Exit == nil && (e.Kind == keeper.ServerDown || e.Kind == keeper.PostmasterExited) {
			name += "?"
		}
		names = append(names, name)
	}
	r.events = nil
	for name, waits := range map[string]bool{
		"killer": taken(r.kick), "rescan": taken(r.reaped), "on_stop": taken(r.stopCallback.begin), "watch": taken(r.watch),
	} {
		if waits {
			names = append(names, name)
		}
	}
	return names
}

func taken[T any](requests chan T) bool {
	select {
	case <-requests:
		return true
	default:
		return false
	}
}

// locked runs what the guard calls with mu held.
func locked(do func(*rig)) func(*rig) error {
	return func(r *rig) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		do(r)
		return nil
	}
}

// is turns an answer into a step's result: false is the error "no".
func is(answer bool) error {
	if !answer {
		return errors.New("no")
	}
	return nil
}

// killed is the fact that each of the named processes was killed.
func killed(names string) string { return strings.Join(strings.Fields(names), "=KILL ") + "=KILL" }
