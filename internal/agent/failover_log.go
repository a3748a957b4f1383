package agent

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

// failoverLog follows the events that lead to this member's promotion, so that the log can explain a failover.
type failoverLog struct {
	tracker story.SuccessionTracker
	// promoting is set from the beginning of a promotion to its end.
	promoting *story.Succession
}

// tellFailover logs an unplanned failover when this member has become the primary: the cause, the loss, and what to do.
func (a *Agent) tellFailover(ev events.Event, d fsm.Decision) {
	f, self := &a.failover, a.state.Self
	if pulse, ok := ev.(events.PulseChanged); ok {
		f.tracker.Hear(pulse)
	}
	// An agent that is starting first sees its own stale copy of the store.
	if _, seen := ev.(events.ClusterObserved); (seen || d.From == fsm.Init) && d.To != fsm.Init {
		f.tracker.See(self, a.state.Store.View)
	}
	if !d.Fired() {
		return
	}
	if s := f.promoting; s != nil && d.To == fsm.Leading && !s.Planned {
		a.log.Warn("failover: this member is the new primary", "cause", s.Cause, "lost", s.Loss(self), "remedy", s.Remedy(),
			"former_primary", string(s.From))
	}
	f.promoting = f.tracker.Turn(self, d.To, d.Trigger, d.Reason.Text)
}
