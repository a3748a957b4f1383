package succession

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func lacksASlot(m *events.Member) {
	m.Slots = []events.SlotReport{{Name: "cdc", Logical: true, Lacks: "no copy"}}
}

// In each case the peer wins by its row, although it loses by all later ones.
func TestEachHeadStartCountsAboveThoseBelowIt(t *testing.T) {
	type change = func(r *Race, c *events.Peer, wins bool)
	cases := []rowCase[change]{
		{row: "no failed promotion", change: func(r *Race, _ *events.Peer, wins bool) { r.Failures = pick(wins, 1, 0) }},
		{row: "fewer missing slots", change: func(r *Race, _ *events.Peer, wins bool) { lacksASlot(&r.View.Members[pick(wins, 0, 1)]) }},
		{row: "the wanted site", change: func(r *Race, _ *events.Peer, wins bool) {
			r.View.Members[0].Site, r.View.Members[1].Site, r.View.Status.CurrentSite = "east", "west", pick[events.Site](wins, "west", "east")
		}},
		{row: "much less to replay", change: func(r *Race, c *events.Peer, wins bool) {
			r.Postgres.Replayed, c.Replayed = 3*LittleWAL, pick[events.LSN](wins, 5*LittleWAL, LittleWAL)
		}},
		{row: "failover_priority", change: func(r *Race, c *events.Peer, wins bool) {
			r.Settings.Tags.FailoverPriority, c.Tags.FailoverPriority = 2, pick(wins, 3, 1)
		}},
		{row: "replay not blocked", change: func(r *Race, c *events.Peer, wins bool) {
			r.Postgres.ReplayBlockedBy, c.ReplayBlocked = pick(wins, "a query", ""), !wins
		}},
		{row: "not the crashed leader", change: func(r *Race, c *events.Peer, wins bool) {
			r.Settings.PrimaryStartTimeout, r.Last.Leader = 0, pick(wins, r.Self, c.Name)
		}},
		{row: "name", change: func(_ *Race, c *events.Peer, wins bool) { c.Name = pick[events.NodeName](wins, "a", "c") }},
	}
	checkRows(t, headStarts, cases)
	for i, c := range cases {
		for _, wins := range []bool{false, true} {
			r := race()
			for _, later := range cases[i+1:] {
				later.change(r, &r.Peers[0], false)
			}
			c.change(r, &r.Peers[0], wins)
			if first, why := r.Outranked(); first != wins {
				t.Errorf("%s: the peer wins by it: %v; %s", c.row, wins, why)
			}
		}
	}
}

func TestARequestedSiteCountsAboveTheLastLeaders(t *testing.T) {
	r := race()
	r.View.Members[0].Site, r.View.Members[1].Site, r.View.Status.CurrentSite = "east", "west", "east"
	r.Request = events.FailoverRequest{Leader: "a", Site: "west"}
	if first, why := r.Outranked(); !first {
		t.Error(why)
	}
}

func pick[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

// In each case one successor loses by its row, although it wins by all later ones.
func TestEachPreferenceCountsAboveThoseBelowIt(t *testing.T) {
	cases := []rowCase[func(loser *successor)]{
		{row: "no failed promotion", change: func(s *successor) { s.key.Unfit = "failed" }},
		{row: "fewer missing slots", change: func(s *successor) { lacksASlot(&s.key) }},
		{row: "the wanted site", change: func(s *successor) { s.inSite = false }},
		{row: "much less to replay", change: func(s *successor) { s.backlog++ }},
		{row: "keeps up", change: func(s *successor) { s.keepsUp = false }},
		{row: "failover_priority", change: func(s *successor) { s.key.Tags.FailoverPriority-- }},
		{row: "more flushed", change: func(s *successor) { s.flushed-- }},
		{row: "more replayed", change: func(s *successor) { s.replayed-- }},
		{row: "name", change: func(s *successor) { s.key.Name = "z" }},
	}
	checkRows(t, preferences, cases)
	for i, c := range cases {
		winner, loser := &successor{key("c"), 100, 100, 0, true, true}, &successor{key("c"), 100, 100, 0, true, true}
		c.change(loser)
		for _, later := range cases[i+1:] {
			later.change(winner)
		}
		if firstDifference(preferences, winner, loser) >= 0 || firstDifference(preferences, loser, winner) <= 0 {
			t.Errorf("%s doesn't decide", c.row)
		}
	}
}

func TestEachObstacleKeepsALeaderFromHandingOverAndComesBeforeThoseBelowIt(t *testing.T) {
	cases := []rowCase[func(*events.Member)]{
		{"no REST API", func(m *events.Member) { m.APIURL = "" }, "no REST API"},
		{"nofailover", func(m *events.Member) { m.Tags.NoFailover = true }, "nofailover"},
		{"barred", func(m *events.Member) { m.Barred = "no watchdog" }, "can't lead: no watchdog"},
		{"primary", func(m *events.Member) { m.Role, m.State = "primary", "running" }, "is a primary"},
		{"may have diverged", func(m *events.Member) { m.Timeline = 1 }, "is on timeline 1, not 2"},
		{"not running", func(m *events.Member) { m.State = "" }, "is not running (none)"},
		{"maximum_lag_on_failover", func(m *events.Member) { m.XLogLocation = 99 }, "is 1001 bytes behind"},
	}
	checkRows(t, obstacles, cases)
	h, fit := Handover{Situation: situation(), Timeline: 2}, key("c")
	h.View.Status.Optime, fit.XLogLocation = 1100, 100
	if why := h.Obstacle(fit); why != "" {
		t.Errorf("a fit member %s", why)
	}
	withLater := fit
	for _, c := range slices.Backward(cases) {
		for _, m := range []*events.Member{new(fit), &withLater} {
			c.change(m)
			if !says(h.Obstacle(*m), c.want) {
				t.Errorf("%s: %q", c.row, h.Obstacle(*m))
			}
		}
	}
}

func TestAMembersOwnStreamIsNewerThanItsKey(t *testing.T) {
	h := Handover{Situation: situation()}
	h.Standbys = []events.StandbyState{{Name: "c", Flushed: 160, Replayed: 150}, {Name: "d", Flushed: 200, Replayed: 200}}
	c := key("c")
	c.State, c.XLogLocation, c.ReplayLSN = "starting", 100, 100
	if h.Flushed(c) != 160 || h.replayed(c) != 150 || h.Obstacle(c) != "" {
		t.Errorf("c has flushed %d, replayed %d, and %q", h.Flushed(c), h.replayed(c), h.Obstacle(c))
	}
	c.Name = "e"
	if h.Obstacle(c) == "" {
		t.Error("the streams of others make a member run")
	}
}

func TestOnlyAClearLeadInReplayRanksCandidates(t *testing.T) {
	const at = 10 * LittleWAL
	for name, c := range map[string]struct {
		a, b events.LSN
		want int
	}{
		"a little further":        {at + LittleWAL, at, 0},
		"clearly further":         {at + LittleWAL + 1, at, 1},
		"clearly behind":          {at, at + LittleWAL + 1, -1},
		"the first is not known":  {0, at, 0},
		"the second is not known": {at, 0, 0},
	} {
		if got := servesSooner(c.a, c.b); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
