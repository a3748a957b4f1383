package fsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pgregent/regent/events"
)

// Survey steps every sample event on every state, and returns the defects that it found: a refused edge, a violated invariant, an
// unknown kind of event, or a pair of phase and kind that no state covers.
func Survey(states []State, samples func(*State) []events.Event) []string {
	v := survey{machine: New(), tried: map[[2]string]bool{}, faults: map[string]bool{}}
	for i := range states {
		for _, ev := range samples(&states[i]) {
			v.try(states[i], ev)
		}
	}
	for _, p := range Phases() {
		for _, k := range events.Kinds() {
			if !v.tried[[2]string{string(p), string(k)}] {
				v.faults[fmt.Sprintf("no sample covers %s in phase %s", k, p)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(v.faults))
}

type survey struct {
	machine *Machine
	tried   map[[2]string]bool
	faults  map[string]bool
}

// try steps one event, and the Reconsiders that follow it, on one state.
func (v *survey) try(s State, ev events.Event) {
	v.tried[[2]string{string(s.Phase), string(ev.Kind())}] = true
	from := fmt.Sprintf("%s in phase %s (%s)", ev.Kind(), s.Phase, s.Last.Reason.Rule)
	for range MaxChain + 1 {
		next, d := v.machine.Step(s, events.Entry{Seq: s.Seq + 1, At: when(&s, ev), Wall: s.Wall + 1, Event: ev})
		for _, bad := range Violations(s, next, d) {
			v.faults[from+": "+bad] = true
		}
		if next.Defects > s.Defects && !d.Refused {
			v.faults[from+": the state machine doesn't know this kind of event"] = true
		}
		if !d.Fired() {
			return
		}
		s, ev = next, events.Reconsider{}
	}
	v.faults[from+": the state machine does not come to rest"] = true
}

// when returns the earliest time at which the event could arrive. The event of a deadline can't arrive before it.
func when(s *State, ev events.Event) events.Instant {
	at := s.Now + 1
	switch e := ev.(type) {
	case events.Tick:
		at = max(at, s.NextTick)
	case events.TimerFired:
		at = max(at, s.Timer.At)
	case events.PrimaryStartTimeout:
		at = max(at, s.Revive.Deadline)
	case events.LeaseLost:
		if e.Cause == events.LossExpired {
			at = max(at, s.fenceAt())
		}
	}
	return at
}
