package sensors

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// HangsAfter is how long a server may take to answer, or its postmaster stand still, before health checks count it as
// hanging and not just busy.
const HangsAfter = 2 * time.Second

// regent.stall_timeout is counted in ticks and not by the clock, so that an agent that was itself suspended doesn't
// blame the server.
const (
	ticksToFail   = 10
	ticksToReport = 3
)

// record is all that is known of whether the server works. Every verdict is a function of it.
type record struct {
	// answered is when the server last answered a query, even with a refusal. overdue is set if a health check has waited
	// HangsAfter in vain since.
	answered events.Instant
	overdue  bool

	// still is what blocks the postmaster, and stillFor for how long.
	still    pgmgr.Standstill
	stillFor time.Duration

	progress
}

// progress is the part of the record that the periodic probes fill in.
type progress struct {
	pid int // the server that the rest refers to

	// volumeTicks counts the ticks during which the volume has completed no write.
	volume      string
	volumeTicks int

	// admission is the result of the last login. sessionTicks counts the ticks since one succeeded, and quietTicks those
	// of them since the server last wrote WAL.
	admission                pgmgr.Admission
	sessionTicks, quietTicks int
}

// verdict is what the state machine is told of the server that it knows.
func (r record) verdict(pg events.PostgresState) (v events.StallChanged) {
	if !pg.Running {
		return v
	}
	if pg.PID == r.pid {
		v = r.stall()
	}
	v.Hangs = r.hangs()
	return v
}

// hangs returns why health checks fail without waiting for regent.stall_timeout, or "".
func (r record) hangs() string {
	switch {
	case r.standsStill():
		return "the postmaster " + r.still.Why
	case r.overdue:
		return fmt.Sprintf("a query has had no answer for %s", HangsAfter)
	default:
		return ""
	}
}

func (r record) standsStill() bool { return r.still.Why != "" && r.stillFor >= HangsAfter }

// stall returns the most serious problem that the periodic probes have found.
func (p progress) stall() events.StallChanged {
	switch {
	case p.volumeTicks >= ticksToReport:
		why := fmt.Sprintf("the volume of %s completes no write", p.volume)
		return events.StallChanged{Cause: events.StallVolume, Why: why, Failed: p.volumeTicks >= ticksToFail}
	case p.sessionTicks >= ticksToReport:
		why := "PostgreSQL takes no new session: " + p.admission.Fault
		if p.admission.Fault == "" {
			why += "a login gets no answer"
		}
		if p.quietTicks < p.sessionTicks {
			why += "; the timeout counts from its last write"
		}
		return events.StallChanged{Cause: events.StallSessions, Why: why, Failed: p.quietTicks >= ticksToFail}
	case p.admission.Blocked != "":
		return events.StallChanged{Cause: events.StallBlocked, Why: "the agent can't log in: " + p.admission.Blocked}
	case p.admission.Full:
		return events.StallChanged{Cause: events.StallFull, Why: "max_connections is used up"}
	default:
		return events.StallChanged{}
	}
}
