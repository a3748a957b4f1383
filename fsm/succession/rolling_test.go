package succession

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func rollingOrder(sync bool, members ...RollingMember) (names string) {
	for _, m := range RollingSuccessors(members, sync) {
		names += string(m.Key.Name)
	}
	return names
}

func healthy(n events.NodeName) RollingMember { return RollingMember{Key: key(n), Healthy: true} }

func TestEachBarOfARollingRestart(t *testing.T) {
	cases := []rowCase[func(*RollingMember)]{
		{row: "nofailover", change: func(m *RollingMember) { m.Key.Tags.NoFailover = true }},
		{row: "nostream", change: func(m *RollingMember) { m.Key.Tags.NoStream = true }},
		{row: "barred", change: func(m *RollingMember) { m.Key.Barred = "no watchdog" }},
		{row: "nosync", change: func(m *RollingMember) { m.Key.Tags.NoSync = true }},
		{row: "unhealthy", change: func(m *RollingMember) { m.Healthy = false }},
	}
	checkRows(t, rollingBars, cases)
	for _, c := range cases {
		b := healthy("b")
		c.change(&b)
		if got := rollingOrder(true, b, healthy("c")); got != "c" {
			t.Errorf("%s: the successors are %q", c.row, got)
		}
	}
}

// In each case b loses by its row, although it wins by all later ones.
func TestEachPreferenceOfARollingRestartCountsAboveThoseBelowIt(t *testing.T) {
	cases := []rowCase[func(*RollingMember)]{
		{row: "fewer missing slots", change: func(m *RollingMember) { m.Key.Slots = []events.SlotReport{{Logical: true, Lacks: "no copy"}} }},
		{row: "synchronous standby", change: func(m *RollingMember) { m.InSync = false }},
		{row: "the leader's site", change: func(m *RollingMember) { m.Local = false }},
		{row: "restarted", change: func(m *RollingMember) { m.Restarted = false }},
		{row: "failover_priority", change: func(m *RollingMember) { m.Key.Tags.FailoverPriority = -1 }},
	}
	checkRows(t, rollingPreferences, cases)
	for i, loses := range cases {
		b, c := healthy("b"), healthy("c")
		b.InSync, b.Restarted, c.InSync, c.Restarted = true, true, true, true
		b.Local, c.Local = true, true
		loses.change(&b)
		for _, later := range cases[i+1:] {
			later.change(&c)
		}
		if got := rollingOrder(true, b, c) + rollingOrder(true, c, b); got != "cbcb" {
			t.Errorf("%s: the orders are %q", loses.row, got)
		}
	}
}

func TestARollingRestartIgnoresNosyncAndTheSyncKeyOutsideOfSynchronousMode(t *testing.T) {
	b, c := healthy("b"), healthy("c")
	b.Key.Tags.NoSync, c.InSync = true, true
	if got := rollingOrder(false, b, c) + rollingOrder(false, c, b); got != "bccb" {
		t.Errorf("the orders are %q", got)
	}
}
