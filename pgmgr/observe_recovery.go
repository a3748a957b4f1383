package pgmgr

import (
	"cmp"
	"context"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// recoveryStalls is how long a starting server may make no progress before it counts as hung.
	recoveryStalls = 30 * time.Second
	// walOverdue is how long a starting standby looks for the same WAL segment before it counts as waiting for it.
	walOverdue = 3 * time.Second
	// quickStart is how long a start is not monitored, because most finish by then.
	quickStart = 200 * time.Millisecond
)

// recoveryWatch follows the recovery of a server that accepts no connections yet, from one observation to the next.
type recoveryWatch struct {
	mu    sync.Mutex
	work  *activity // nil: no server is in that state
	pid   int
	began time.Time
	// from and to are roughly where the recovery begins and ends.
	from, to events.LSN
	progress *Progress
	// wanted is the segment in the title of the startup process, and wantedSince is when it was first seen there.
	wanted      string
	wantedSince time.Time
}

// observeRecovery reports whether the server is starting, or is recovering from the crash of a backend. If so, it fills
// in st.
func (m *Manager) observeRecovery(ctx context.Context, st *events.PostgresState) bool {
	w, dir := &m.recovery, m.Config().DataDir
	starting := PostmasterStarting(dir, st.PID) && !openDespiteStatus(ctx, m.Config())
	w.mu.Lock()
	defer w.mu.Unlock()
	if !starting && st.Data.ControlState != pgdata.StateCrashRecovery || st.PID == 0 {
		w.work, w.progress = nil, nil
		return false
	}
	if w.work == nil || w.pid != st.PID {
		w.work, w.pid, w.began, w.from, w.progress = newActivity(dir), st.PID, time.Now(), 0, nil
		w.wanted = ""
	}
	if time.Since(w.began) >= quickStart {
		all := pgproc.OfServer(dir)
		startup := pgproc.OfKind(all, pgproc.KindStartup)
		w.work.Note(append(pgproc.OfKind(all, pgproc.KindCheckpointer), startup...))
		for _, p := range startup {
			open := w.measure(dir, p, m.KnownControl())
			st.AwaitsWAL = st.Data.Standby && w.awaitsWAL(pgproc.TitleOf(p.PID), open, time.Now())
		}
	}
	st.Why, st.Hung, st.Advancing = "starting up", true, w.work.stalledFor() < recoveryStalls
	if st.Data.ControlState == pgdata.StateCrashRecovery {
		st.Why = "in crash recovery"
	}
	return true
}

// awaitsWAL reports whether the startup process gets no further than the segment in its title. It closes the file when it
// finds no more WAL, unless a walreceiver is still connected to a dead host.
func (w *recoveryWatch) awaitsWAL(title string, open bool, now time.Time) bool {
	named := titleSegment.FindStringSubmatch(title)
	if named == nil {
		return false
	}
	if named[1] != w.wanted {
		w.wanted, w.wantedSince = named[1], now
	}
	return now.Sub(w.wantedSince) >= walOverdue && (!open || now.Sub(w.work.Moved) >= recoveryStalls)
}

// titleSegment captures a segment without its timeline, because recovery tries each timeline in turn.
var titleSegment = regexp.MustCompile(`[0-9A-F]{8}([0-9A-F]{16})`)

// measure estimates the progress from the WAL segment that the startup process has open. The position within the
// segment is not available. It reports whether a segment is open.
func (w *recoveryWatch) measure(dataDir string, startup pgproc.Process, c pgdata.Control) (open bool) {
	for _, target := range pgproc.OpenFiles(startup.PID) {
		start, ok := c.SegmentStart(filepath.Base(target))
		if !ok {
			continue
		}
		open = true
		size := events.LSN(c.WALSegmentSize)
		if w.from == 0 {
			w.from, w.to = min(c.RedoLSN, start), c.LastWritten(dataDir)+size
		}
		at := start + size/2
		w.progress = new(Measured("recovery",
			int64(at)-int64(min(w.from, start)), int64(max(w.to, start+size)-w.from), time.Since(w.began)).Idle(w.work.stalledFor()))
	}
	return open
}

// recoveryProgress returns the progress of the recovery at the last observation, or nil if there is no recovery.
func (m *Manager) recoveryProgress() *Progress {
	m.recovery.mu.Lock()
	defer m.recovery.mu.Unlock()
	return m.recovery.progress
}

// Progress returns the progress of the running operation, or nil if no long operation is running.
func (m *Manager) Progress() *Progress {
	return cmp.Or(m.toolProgress(), m.recoveryProgress())
}
