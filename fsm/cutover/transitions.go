package cutover

import (
	"cmp"
	"time"

	"github.com/pgregent/regent/events"
)

// Made describes new data that is shut down and has never run.
type Made struct {
	System   events.SystemID `json:"system"`
	Timeline events.Timeline `json:"timeline"`
	Bytes    int64           `json:"bytes,omitempty"`
	Result   string          `json:"result,omitempty"`
	Gap      string          `json:"gap,omitempty"`
	Control  string          `json:"control,omitempty"`
	// Subscriptions is as in Options.
	Subscriptions bool `json:"subscriptions,omitempty"`
}

// enter begins a phase. The serial is based on the time, so that it keeps growing even if the store has lost the
// record.
func (r *Record) enter(p Phase, now time.Time) {
	r.Serial, r.Change.Phase = max(r.Serial+1, now.UnixMilli()), p
	for name := range r.Change.Reports {
		r.Change.Tell(name, func(r *Report) { r.Doing, r.Problem, r.Failures = "", "", 0 })
	}
}

// Stopped ends the phase in which the members leave. describing are the keys that describe the data that ran last, and
// timeline is its newest.
func (r *Record) Stopped(describing map[string]string, timeline events.Timeline, now time.Time) {
	c := &r.Change
	if c.Back {
		c.Timeline, r.Generation = max(c.Timeline, timeline), c.From
		r.enter(Starting, now)
		return
	}
	c.Saved = describing
	r.enter(Building, now)
}

// Built makes the new data the current generation. If that ends at a gap, it only reports the gap, until the loss is accepted.
func (r *Record) Built(m Made, now time.Time) {
	c := &r.Change
	if m.Gap != "" && !c.Served {
		c.Result, c.Gap = m.Result, m.Gap
		return
	}
	c.To.System, c.Timeline, c.Bytes, c.Result, c.Gap, c.Served = m.System, m.Timeline, m.Bytes, m.Result, m.Gap, true
	c.Control = m.Control
	if c.Reuse {
		c.Fallback = c.wholeStandby()
		c.Reuse = c.Fallback != "" // S51
	}
	r.Generation = c.To
	r.enter(Starting, now)
}

// Failed rolls back new data that has never run (S52).
func (r *Record) Failed(why string, now time.Time) {
	c := &r.Change
	c.Failure, c.Named, c.Served = why, false, false
	r.turnBack(cmp.Or(c.Former, c.Primary), "", now)
}

// Started lets the other members in. up is when the primary began to serve; zero: the members are to elect one.
func (r *Record) Started(up, now time.Time) {
	r.Change.Up = up
	r.enter(Serving, now)
}

// turnBack reverses the change, so that primary will lead with the old data. leader is the current leader.
func (r *Record) turnBack(primary, leader events.NodeName, now time.Time) {
	c := &r.Change
	next := Stopping
	switch {
	case c.Phase == Stopping && !c.Back:
		next = Serving // no data was touched, so the members just resume
	case c.Phase == Serving:
		c.Last, c.Down = leader, now
	case c.Phase == Starting:
		c.Last = c.Primary
	case c.Phase == Building:
		c.Last = ""
	}
	c.Back, c.Primary, c.Up = true, primary, time.Time{}
	c.Archive, c.BacksUp = "", false
	for name := range c.Reports {
		c.Tell(name, func(r *Report) { r.Prepared = false })
	}
	r.enter(next, now)
}
