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
	told    Outages
}

// Outages is what the members' journals say of recent outages, with the time in which commits hung.
type Outages struct {
	// Succession is the length of the last one in which the primary changed, to Successor.
	Successor  events.NodeName
	Succession time.Duration
	// The other fields describe the latest one. Began is zero if there is none.
	Began            time.Time
	Length           time.Duration
	AtLeast, Ongoing bool
}

func (o *outage) recall(told Outages) {
	was := o.told
	if told.Successor == "" {
		told.Successor, told.Succession = was.Successor, was.Succession
	}
	if told.Began.IsZero() && !was.Ongoing {
		told.Began, told.Length, told.AtLeast = was.Began, was.Length, was.AtLeast
	}
	o.told = told
}

func (o *outage) write(p *Page) {
	last := o.last
	if o.told.Successor == o.primary || o.primary == "" {
		last = max(last, o.told.Succession)
	}
	p.Add(Gauge, "regent_last_failover_outage_seconds",
		"Time without writes at the last change of primary, including commits that hung before and after it. "+
			"0 if no change of primary is known.", Seconds(last))
	p.Add(Counter, "regent_primary_changes_total", "Changes of primary that this member saw since it started.", Whole(o.changes))
	var began uint64
	if !o.told.Began.IsZero() {
		began = uint64(max(o.told.Began.Unix(), 0))
	}
	p.Add(Gauge, "regent_last_outage_seconds", "Length of the latest outage, with or without a change of primary. 0 if none is known.",
		Seconds(o.told.Length))
	p.Add(Gauge, "regent_last_outage_at_least", "Value is 1 if that outage goes on or may have been longer, 0 otherwise.",
		Flag(o.told.AtLeast))
	p.Add(Gauge, "regent_last_outage_start_timestamp_seconds", "When that outage began, in seconds since 1970. 0 if none is known.",
		Whole(began))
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
