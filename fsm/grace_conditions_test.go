package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestWhichStopsTheGracePeriodChanges(t *testing.T) {
	for name, c := range map[string]struct {
		by         string
		ago        time.Duration
		stop, want Stop
	}{
		"late in a shutdown":     {"SIGTERM", 15 * time.Second, Stop{Checkpoint: true}, Stop{Checkpoint: true, Prepared: true}},
		"early, and prepared":    {"SIGTERM", 0, Stop{Checkpoint: true, Prepared: true}, Stop{Checkpoint: true, Prepared: true}},
		"not an unplanned one":   {"SIGTERM", time.Minute, Stop{}, Stop{}},
		"not a switchover":       {"", time.Minute, Stop{Checkpoint: true}, Stop{Checkpoint: true}},
		"not one for an upgrade": {events.ByChangeover, time.Minute, Stop{Checkpoint: true}, Stop{Checkpoint: true}},
	} {
		e := leasedPrimary()
		e.Store.View.Members = []events.Member{{Name: e.Self, Grace: 30 * time.Second}}
		e.Shutdown, e.ShutdownAt, e.Now = c.by, e.Now, e.Now.Add(c.ago)
		if got := e.withinGrace(c.stop); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAStopIsCutShortOnlyForAMemberThatMayLead(t *testing.T) {
	start := func() *effects {
		e := leasedPrimary()
		e.Store.View.Members = []events.Member{{Name: e.Self, State: "running", Grace: time.Minute}, {Name: "b", State: "running"}}
		e.Shutdown, e.ShutdownAt = "SIGTERM", e.Now
		return e
	}
	leasedCases[bool]{
		"it lags":           {func(s *State) { s.Store.View.Status.Optime = 1 << 40 }, true},
		"it is stopped":     {func(s *State) { s.Store.View.Members[1].State = "stopped" }, false},
		"it is terminating": {func(s *State) { s.Store.View.Members[1].Barred = "terminating" }, false},
		"it has nofailover": {func(s *State) { s.Store.View.Members[1].Tags.NoFailover = true }, false},
	}.check(t, start, func(e *effects) bool { return e.withinGrace(Stop{Checkpoint: true}).Within != 0 })
}

func TestALeaderDoesNotStayForAMemberThatIsTerminating(t *testing.T) {
	terminating := []events.Member{{Name: "b", APIURL: "http://b", Barred: "terminating"}}
	start := func() *effects {
		e := leasedPrimary()
		e.Race.Peers = []events.Peer{{Name: "b", Answered: true, Tags: events.Tags{FailoverPriority: 1}}}
		return e
	}
	leasedCases[bool]{
		"it is starting":    {func(*State) {}, true},
		"it is terminating": {func(s *State) { s.Store.View.Members = terminating }, false},
		"it was, and has left": {func(s *State) {
			s.Store.View.Members, s.Memory.Members = nil, terminating
		}, false},
	}.check(t, start, func(e *effects) bool { return e.successorReturning() })
}
