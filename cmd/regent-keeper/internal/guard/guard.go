package guard

import (
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/watchdog"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// refuse returns the error with which a command is refused.
func refuse(format string, args ...any) error { return fmt.Errorf(format, args...) }

// phase is the lifecycle stage of the data directory's server.
type phase int

const (
	down     phase = iota // no process is left: proven, not assumed
	starting              // being forked; the pid isn't known yet
	running               // the postmaster is running
	ending                // the postmaster has exited; other processes may be left (S1)
)

// guard supervises one PostgreSQL server. Connections call its commands, while its fence and its killer run
// concurrently.
type guard struct {
	version  string
	dataDir  string // with symbolic links resolved, as /proc shows it
	log      *slog.Logger
	timer    *timer
	watchdog *watchdog.Watchdog // the kernel's watchdog
	emit     func(keeper.Event) // never blocks; called with mu held
	attended func() bool        // reports whether an agent is attached; never blocks; called with mu held
	leave    func()             // makes the keeper exit; never blocks
	spawns   chan spawnRequest  // to the thread that lives as long as the keeper (S4)
	watch    chan int           // pidfds of adopted postmasters to wait on
	kick     chan struct{}      // wakes the killer
	reaped   chan struct{}      // a child ended, or a stop began; wakes the killer while it works
	scans    sync.WaitGroup     // title scans that may outlive the fence step that asked
	reads    sync.WaitGroup     // reads and writes for which the killer stopped waiting
	lock     *os.File           // on the data directory; owned by the slow commands

	signalFile signalFile

	// mu guards what follows. Nothing that can block is done while it is held, so
	// that the fence never waits for a command, a disk or a log (S3).
	mu           sync.Mutex
	phase        phase
	closed       bool // the keeper is about to exit
	pid          int
	pidfd        int // of an adopted postmaster, else -1
	started      events.Instant
	armed        *keeper.Grant
	highest      events.Revision // the highest revision of all grants for this server
	waived       *keeper.Waiver  // why it runs without a deadline
	config       events.Revision // the newest revision of /config in any grant or waiver for this server
	fence        *fence          // nil until fencing begins
	asked        bool            // a stop was requested
	immediate    bool            // it was an immediate one
	orphaned     bool            // the processes being killed were never in this keeper's charge
	agentLeft    bool            // the agent has shut down; see exitWithServer
	restartable  bool            // the postmaster has exited, and another may take its place; see awaitsRestart
	killing      bool            // the process tree is being killed, until the server is down
	pending      syscall.Signal  // a stop that came while starting
	early        map[int]unix.WaitStatus
	exit         keeper.Exit
	lastExit     *keeper.Exit
	stopCallback stopCallback
}

func newGuard(version, dataDir, runDir string, log *slog.Logger) (*guard, error) {
	t, err := newTimer()
	if err != nil {
		return nil, err
	}
	g := &guard{
		version:      version,
		dataDir:      dataDir,
		log:          log,
		timer:        t,
		emit:         func(keeper.Event) {},
		attended:     func() bool { return false },
		stopCallback: newStopCallback(),
		leave:        func() {},
		spawns:       make(chan spawnRequest),
		watch:        make(chan int, 1),
		kick:         make(chan struct{}, 1),
		reaped:       make(chan struct{}, 1),
		pidfd:        -1,
	}
	g.watchdog = watchdog.New(log, runDir, g.formerServerMayRun)
	return g, nil
}

// status returns the current status.
func (g *guard) status() keeper.Status {
	s := g.scanUnmanaged()
	g.mu.Lock()
	defer g.mu.Unlock()
	st := g.statusLocked()
	g.addUnmanaged(&st, s)
	return st
}

func (g *guard) statusLocked() keeper.Status {
	st := keeper.Status{
		KeeperPID: os.Getpid(),
		Version:   g.version,
		Protocol:  keeper.Protocol,
		DataDir:   g.dataDir,
		PID:       g.pid,
		Alive:     g.phase != down,
		Started:   g.started,
		Adopted:   g.pidfd >= 0,
		Fencing:   g.fence != nil,
		Highest:   g.highest,
		LastExit:  g.lastExit,
	}
	st.Watchdog = g.watchdog.State()
	if g.armed != nil {
		st.Armed = new(*g.armed)
	}
	if g.waived != nil {
		st.Waived = new(*g.waived)
	}
	return st
}

// present calls f with the status and with the events that bring a newly attached agent up to date. It holds mu during
// the call, so no event can occur in between.
func (g *guard) present(f func(keeper.Status, []keeper.Event)) {
	s := g.scanUnmanaged()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.agentLeft = false
	var past []keeper.Event
	if g.fence != nil {
		past = append(past, keeper.Event{Kind: keeper.FenceBegun, At: g.fence.begun, Repeated: true})
	}
	switch {
	case g.phase == ending:
		past = append(past, keeper.Event{Kind: keeper.PostmasterExited, At: g.exit.At, Exit: new(g.exit), Repeated: true})
	case g.phase == down && g.lastExit != nil:
		past = append(past, keeper.Event{Kind: keeper.ServerDown, At: g.lastExit.At, Exit: g.lastExit, Repeated: true})
	}
	st := g.statusLocked()
	g.addUnmanaged(&st, s)
	f(st, past)
}

// hasServer reports whether a server is in the keeper's charge.
func (g *guard) hasServer() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.phase != down
}

// end marks the keeper as exiting. It refuses while PostgreSQL runs (S4).
func (g *guard) end() error {
	s := g.scanUnmanaged()
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.phase != down:
		return refuse("PostgreSQL (pid %d) is running: stop it first", g.pid)
	case len(s.alone) > 0 || s.scanErr != nil:
		return refuse("processes %v of a former server are still running, or the process scan failed (%v)", s.pids(), s.scanErr)
	}
	g.closed = true
	return nil
}

// signal sends a signal to the postmaster, and never to a process that has reused its pid. The pid of a child cannot be
// reused before the child is reaped, which happens under the same lock. An adopted postmaster is signaled through its
// pidfd. Called with mu held.
func (g *guard) signal(sig syscall.Signal) {
	var err error
	switch {
	case g.phase != running:
		return
	case g.pidfd >= 0:
		err = unix.PidfdSendSignal(g.pidfd, sig, nil, 0)
	default:
		err = unix.Kill(g.pid, sig)
	}
	if err != nil && err != unix.ESRCH {
		g.log.Error("signal the postmaster", "pid", g.pid, "signal", sig.String(), "err", err)
	}
}

// postmasterEnded records the postmaster's exit. Other processes of the server may still run (S1). Called with mu held.
func (g *guard) postmasterEnded(code, sig int) {
	g.exit = keeper.Exit{
		PID: g.pid, At: mono.Now(), Code: code, Signal: sig,
		Ours: g.asked || g.fence != nil, Fenced: g.fence != nil,
	}
	g.phase = ending
	g.expectRestart()
	g.log.Info("postmaster exited", "pid", g.pid, "code", code, "signal", sig, "ours", g.exit.Ours)
	g.pid = 0
	g.emit(keeper.Event{Kind: keeper.PostmasterExited, At: g.exit.At, Exit: new(g.exit)})
	if g.agentLeft && g.armed == nil && (g.pidfd >= 0 || code == 0) {
		g.exitAfterServer()
		return
	}
	g.wakeKiller()
}

// resetServerState clears the state of a server that is down or failed to start. Called with mu held.
func (g *guard) resetServerState() {
	g.armed, g.highest, g.waived, g.config, g.fence = nil, 0, nil, 0, nil
	g.asked, g.immediate, g.orphaned, g.killing, g.pending, g.stopCallback.started = false, false, false, false, 0, false
	g.restartable = false
	g.setTimer(0)
	g.watchdog.Release()
}

// serverDown records that no process of the server is left. Called with mu held.
func (g *guard) serverDown() {
	g.exit.At = mono.Now()
	exit := g.exit
	g.lastExit = &exit
	if g.pidfd >= 0 {
		_ = unix.Close(g.pidfd) // closing a pidfd loses no data
	}
	g.phase, g.pid, g.pidfd, g.started = down, 0, -1, 0
	g.triggerCallback()
	g.resetServerState()
	g.log.Info("server down", "pid", exit.PID, "code", exit.Code, "signal", exit.Signal,
		"ours", exit.Ours, "fenced", exit.Fenced)
	g.emit(keeper.Event{Kind: keeper.ServerDown, At: exit.At, Exit: &exit})
	if g.agentLeft {
		g.exitAfterServer()
	}
}

// setTimer sets the fence timer. Called with mu held.
func (g *guard) setTimer(at events.Instant) {
	if g.closed {
		return // the timer's descriptor may be gone, and there is nothing to fence
	}
	if err := g.timer.set(at); err != nil {
		// This cannot fail with these arguments. If it does, kill the server now: fencing early is better than never.
		g.log.Error("set the fence timer", "err", err)
		if g.armed != nil {
			g.killing = true
			g.wakeKiller()
		}
	}
}

func (g *guard) wakeKiller() {
	notify(g.kick)
}

// notify leaves a request in a channel with a buffer of one, unless one is already waiting. It never blocks.
func notify(requests chan<- struct{}) {
	select {
	case requests <- struct{}{}:
	default:
	}
}

// reap collects children that have exited, including orphaned PostgreSQL processes.
func (g *guard) reap() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WNOHANG, nil)
		if err == unix.EINTR {
			continue
		}
		if err != nil || pid <= 0 {
			break
		}
		g.childEnded(pid, ws)
		switch {
		case g.phase == running && g.pidfd < 0 && pid == g.pid:
			g.postmasterEnded(exitOf(ws))
		case g.phase == starting:
			g.early[pid] = ws
		}
	}
	notify(g.reaped)
}

// exitOf splits a wait status into exit code (-1 if a signal ended it) and signal.
func exitOf(ws unix.WaitStatus) (code, sig int) {
	if ws.Signaled() {
		return -1, int(ws.Signal())
	}
	return ws.ExitStatus(), 0
}
