package agent

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

// A server that was already up at the agent's first probe causes no PostgresUp event.
func TestUpIsToldOnceForEachServerThatWasStarted(t *testing.T) {
	o := &observer{mail: newMailbox(), commanded: func() bool { return true }, up: unseen}
	up := events.PostgresUp{}.Kind()
	for i, c := range []struct {
		pid   int
		ready bool
		want  []events.Kind
	}{
		{pid: 1, ready: true},
		{pid: 1}, // it didn't answer this once
		{pid: 1, ready: true},
		{},
		{pid: 2},
		{pid: 2, ready: true, want: []events.Kind{up}},
		{pid: 2, ready: true},
		{pid: 3, ready: true, want: []events.Kind{up}},
	} {
		st := events.PostgresState{Running: c.pid != 0, Ready: c.ready, PID: c.pid}
		o.edges(st)
		o.last = st
		if got := kinds(o.mail.take()); !slices.Equal(got, c.want) {
			t.Errorf("look %d: %v, want %v", i, got, c.want)
		}
	}
}

func TestAProbeThatTheAgentSleptThroughIsRepeatedOnce(t *testing.T) {
	o := new(observer)
	o.last = events.PostgresState{Running: true, Ready: true}
	silent := events.PostgresState{Running: true}
	got := []bool{
		o.agentWasSuspended(silent, observeWithin), o.agentWasSuspended(o.last, 3*observeWithin),
		o.agentWasSuspended(events.PostgresState{}, 3*observeWithin),
		o.agentWasSuspended(silent, 3*observeWithin), o.agentWasSuspended(silent, 3*observeWithin),
	}
	if want := []bool{false, false, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("in time, answered, down, overslept, and once more: %v, want %v", got, want)
	}
}
