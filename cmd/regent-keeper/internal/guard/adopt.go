package guard

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// startTolerance is how much the start time of a process, converted to wall clock time, may differ from the time in
// postmaster.pid. The file has only whole seconds, and the wall clock drifts against the kernel's clock.
const startTolerance = 3 * time.Second

// pidFile is the content of postmaster.pid.
type pidFile struct {
	pid     int
	dataDir string
	started time.Time
	// status is "starting", "ready" and so on. It is empty until the postmaster has installed its signal handlers and
	// removed the signal files of an earlier run.
	status string
}

// adopt takes charge of a postmaster that this keeper did not start (S5). It opens a pidfd first and verifies the
// process afterwards, so it cannot adopt another process that has reused the pid in between.
func (g *guard) adopt(pid int) error {
	if err := g.lockDataDir(); err != nil {
		return err
	}
	file, err := readPIDFile(g.dataDir)
	if err != nil {
		return refuse("read postmaster.pid: %v", err)
	}
	pid = cmp.Or(pid, file.pid)
	if done, err := g.alreadyGuards(pid); done || err != nil {
		return err
	}
	if err := g.signalFile.beforeServer(g.dataDir); err != nil {
		return refuse("open data directory: %v", err)
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return refuse("open a pidfd for process %d: %v", pid, err)
	}
	started, err := verify(pid, file, g.dataDir)
	if err == nil {
		// If the pidfd's process is still alive, it is the one that was verified.
		if alive := unix.PidfdSendSignal(fd, 0, nil, 0); alive != nil {
			err = refuse("process %d: %v", pid, alive)
		}
	}
	if err == nil {
		err = g.takeCharge(pid, fd, started)
	}
	if err != nil {
		_ = unix.Close(fd) // closing a pidfd loses no data
	}
	return err
}

func (g *guard) alreadyGuards(pid int) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.phase == running && g.pid == pid {
		return true, nil
	}
	return false, g.aliveRefusalLocked()
}

func (g *guard) takeCharge(pid, fd int, started events.Instant) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.aliveRefusalLocked(); err != nil {
		return err
	}
	g.guardAdopted(pid, fd, started)
	return nil
}

// guardAdopted makes a verified postmaster the running one. Called with mu held.
func (g *guard) guardAdopted(pid, fd int, started events.Instant) {
	g.phase, g.pid, g.pidfd, g.started = running, pid, fd, started
	g.exit = keeper.Exit{}
	g.log.Info("postgres adopted", "pid", pid)
	g.watch <- fd // does not block: the buffer holds one, and there is one server at a time
}

// runWatch waits for adopted postmasters to exit. Only their parent can learn their exit status.
func (g *guard) runWatch() {
	for fd := range g.watch {
		for {
			if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1); n > 0 {
				break
			}
			<-time.After(time.Millisecond) // an error is no exit
		}
		g.mu.Lock()
		if g.phase == running && g.pidfd == fd {
			g.postmasterEnded(-1, 0)
		}
		g.mu.Unlock()
	}
}

// readPIDFile reads postmaster.pid: the pid, the data directory, the start time in Unix seconds, and the status in line
// 8.
func readPIDFile(dataDir string) (pidFile, error) {
	b, err := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return pidFile{}, err
	}
	lines := strings.Split(string(b), "\n")
	if len(lines) < 3 {
		return pidFile{}, fmt.Errorf("%d lines, want at least 3", len(lines))
	}
	pid, err := strconv.Atoi(lines[0])
	if err != nil || pid <= 1 {
		return pidFile{}, fmt.Errorf("pid %q", lines[0])
	}
	seconds, err := strconv.ParseInt(lines[2], 10, 64)
	if err != nil {
		return pidFile{}, fmt.Errorf("start time %q", lines[2])
	}
	f := pidFile{pid: pid, dataDir: lines[1], started: time.Unix(seconds, 0)}
	if len(lines) > 7 {
		f.status = strings.TrimSpace(lines[7])
	}
	return f, nil
}

// verify makes sure that pid is the postmaster of the data directory, and returns
// when it was started.
func verify(pid int, file pidFile, dataDir string) (events.Instant, error) {
	if file.pid != pid {
		return 0, refuse("postmaster.pid names process %d, not %d", file.pid, pid)
	}
	if real, err := keeper.Resolve(file.dataDir); err != nil || real != dataDir {
		return 0, refuse("postmaster.pid names data directory %s, not %s", file.dataDir, dataDir)
	}
	p, err := proc.Read(pid)
	if err != nil {
		return 0, refuse("inspect process %d: %v", pid, err)
	}
	if p.State == 'Z' {
		return 0, refuse("process %d has exited", pid)
	}
	if exe := proc.Exe(pid); !keeper.IsServer(exe) {
		return 0, refuse("process %d runs %q, not postgres", pid, exe)
	}
	if p.Dir != dataDir {
		return 0, refuse("the working directory of process %d is %q, not data directory %s", pid, p.Dir, dataDir)
	}
	wall := time.Now().Add(-mono.Now().Sub(p.Started))
	off := wall.Sub(file.started)
	// The clock may have been set since the start. So a process also counts as the postmaster if its children are
	// PostgreSQL processes in the data directory.
	if (off < -startTolerance || off > startTolerance) && findUnmanaged(dataDir).postmaster != pid {
		return 0, refuse(
			"process %d started %s after the time in postmaster.pid and has no PostgreSQL child processes: another process has reused the pid",
			pid, off.Round(time.Second))
	}
	return p.Started, nil
}
