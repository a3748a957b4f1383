package bench

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox"
)

// handoverSteps are the parts of a planned change's outage, in order. Each ends with an event in some member's journal.
var handoverSteps = []struct {
	name string
	ends func(events.Event) bool
}{
	{"shutdown", func(ev events.Event) bool { _, is := ev.(events.CleanShutdown); return is }},
	{"the successor confirms its WAL", finished(fsm.AskPosition{})},
	{"the leader lock moves", finished(fsm.HandOver{})},
	{"promotion", finished(fsm.Promote{})},
	{"the client's first write", func(events.Event) bool { return false }},
}

func finished(a fsm.Action) func(events.Event) bool {
	return func(ev events.Event) bool {
		f, is := ev.(events.ActionFinished)
		return is && f.Action == a.Kind() && f.Class == events.Done
	}
}

// Handover holds the durations of one trial's steps.
type Handover []time.Duration

// Breakdown holds the handovers of several trials.
type Breakdown []Handover

// readHandover reads a trial's steps from the journals.
func readHandover(c *sandbox.Cluster, r live.Result) (Handover, error) {
	var during []events.Entry
	for _, n := range c.Nodes() {
		for record, err := range journal.Read(n.JournalDir()) {
			if err != nil {
				return nil, fmt.Errorf("read the journal of %s: %w", n.Name(), err)
			}
			if record.Derived || record.Wall < r.OutageBegan.UnixNano() {
				continue
			}
			if e, err := replay.Entry(record.Record); err == nil { // other records are not events
				during = append(during, e)
			}
		}
	}
	return splitOutage(r.OutageBegan, r.Outage, during), nil
}

// splitOutage divides an outage among handoverSteps. A step whose event comes after the outage, or never, gets the rest.
func splitOutage(began time.Time, outage time.Duration, during []events.Entry) (took []time.Duration) {
	var at time.Duration
	for _, step := range handoverSteps {
		end := outage
		for _, e := range during {
			if step.ends(e.Event) {
				end = min(end, time.Unix(0, e.Wall).Sub(began))
			}
		}
		took, at = append(took, max(end-at, 0)), max(at, end)
	}
	return took
}

// String gives each step's median, or nothing if no trial has a handover.
func (b Breakdown) String() string {
	var parts []string
	for i, step := range handoverSteps {
		var all []time.Duration
		for _, trial := range b {
			if i < len(trial) {
				all = append(all, trial[i])
			}
		}
		if all == nil {
			return ""
		}
		parts = append(parts, fmt.Sprintf("%s %d ms", step.name, live.Median(all).Milliseconds()))
	}
	return "where the time goes: " + strings.Join(parts, ", ")
}
