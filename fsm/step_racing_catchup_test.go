package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// catchUpNeeded is raceAsync where c is ahead, and tagged nofailover.
func catchUpNeeded() *State {
	s := raceAsync()
	s.Race.Peers[0].Position, s.Race.Peers[0].Tags.NoFailover = 200, true
	return s
}

func TestFromWhomMissingWALCanBeStreamed(t *testing.T) {
	raceCases{
		"a standby that is ahead":   {raceUnchanged, true},
		"its address is not known":  {func(s *State, _ *events.Peer) { s.Store.View.Members[1].ConnURL = "" }, false},
		"its server is down":        {func(_ *State, c *events.Peer) { c.Reachable = false }, false},
		"it is a primary":           {func(_ *State, c *events.Peer) { c.Primary = true }, false},
		"it still replays":          {func(_ *State, c *events.Peer) { c.AtLeast = true }, false},
		"it is on another timeline": {func(_ *State, c *events.Peer) { c.Timeline++ }, false},
		"b may have WAL of its own": {func(s *State, _ *events.Peer) { s.Postgres.Wrote = true }, false},
		"b has the leader's final position": {func(s *State, _ *events.Peer) {
			s.Store.View.Status.Final = &events.FinalPosition{LSN: 100, End: 200, Timeline: 1}
		}, false},
	}.check(t, catchUpNeeded, "b can catch up from c", raceOfPeer((*succession.Race).CanFetch))
}

func TestOnlyAFailoverInSynchronousModePassesOverAPeerThatMayLead(t *testing.T) {
	raceCases{
		"a failover to b":                     {func(s *State, _ *events.Peer) { raceRequest(s, "", "b") }, true},
		"the same, with synchronous mode off": {func(s *State, _ *events.Peer) { raceRequest(s, "", "b"); s.Settings.Sync = false }, false},
		"no request":                          {raceUnchanged, false},
	}.check(t, raceSync, "c will not lead", raceOfPeer((*succession.Race).PassedOver))
}

func TestCatchingUpIsGivenUpWhenNothingHasComeForATTL(t *testing.T) {
	aTTLLater := func(s *State, _ *events.Peer) { s.Now = s.Now.Add(s.Settings.TTL) }
	raceCases{
		"at first":                     {raceUnchanged, true},
		"c may lead itself":            {func(_ *State, c *events.Peer) { c.Tags.NoFailover = false }, false},
		"almost a ttl later":           {func(s *State, c *events.Peer) { aTTLLater(s, c); s.Now-- }, true},
		"a ttl later":                  {aTTLLater, false},
		"WAL has just come":            {func(s *State, c *events.Peer) { aTTLLater(s, c); s.Race.Gained = s.Now }, true},
		"b has just been asked for":    {func(s *State, c *events.Peer) { aTTLLater(s, c); raceRequest(s, "", "b") }, true},
		"another member was asked for": {func(s *State, c *events.Peer) { aTTLLater(s, c); raceRequest(s, "", "d") }, false},
	}.check(t, catchUpNeeded, "b gets c's WAL first", raceOfPeer(func(r *succession.Race, c events.Peer) bool {
		first, _ := r.FetchesFirst(c)
		return first
	}))
}

func TestAStandbyCatchesUpFromWhoIsFurthestAheadAndDoesNotLead(t *testing.T) {
	withD := func(s *State, at events.LSN) {
		d := raceStandby("d", at)
		d.Tags.NoFailover = true
		s.Store.View.Members, s.Race.Peers = append(s.Store.View.Members, raceMember("d")), append(s.Race.Peers, d)
	}
	mayLeadFor := func(s *State, d time.Duration) { s.Race.Peers[0].Tags.NoFailover, s.Race.Ahead = false, s.Now.Add(-d) }
	for name, c := range map[string]struct {
		change  func(*State)
		follows events.NodeName // empty: the upstream stays as it is
	}{
		"c is tagged nofailover":            {func(*State) {}, "c"},
		"c is not ahead":                    {func(s *State) { s.Race.Peers[0].Position = 100 }, ""},
		"d is further ahead":                {func(s *State) { withD(s, 201) }, "d"},
		"d is less far ahead":               {func(s *State) { withD(s, 199) }, "c"},
		"it streams from c already":         {func(s *State) { s.Race.Source = "c" }, ""},
		"the same, and d has just as much":  {func(s *State) { s.Race.Source = "c"; withD(s, 200) }, ""},
		"it has got everything from c":      {func(s *State) { s.Race.Source, s.Postgres.State.Received = "c", 200 }, ""},
		"c may lead, and waits for others":  {func(s *State) { s.Race.Peers[0].Tags.NoFailover = false }, ""},
		"c may lead, and still has time":    {func(s *State) { mayLeadFor(s, s.Settings.TTL/4-1) }, ""},
		"c has not led in a quarter of ttl": {func(s *State) { mayLeadFor(s, s.Settings.TTL/4) }, "c"},
	} {
		s := catchUpNeeded()
		c.change(s)
		got := raceOrders[Follow](s, (*effects).catchUp)
		if (len(got) == 0) != (c.follows == "") || len(got) > 0 && got[0].Upstream.Name != c.follows {
			t.Errorf("%s: %d changes of the upstream, to %q; want %q", name, len(got), s.Race.Source, c.follows)
		}
	}
}
