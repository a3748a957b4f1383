package metrics

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// outage tracks which primary this member sees working, and measures the gap between two primaries.
type outage struct {
	primary events.NodeName // the primary that was seen last
	at      events.Instant  // when it was seen last
	last    time.Duration   // gap at the last change of primary
	changes uint64
}

// see updates the tracker from a state. The new primary measures the outage and publishes it. Until it has, or if it
// runs Patroni, the outage is the time between this member's last sight of the old primary and its first of the new
// one.
func (o *outage) see(s *fsm.State) {
	primary, ok := workingPrimary(s)
	if !ok {
		return
	}
	if o.primary != "" && o.primary != primary {
		o.last = s.Now.Sub(o.at)
		o.changes++
	}
	if m, _ := s.Store.View.Member(primary); m.Outage > 0 {
		o.last = m.Outage
	}
	o.primary, o.at = primary, s.Now
}

// workingPrimary returns the primary that this member sees working: itself, or the one that it streams from.
func workingPrimary(s *fsm.State) (events.NodeName, bool) {
	pg := s.Postgres.State
	leader := s.Store.View.Leader
	switch {
	case !pg.Running || !pg.Ready:
		return "", false
	case s.Phase == fsm.Leading && !pg.InRecovery && s.Leads(s.Now), s.Phase == fsm.Relaying:
		return s.Self, true
	case s.Phase == fsm.Following && pg.Streaming && s.Store.Known && leader.Locked() && leader.Name != s.Self:
		// The leader's member key shows a stop sooner than an idle stream does.
		m, known := s.Store.View.Member(leader.Name)
		return leader.Name, !known || m.State == "running"
	}
	return "", false
}
