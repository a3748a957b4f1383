package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// regent.stall_timeout is counted in ticks and not by the clock, so that an agent that was itself suspended doesn't
// blame the server.
const (
	ticksToFail   = 10
	ticksToReport = 3
	// ticksPerLogin limits the logins. Each costs the server a process, and a log line if log_connections is on.
	ticksPerLogin = 2
)

// stallProber is what stallWatch needs from PostgreSQL and its host.
type stallProber interface {
	Volumes() []pgmgr.Volume
	ProbeSession(context.Context) pgmgr.Admission
}

// stallWatch detects a server that is running but cannot work. Only tick and the methods that it calls use the fields,
// except for the atomic one.
type stallWatch struct {
	pg stallProber
	// probe and completed are pgmgr.Volume's Probe and CompletedWrites. Tests replace them.
	probe     func(pgmgr.Volume) error
	completed func(pgmgr.Volume) string
	// observe requests an observation of the server.
	observe func()

	pid int // the server that the login probes refer to

	// writing is the volume that is being probed, or nil.
	writing atomic.Pointer[pgmgr.Volume]
	// watched is the volume that was being probed at the last tick. sign is its progress marker at that time.
	watched     *pgmgr.Volume
	sign        string
	volumeTicks int

	logins       sync.WaitGroup
	admitted     chan pgmgr.Admission // nil: no login is under way
	admission    pgmgr.Admission
	ticks        int
	sessionTicks int
	// quietTicks are those of sessionTicks since the server last wrote WAL.
	quietTicks int
}

// watchStalls tells the state machine when the server stalls, and when it recovers.
func (a *Agent) watchStalls(ctx context.Context) {
	w := &stallWatch{pg: a.opt.Postgres, probe: pgmgr.Volume.Probe, completed: pgmgr.Volume.CompletedWrites, observe: a.observe.kick}
	defer w.logins.Wait()
	for ctx.Err() == nil {
		s := a.Snapshot()
		if now := w.tick(ctx, s); now != s.Stall {
			a.tellStall(now)
		}
		routines.Pause(ctx, cmp.Or(s.Settings.StallTimeout/ticksToFail, time.Second)) // a second until it is switched on
	}
}

func (a *Agent) tellStall(ev events.StallChanged) {
	switch ev.Cause {
	case "":
		a.log.Info("PostgreSQL is no longer stalled")
	case events.StallBlocked:
		a.log.Warn("PostgreSQL holds up the agent; this causes no failover", "reason", ev.Why)
	default:
		a.log.Warn("PostgreSQL cannot serve", "cause", string(ev.Cause), "reason", ev.Why, "failed", ev.Failed)
	}
	a.mail.put(ev)
	a.observe.kick()
}

// tick collects the results of the probes, starts the next ones, and returns the most serious problem.
func (w *stallWatch) tick(ctx context.Context, s *fsm.State) events.StallChanged {
	pg := s.Postgres.State
	off := s.Settings.StallTimeout == 0 || !pg.Running
	if off || pg.PID != w.pid {
		w.pid, w.sessionTicks, w.admission, w.admitted = pg.PID, 0, pgmgr.Admission{}, nil
	}
	if off {
		w.volumeTicks = 0
		return events.StallChanged{}
	}
	w.checkVolumes(pg)
	w.checkSessions(ctx, s)
	switch {
	case w.volumeTicks >= ticksToReport:
		why := fmt.Sprintf("the volume of %s completes no write", w.watched.Dir)
		return events.StallChanged{Cause: events.StallVolume, Why: why, Failed: w.volumeTicks >= ticksToFail}
	case w.sessionTicks >= ticksToReport:
		why := "PostgreSQL takes no new session: " + w.admission.Fault
		if w.admission.Fault == "" {
			why += "a login gets no answer"
		}
		if w.quietTicks < w.sessionTicks {
			why += "; the timeout counts from its last write"
		}
		return events.StallChanged{Cause: events.StallSessions, Why: why, Failed: w.quietTicks >= ticksToFail}
	case w.admission.Blocked != "":
		return events.StallChanged{Cause: events.StallBlocked, Why: "the agent can't log in: " + w.admission.Blocked}
	case w.admission.Full:
		return events.StallChanged{Cause: events.StallFull, Why: "max_connections is used up"}
	default:
		return events.StallChanged{}
	}
}

// checkVolumes counts the ticks during which one probe has been pending and its volume has made no progress. A slow
// volume also delays the probe, but completes other writes meanwhile.
func (w *stallWatch) checkVolumes(pg events.PostgresState) {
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
		w.watched, w.sign, w.volumeTicks = v, sign, 0
	}
	w.volumeTicks++
}

// probeVolumes writes to each volume. Nothing waits for it, because a write to a hanging volume cannot be interrupted.
func (w *stallWatch) probeVolumes() {
	defer w.writing.Store(nil)
	for _, v := range w.pg.Volumes() {
		w.writing.Store(&v)
		_ = w.probe(v) // an error is not a stall; PostgreSQL gets it too, and crashes if it matters
	}
}

// checkSessions counts the ticks since the last successful login.
func (w *stallWatch) checkSessions(ctx context.Context, s *fsm.State) {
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
	if pg.Advancing || s.Op != nil && s.Op.Kind == (fsm.Stop{}).Kind() {
		w.admission, w.sessionTicks = pgmgr.Admission{}, 0
		return
	}
	if w.sessionTicks++; w.admitted == nil && w.admission.Fault == "" || w.admission.Blocked != "" {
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
