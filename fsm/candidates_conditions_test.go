package fsm

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

func candidateAt(n events.NodeName, flushed, replayed events.LSN) events.Member {
	m := raceMember(n)
	m.State, m.XLogLocation, m.ReplayLSN = "running", flushed, replayed
	return m
}

// The leader is on timeline 3. Its history left timeline 1 at 100, and timeline 2 at 200.
func TestWhoMayBeOnAnotherHistoryThanTheLeader(t *testing.T) {
	s := raceAsync()
	s.Postgres.Led = 3
	s.Store.View.History = events.History{Version: 4, Lines: []events.HistoryLine{{Timeline: 1, LSN: 100}, {Timeline: 2, LSN: 200}}}
	for name, c := range map[string]struct {
		timeline events.Timeline
		at       events.LSN
		stream   string
		astray   bool
	}{
		"on the leader's timeline":      {3, 300, "", false},
		"it publishes no timeline":      {0, 300, "", false},
		"at the fork":                   {1, 100, "", false},
		"beyond the fork":               {1, 101, "", true},
		"it publishes no position":      {1, 0, "", true},
		"beyond the fork, and streams":  {1, 101, "streaming", false},
		"it has only opened its stream": {1, 101, "startup", true},
	} {
		var standbys []events.StandbyState
		if c.stream != "" {
			standbys = []events.StandbyState{{Name: "c", State: c.stream}}
		}
		if got := s.handover(standbys).Astray(events.Member{Name: "c", Timeline: c.timeline, XLogLocation: c.at}); got != c.astray {
			t.Errorf("%s: it may have diverged: %v", name, got)
		}
	}
}

// By its flushed position c comes before d.
func TestTheOrderOfCandidates(t *testing.T) {
	const at = 10 * succession.LittleWAL
	for name, c := range map[string]struct {
		change func(c *events.Member)
		want   []events.NodeName
	}{
		"both have replayed everything": {func(*events.Member) {}, []events.NodeName{"c", "d"}},
		"c has a little to replay":      {func(c *events.Member) { c.ReplayLSN -= succession.LittleWAL }, []events.NodeName{"c", "d"}},
		"c has more to replay":          {func(c *events.Member) { c.ReplayLSN -= succession.LittleWAL + 1 }, []events.NodeName{"d", "c"}},
		"c's last promotion failed":     {func(c *events.Member) { c.Unfit = "failed" }, []events.NodeName{"d", "c"}},
		"c is tagged nofailover":        {func(c *events.Member) { c.Tags.NoFailover = true }, []events.NodeName{"d"}},
	} {
		s := raceAsync()
		s.Store.View.Members = []events.Member{candidateAt("b", at, at), candidateAt("c", at+1, at), candidateAt("d", at, at)}
		c.change(&s.Store.View.Members[1])
		if got := s.handover(nil).Able(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestThePriorityChoosesASuccessorThatCanCatchUp(t *testing.T) {
	const at = 10 * succession.LittleWAL
	for name, c := range map[string]struct {
		connected, from events.NodeName
		state           string
		want            events.NodeName
	}{
		"it streams from the leader": {"d", "", "streaming", "d"},
		"it has lost that stream":    {"", "", "streaming", "c"},
		"it streams through another": {"", "c", "streaming", "d"},
		"it has lost the cascade":    {"", "c", "", "c"},
	} {
		s, d := raceAsync(), candidateAt("d", at, at)
		d.Tags.FailoverPriority, d.Tags.ReplicateFrom, d.ReplicationState = 5, c.from, c.state
		s.Store.View.Members = []events.Member{candidateAt("c", at+1, at+1), d}
		if got := s.handover([]events.StandbyState{{Name: "c"}, {Name: c.connected}}).Able(); got[0] != c.want {
			t.Errorf("%s: %v, want %s first", name, got, c.want)
		}
	}
}

func TestThePriorityDoesNotChooseASuccessorThatConfirmsNothing(t *testing.T) {
	const at = 10 * succession.LittleWAL
	s, d := raceAsync(), candidateAt("d", at, at)
	d.Tags.FailoverPriority = 5
	s.Store.View.Members = []events.Member{candidateAt("c", at+1, at+1), d}
	s.Takeover.Stalls = []takeover.Stall{{Name: "d", Flushed: at, Since: s.Now.Add(-s.Settings.LoopWait)}}
	if got := s.handover([]events.StandbyState{{Name: "c"}, {Name: "d"}}).Able(); got[0] != "c" {
		t.Errorf("%v, want c first", got)
	}
}

func TestWhoCouldLeadInThePlaceOfAMemberThatIsNotPromoted(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *State, a *events.Member)
		could  bool
	}{
		"the former leader, stopped":       {func(*State, *events.Member) {}, true},
		"a running standby":                {func(_ *State, a *events.Member) { a.State = "running" }, true},
		"one that is being cloned":         {func(_ *State, a *events.Member) { a.State = "creating replica" }, false},
		"one outside the sync key":         {func(_ *State, a *events.Member) { a.Name = "d" }, false},
		"one that was in it until the end": {func(s *State, a *events.Member) { a.Name, s.Sync.Before = "d", []events.NodeName{"d"} }, true},
		"one tagged nofailover":            {func(_ *State, a *events.Member) { a.Tags.NoFailover = true }, false},
		"one without its watchdog":         {func(_ *State, a *events.Member) { a.Barred = "no watchdog" }, false},
		"this member itself":               {func(_ *State, a *events.Member) { a.Name = "b" }, false},
	} {
		s := raceSync()
		s.Store.View.Members = []events.Member{raceMember("a")}
		a := &s.Store.View.Members[0]
		a.State = "stopped"
		c.change(s, a)
		if s.othersCanLead() != c.could {
			t.Errorf("%s: could lead: %v", name, s.othersCanLead())
		}
	}
}
