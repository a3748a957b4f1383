package sensors

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr"
)

// ticksPerLogin limits the logins. Each costs the server a process, and a log line if log_connections is on.
const ticksPerLogin = 2

// probes are the periodic logins and writes. Only tick and the methods that it calls use the fields, except for the atomic one.
type probes struct {
	progress

	pg interface {
		Volumes() []pgmgr.Volume
		ProbeSession(context.Context) pgmgr.Admission
	}
	// probe and completed are pgmgr.Volume's Probe and CompletedWrites. Tests replace them.
	probe     func(pgmgr.Volume) error
	completed func(pgmgr.Volume) string
	// observe requests an observation of the server.
	observe func()

	// writing is the volume that is being probed, or nil.
	writing atomic.Pointer[pgmgr.Volume]
	// watched is the volume that was being probed at the last tick. sign is its progress marker at that time.
	watched *pgmgr.Volume
	sign    string

	logins   sync.WaitGroup
	admitted chan pgmgr.Admission // nil: no login is under way
	ticks    int
}

// tick collects the results of the probes, and starts the next ones.
func (w *probes) tick(ctx context.Context, s *fsm.State) {
	pg := s.Postgres.State
	off := s.Settings.StallTimeout == 0 || !pg.Running
	if off || pg.PID != w.pid {
		w.pid, w.sessionTicks, w.admission, w.admitted = pg.PID, 0, pgmgr.Admission{}, nil
	}
	if off {
		w.volumeTicks = 0
		return
	}
	w.checkVolumes(pg)
	w.checkSessions(ctx, s)
}

// checkVolumes counts the ticks during which one probe has been pending and its volume has made no progress. A slow
// volume also delays the probe, but completes other writes meanwhile.
func (w *probes) checkVolumes(pg events.PostgresState) {
	v := w.writing.Load()
	if v == nil {
		w.watched, w.volumeTicks = nil, 0
		w.writing.Store(&pgmgr.Volume{Dir: "the data directory"})
		go w.probeVolumes()
		return
	}
	sign := w.completed(*v)
	if sign == "" && v.HoldsWAL {
		sign = fmt.Sprint(pg.Position, pg.Received)
		w.observe()
	}
	if v != w.watched || sign != w.sign {
		w.watched, w.sign, w.volume, w.volumeTicks = v, sign, v.Dir, 0
	}
	w.volumeTicks++
}

// probeVolumes writes to each volume. Nothing waits for it, because a write to a hanging volume cannot be interrupted.
func (w *probes) probeVolumes() {
	defer w.writing.Store(nil)
	for _, v := range w.pg.Volumes() {
		w.writing.Store(&v)
		_ = w.probe(v) // an error is not a stall; PostgreSQL gets it too, and crashes if it matters
	}
}

// checkSessions counts the ticks since the last successful login.
func (w *probes) checkSessions(ctx context.Context, s *fsm.State) {
	pg := s.Postgres.State
	select {
	case w.admission = <-w.admitted:
		w.admitted = nil
		if w.admission.Writing {
			w.quietTicks = -1 // this tick is counted below
		}
		if w.admission.Closed && !pg.Ready { // a start or a shutdown, which have their own rules
			w.admission = pgmgr.Admission{}
		}
	default:
	}
	if pg.PID == 0 { // a login would only find no listener, which is no fault of the server
		w.admission = pgmgr.Admission{Fault: "its postmaster has exited, and its last processes cannot be killed"}
	}
	if pg.Advancing || s.Op != nil && s.Op.Kind == (fsm.Stop{}).Kind() {
		w.admission, w.sessionTicks = pgmgr.Admission{}, 0
		return
	}
	w.sessionTicks++
	if w.admitted == nil && w.admission.Fault == "" || w.admission.Blocked != "" {
		w.sessionTicks = 0
	}
	w.quietTicks = min(w.quietTicks+1, w.sessionTicks)
	if w.ticks++; w.admitted != nil || w.ticks%ticksPerLogin != 0 && w.admission.Fault == "" {
		return
	}
	admitted := make(chan pgmgr.Admission, 1)
	w.admitted = admitted
	w.logins.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, s.Settings.StallTimeout)
		defer cancel()
		admitted <- w.pg.ProbeSession(ctx)
	})
}
