package agent

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/agent/sensors"
)

// Vitals is the sensor that says whether PostgreSQL works. The REST API shares it.
func (a *Agent) Vitals() *sensors.Vitals { return a.vitals }

// tellStall logs a new verdict of that sensor, and passes it to the state machine.
func (a *Agent) tellStall(ev events.StallChanged) {
	was := a.Snapshot().Stall
	a.mail.put(ev)
	if ev.Hangs != was.Hangs && ev.Hangs != "" {
		a.log.Warn("health checks fail; this alone causes no failover", "reason", ev.Hangs)
	}
	was.Hangs = ev.Hangs
	if was == ev {
		return
	}
	switch ev.Cause {
	case "":
		a.log.Info("PostgreSQL is no longer stalled")
	case events.StallBlocked:
		a.log.Warn("PostgreSQL holds up the agent; this causes no failover", "reason", ev.Why)
	default:
		a.log.Warn("PostgreSQL cannot serve", "cause", string(ev.Cause), "reason", ev.Why, "failed", ev.Failed)
	}
	a.observe.kick()
}
