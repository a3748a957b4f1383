package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// trioInSites puts b and c in another site than the leader a.
func trioInSites(s *State) {
	s.Settings.Site = "west"
	for i, site := range []events.Site{"east", "west", "west"} {
		s.Store.View.Members[i].Site = site
	}
}

func TestARaceWaitsLongerForPeersInAnotherSite(t *testing.T) {
	trioCases[time.Duration]{
		"without sites": {trioAsIs, probeTimeout},
		"two sites":     {trioInSites, distantWait},
		"one site":      {func(s *State) { trioInSites(s); s.Store.View.Members[0].Site = "west" }, probeTimeout},
	}.check(t, trioWith(), func(s *State) time.Duration { return s.forDistance(probeTimeout) })
}

func TestWhenAStandbyThatSeemsBehindItsRecordIsObservedAgain(t *testing.T) {
	behind := func(s *State) { s.Store.At, s.Store.View.Sync.Data[1].LSN = s.Postgres.At+1, s.position()+1 }
	trioCases[bool]{
		"the leader is unreachable":      {trioLeaderSilent, false},
		"and the record is newer":        {func(s *State) { trioLeaderSilent(s); behind(s) }, true},
		"there is no leader":             {func(s *State) { trioNoLeader(s); behind(s) }, true},
		"it was handed the leader lock":  {func(s *State) { s.Store.View.Leader.Name = s.Self; behind(s) }, true},
		"the leader is well":             {behind, false},
		"it has been observed since":     {func(s *State) { trioNoLeader(s); behind(s); s.Postgres.At = s.Store.At }, false},
		"it has reached a newer record":  {func(s *State) { trioNoLeader(s); s.Store.At = s.Postgres.At + 1 }, false},
		"it is not following the leader": {func(s *State) { trioNoLeader(s); behind(s); s.Phase = Rejoining }, false},
	}.check(t, trioWith(trioSynchronous), func(s *State) bool {
		e := &effects{State: s}
		e.keepPositionFresh()
		return slices.ContainsFunc(e.out, func(o Ordered) bool { return o.Action == ObservePostgres{} })
	})
}

func TestANewMemberIsCopiedFromItsOwnSite(t *testing.T) {
	cloneFromC := func(s *State) { s.Store.View.Members[2].Tags.CloneFrom = true }
	trioCases[events.NodeName]{
		"that of the tagged member": {trioAsIs, "c"},
		"that of the leader":        {func(s *State) { s.Settings.Site = "east" }, "a"},
	}.check(t, trioWith(trioInSites, cloneFromC), func(s *State) events.NodeName { return s.cloneSource().Name })
}

// c is the synchronous standby, and streams from the leader.
func TestWhenAStandbyBeginsToStreamFromItsSite(t *testing.T) {
	level := func(s *State) {
		s.Settings.SiteCascade, s.Store.View.Sync.Standbys = true, []events.NodeName{"c"}
		me, c := &s.Store.View.Members[1], &s.Store.View.Members[2]
		me.XLogLocation, c.XLogLocation = s.position(), s.position()
	}
	farAhead := func(s *State) { s.Store.View.Members[2].XLogLocation++ }
	trioCases[events.NodeName]{
		"they are level":             {trioAsIs, "c"},
		"the option is off":          {func(s *State) { s.Settings.SiteCascade = false }, ""},
		"it has its own tag":         {func(s *State) { s.Settings.Tags.ReplicateFrom = "a" }, "a"},
		"it is tagged nostream":      {func(s *State) { s.Settings.Tags.NoStream = true }, ""},
		"PostgreSQL syncs the slots": {func(s *State) { s.Postgres.State.SyncsSlots = true }, ""},
		"it doesn't stream":          {trioNoStream, ""},
		"maintenance mode is on":     {trioPaused, ""},
		"c lags":                     {func(s *State) { s.Store.View.Members[2].XLogLocation-- }, ""},
		"its replay lags":            {func(s *State) { s.Postgres.State.Received = s.position(); s.Postgres.State.Replayed-- }, ""},
		"a query blocks its replay":  {func(s *State) { s.Postgres.State.ReplayBlockedBy = "pid 12" }, ""},
		"it is a delayed replica":    {func(s *State) { s.Postgres.State.ApplyDelay = time.Hour }, ""},
		"c is ahead":                 {farAhead, ""},
		"but was chosen before":      {func(s *State) { farAhead(s); s.SiteUpstream = "c" }, "c"},
		"or is its upstream already": {func(s *State) { farAhead(s); s.Postgres.State.Upstream = "c:5432" }, "c"},
		"c has become unreachable": {func(s *State) {
			s.SiteUpstream = "c"
			s.absorbHeartbeat(events.PulseChanged{Member: "c", Pulse: events.PulseSilent})
		}, ""},
	}.check(t, trioWith(trioInSites, trioSynchronous, level), func(s *State) events.NodeName {
		s.reviewSiteUpstream()
		return s.Member().Tags.ReplicateFrom
	})
}

// The primary has no slot for a standby that streams from its site, and without the store it doesn't learn that one is needed.
func TestAStandbyKeepsItsUpstreamWhileThePrimaryRunsOnPromises(t *testing.T) {
	promised := func(s *State) {
		s.Settings.SiteCascade, s.SiteUpstream, s.Store.View.Sync.Standbys = true, "c", []events.NodeName{"c"}
		s.Failsafe.Give("a", s.Now, s.Settings.TTL)
	}
	trioCases[events.NodeName]{
		"the leader lock has expired": {trioAsIs, "c"},
		"the promise has too":         {func(s *State) { s.Failsafe.EndPromise() }, ""},
		"the option is off":           {func(s *State) { s.Settings.SiteCascade = false }, ""},
		"c has become unreachable":    {func(s *State) { s.absorbHeartbeat(events.PulseChanged{Member: "c", Pulse: events.PulseSilent}) }, ""},
	}.check(t, trioWith(trioInSites, trioSynchronous, trioNoLeader, promised), func(s *State) events.NodeName {
		s.reviewSiteUpstream()
		return s.SiteUpstream
	})
}

// c is the synchronous standby and b's upstream. Its key says that it streams, and its heartbeats arrive.
func TestAStandbyLeavesAnUpstreamThatSendsNothing(t *testing.T) {
	behind := func(s *State) {
		s.Settings.SiteCascade, s.SiteUpstream, s.Store.View.Sync.Standbys = true, "c", []events.NodeName{"c"}
		s.Store.View.Members[0].XLogLocation = s.position() + 50
		s.reviewSiteUpstream()
		s.Now = s.Now.Add(siteStallLimit)
		s.Postgres.At = s.Now
	}
	trioCases[events.NodeName]{
		"nothing has arrived":    {trioAsIs, ""},
		"but not for long":       {func(s *State) { s.Postgres.At-- }, "c"},
		"a little has arrived":   {func(s *State) { s.Postgres.State.Received++ }, "c"},
		"the leader has no more": {func(s *State) { s.Store.View.Members[0].XLogLocation = s.position() }, "c"},
		"it has no stream":       {func(s *State) { s.Postgres.State.Streaming = false }, "c"},
	}.check(t, trioWith(trioInSites, trioSynchronous, behind), func(s *State) events.NodeName {
		s.reviewSiteUpstream()
		return s.Member().Tags.ReplicateFrom
	})
}
