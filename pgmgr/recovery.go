package pgmgr

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// recoveryStalls is how long a starting server may make no progress before it counts as hung.
	recoveryStalls = 30 * time.Second
	// quickStart is how long a start is not monitored, because most finish by then.
	quickStart = 200 * time.Millisecond
)

// starting reports whether postmaster.pid says that the postmaster with that pid accepts no connections yet. Trying to
// connect instead would put a FATAL line into its log each time.
func starting(dataDir string, pid int) bool {
	const statusLine = 7 // pidfile.h
	b, _ := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	lines := strings.Split(string(b), "\n")
	return len(lines) > statusLine && atoi(lines[0]) == pid && strings.TrimSpace(lines[statusLine]) == "starting"
}

// recoveryWatch follows the recovery of a server that accepts no connections yet, from one observation to the next.
type recoveryWatch struct {
	mu    sync.Mutex
	work  *activity // nil: no server is in that state
	pid   int
	began time.Time
	// from and to are roughly where the recovery begins and ends.
	from, to events.LSN
	progress *Progress
}

// observeRecovery reports whether the server is starting, or is recovering from the crash of a backend. If so, it fills
// in st.
func (m *Manager) observeRecovery(st *events.PostgresState) bool {
	w, dir := &m.recovery, m.config().DataDir
	w.mu.Lock()
	defer w.mu.Unlock()
	if !starting(dir, st.PID) && st.Data.ControlState != pgdata.StateCrashRecovery || st.PID == 0 {
		w.work, w.progress = nil, nil
		return false
	}
	if w.work == nil || w.pid != st.PID {
		w.work, w.pid, w.began, w.from, w.progress = newActivity(dir), st.PID, time.Now(), 0, nil
	}
	if time.Since(w.began) >= quickStart {
		all := pgproc.OfServer(dir)
		startup := pgproc.OfKind(all, pgproc.KindStartup)
		w.work.note(append(pgproc.OfKind(all, pgproc.KindCheckpointer), startup...))
		for _, p := range startup {
			w.measure(dir, p, m.knownControl())
		}
	}
	st.Why, st.Hung, st.Advancing = "starting up", true, w.work.stalledFor() < recoveryStalls
	if st.Data.ControlState == pgdata.StateCrashRecovery {
		st.Why = "in crash recovery"
	}
	return true
}

// measure estimates the progress from the WAL segment that the startup process has open. The position within the
// segment is not available.
func (w *recoveryWatch) measure(dataDir string, startup pgproc.Process, c pgdata.Control) {
	fds := fmt.Sprintf("/proc/%d/fd/", startup.PID)
	files, _ := os.ReadDir(fds)
	for _, f := range files {
		target, _ := os.Readlink(fds + f.Name())
		start, ok := c.SegmentStart(filepath.Base(target))
		if !ok {
			continue
		}
		size := events.LSN(c.WALSegmentSize)
		if w.from == 0 {
			w.from, w.to = min(c.RedoLSN, start), c.LastWritten(dataDir)+size
		}
		at := start + size/2
		w.progress = new(Measured("recovery",
			int64(at)-int64(min(w.from, start)), int64(max(w.to, start+size)-w.from), time.Since(w.began)))
	}
}

// recoveryProgress returns the progress of the recovery at the last observation, or nil if there is no recovery.
func (m *Manager) recoveryProgress() *Progress {
	m.recovery.mu.Lock()
	defer m.recovery.mu.Unlock()
	return m.recovery.progress
}
