package fsm

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// forgottenStore is raceSync in a store that has lost its keys. The sync key is the one that b remembers.
func forgottenStore() *State {
	s := raceSync()
	v := &s.Store.View
	s.Memory.System, s.Memory.Term, s.Memory.Config = testSystemID, 5, json.RawMessage(`{"ttl":10}`)
	s.Memory.Sync, s.Memory.Members = v.Sync, v.Members
	v.Revision, v.Initialize, v.Sync.Version, s.Race.Peers[0].SyncSeen = 3, events.Initialize{}, 0, 0
	return s
}

// forgottenOlderCopy turns that store into one that was restored from a backup.
func forgottenOlderCopy(s *State, _ *events.Peer) {
	v := &s.Store.View
	v.Revision, v.Initialize = 30, events.Initialize{Version: 1, SystemID: testSystemID}
	v.Config = events.DynamicConfig{Version: 20, Raw: json.RawMessage(`{"ttl":30}`)}
	v.Term = events.Term{Version: 20, Number: 4}
}

// failoverAfterMark marks the store as behind, and has an operator ask for b that many revisions later.
func failoverAfterMark(s *State, revisions int) {
	v := &s.Store.View
	v.Initialize, v.Term = events.Initialize{Version: 20, SystemID: testSystemID}, events.Term{Version: 20, Number: 5, Behind: true}
	v.Failover = events.FailoverRequest{Version: events.Revision(20 + revisions), Candidate: "b"}
	*v = s.recalled(*v)
}

// forgottenUpstream is a standby that remembers nothing, in an empty store. Its upstream does not answer.
func forgottenUpstream() *State {
	s := raceAsync()
	s.Store.View.Initialize, s.Store.View.Members = events.Initialize{}, nil
	s.Pause.Left, s.Race.Peers = &events.Member{Name: "x:5432", ConnURL: "postgres://x:5432"}, []events.Peer{{Name: "x:5432"}}
	return s
}

func TestWhenAStoreIsBehind(t *testing.T) {
	copyWith := func(change func(*events.ClusterView)) func(*State, *events.Peer) {
		return func(s *State, c *events.Peer) { forgottenOlderCopy(s, c); change(&s.Store.View) }
	}
	raceCases{
		"it is empty":                {raceUnchanged, true},
		"it is an older copy":        {forgottenOlderCopy, true},
		"the same, at any revision":  {copyWith(func(v *events.ClusterView) { v.Revision = 1e9 }), true},
		"the same, with a leader":    {copyWith(func(v *events.ClusterView) { v.Leader = events.Leader{Name: "c", Version: 2} }), true},
		"it is as last seen":         {copyWith(func(v *events.ClusterView) { v.Term.Number = 5 }), false},
		"another member marked it":   {copyWith(func(v *events.ClusterView) { v.Term.Number, v.Term.Behind = 6, true }), true},
		"a cluster is being created": {func(s *State, _ *events.Peer) { s.Store.View.Initialize = events.Initialize{Version: 1, By: "c"} }, true},
		"it has not been read":       {func(s *State, _ *events.Peer) { s.Store = StoreState{} }, false},
		"b's data is another's":      {func(s *State, _ *events.Peer) { s.Postgres.State.Data.SystemID = "7000000000000000002" }, false},
		"it has another cluster":     {copyWith(func(v *events.ClusterView) { v.Initialize.SystemID = "7000000000000000002" }), false},
	}.check(t, forgottenStore, "it is behind", (*State).storeOutdated)
}

func TestASyncKeysVersionIsNotReportedInAnotherStore(t *testing.T) {
	s := forgottenStore()
	if got := s.SyncSeen(); got != 9 {
		t.Errorf("in the same store it reports %d", got)
	}
	s.Memory = s.Memory.begun(true, false)
	if s.SyncSeen() != 0 {
		t.Errorf("in another store it reports %d", s.SyncSeen())
	}
}

func TestWhenTheRememberedConfigurationCounts(t *testing.T) {
	leads := func(s *State, n events.NodeName) { s.Store.View.Leader = events.Leader{Name: n, Version: 2} }
	raceCases{
		"the store is empty":  {raceUnchanged, true},
		"it is an older copy": {forgottenOlderCopy, true},
		"the key was written since": {func(s *State, c *events.Peer) {
			forgottenOlderCopy(s, c)
			before := s.view()
			s.Store.AheadSince, s.Store.View.Config = s.Now, events.DynamicConfig{Version: 31, Raw: json.RawMessage(`{"ttl":20}`)}
			s.noteWrites(before, s.view())
		}, false},
		"the backup has a key that is newer than its term": {func(s *State, c *events.Peer) {
			forgottenOlderCopy(s, c)
			s.Store.View.Config.Version = 21
		}, true},
		"the older key says the same": {func(s *State, c *events.Peer) { forgottenOlderCopy(s, c); s.Store.View.Config.Raw = s.Memory.Config },
			false},
		"the key is not a mapping":     {func(s *State, _ *events.Peer) { s.Store.View.Config.Broken = 2 }, false},
		"b leads, and has to write it": {func(s *State, _ *events.Peer) { leads(s, "b") }, true},
		"another member leads":         {func(s *State, _ *events.Peer) { leads(s, "c") }, true},
		"b leads with a new data directory": {func(s *State, _ *events.Peer) {
			leads(s, "b")
			s.Postgres.State.Data.SystemID = "7000000000000000002"
		}, false},
		"b leads, and an operator has changed the key": {func(s *State, _ *events.Peer) {
			leads(s, "b")
			s.Store.View.Revision, s.Store.View.Config = 51, events.DynamicConfig{Version: 51, Raw: json.RawMessage(`{"ttl":20}`)}
		}, false},
	}.check(t, forgottenStore, "it counts", func(s *State) bool { return s.Recall(s.view()) != nil })
}

func TestAnOlderSyncKeyStaysUnlessANewerOneIsRemembered(t *testing.T) {
	s := forgottenStore()
	forgottenOlderCopy(s, nil)
	s.Store.View.Sync = events.Sync{Version: 5, Leader: "c"}
	if k := s.recalled(s.view()).Sync; k.Leader != "a" || k.Version != 5 {
		t.Errorf("with a remembered key: %+v", k)
	}
	s.Memory.Sync = events.Sync{}
	if k := s.recalled(s.view()).Sync; k.Leader != "c" {
		t.Errorf("without one: %+v", k)
	}
}

func TestUnderALostSyncKeyNobodyLeadsWhileAPeerMayHaveMore(t *testing.T) {
	raceCases{
		"c has the same":                 {raceUnchanged, false},
		"c is ahead":                     {func(_ *State, c *events.Peer) { c.Position++ }, true},
		"c is on a newer timeline":       {func(_ *State, c *events.Peer) { c.Timeline++ }, true},
		"synchronous mode is off":        {func(s *State, c *events.Peer) { c.Position++; s.Settings.Sync = false }, false},
		"an operator fails over to b":    {func(s *State, c *events.Peer) { c.Position++; failoverAfterMark(s, 1) }, false},
		"that request may be a backup's": {func(s *State, c *events.Peer) { c.Position++; failoverAfterMark(s, -1) }, true},
	}.check(t, forgottenStore, "b is barred", raceVerdict((*succession.Race).OutdatedKey))
}

func TestWhoHasNotSaidWhatItHasUnderALostSyncKey(t *testing.T) {
	raceCases{
		"a standby that has answered":   {raceUnchanged, false},
		"one that still replays":        {func(_ *State, c *events.Peer) { c.AtLeast = true }, true},
		"one that does not answer":      {func(_ *State, c *events.Peer) { *c = events.Peer{Name: "c"} }, true},
		"the same, if it was no member": {func(_ *State, c *events.Peer) { *c = events.Peer{Name: "d"} }, false},
		"one after a clean shutdown":    {func(_ *State, c *events.Peer) { c.Reachable = false }, false},
		"one without data": {func(_ *State, c *events.Peer) {
			*c = events.Peer{Name: "c", Answered: true, AtLeast: true, NoData: true}
		}, false},
		"a primary without an agent": {func(_ *State, c *events.Peer) { c.Answered, c.Primary = false, true }, false},
	}.check(t, forgottenStore, "it is waited for", raceOfPeer((*succession.Race).UnheardOf))
}

func TestHalfOfAForgottenClusterMustAnswer(t *testing.T) {
	base := func() *State {
		s := forgottenStore()
		s.Memory.Members = append(s.Memory.Members, raceMember("d"))
		return s
	}
	raceCases{
		"two of four answer":           {raceUnchanged, false},
		"only c's agent answers":       {func(_ *State, c *events.Peer) { c.Reachable = false }, false},
		"only c's server answers":      {func(_ *State, c *events.Peer) { c.Answered, c.Primary = false, true }, false},
		"nobody answers":               {func(_ *State, c *events.Peer) { *c = events.Peer{Name: "c"} }, true},
		"only a new member is present": {func(_ *State, c *events.Peer) { c.Name = "e" }, true},
	}.check(t, base, "too few answer", raceVerdict((*succession.Race).TooFewAnswer))
}

func TestAnUpstreamThatDoesNotAnswerMattersOnlyIfNoClusterIsKnown(t *testing.T) {
	raceCases{
		"nothing is known":            {raceUnchanged, true},
		"the upstream answers":        {func(_ *State, x *events.Peer) { x.Reachable = true }, false},
		"it is another peer":          {func(_ *State, x *events.Peer) { x.Name = "c" }, false},
		"the store knows the cluster": {func(s *State, _ *events.Peer) { s.Store.View.Initialize = raceAsync().view().Initialize }, false},
		"b remembers the cluster":     {func(s *State, _ *events.Peer) { s.Memory.System = testSystemID }, false},
	}.check(t, forgottenUpstream, "it may be another cluster's primary", raceOfPeer(func(r *succession.Race, p events.Peer) bool {
		unproven, _ := r.Unproven(p)
		return unproven
	}))
}

func TestAStandbyOfAnUnnamedServerIsNotPromotedInAnEmptyStore(t *testing.T) {
	base := func() *State {
		s := raceAsync()
		s.Store.View.Initialize, s.Pause.Origin = events.Initialize{}, originUnnamed
		return s
	}
	raceCases{
		"nothing is known":        {raceUnchanged, true},
		"b remembers the cluster": {func(s *State, _ *events.Peer) { s.Memory.System = testSystemID }, false},
		"in a standby cluster":    {func(s *State, _ *events.Peer) { s.Settings.Standby = &events.StandbyCluster{} }, false},
	}.check(t, base, "b is barred", raceVerdict((*succession.Race).Stray))
}

func TestWhenAnAgentStartsOverWithAReplacedStore(t *testing.T) {
	base := func() *State {
		s := raceAsync()
		s.Store.ReplacedAt = s.Now.Add(-s.Settings.TTL)
		return s
	}
	raceCases{
		"after a ttl":                   {raceUnchanged, true},
		"just before":                   {func(s *State, _ *events.Peer) { s.Now-- }, false},
		"its lease is still valid":      {func(s *State, _ *events.Peer) { s.gainLock(12) }, false},
		"its primary still runs":        {func(s *State, _ *events.Peer) { s.Postgres.State.InRecovery = false }, false},
		"the same, in maintenance mode": {func(s *State, _ *events.Peer) { s.Postgres.State.InRecovery, s.Settings.Pause = false, true }, true},
		"an operation is under way":     {func(s *State, _ *events.Peer) { raceUnderWay(s, Follow{}) }, false},
		"the agent is shutting down":    {func(s *State, _ *events.Peer) { s.Shutdown = "SIGTERM" }, false},
	}.check(t, base, "it starts over", func(s *State) bool { return len(raceOrders[BeginAnew](s, (*effects).keepStore)) > 0 })
}

// That way `regent resume` and `edit-config` work while there is no leader.
func TestAConfigurationThatIsWrittenIntoAnEmptiedStoreCounts(t *testing.T) {
	write := func(s *State, at events.Revision) {
		s.Store.View.Revision, s.Store.View.Config = at, events.DynamicConfig{Version: at, Raw: json.RawMessage(`{"ttl":30}`)}
	}
	raceCases{
		"after the keys were removed": {func(s *State, _ *events.Peer) { write(s, 51) }, true},
		"into a new store":            {func(s *State, _ *events.Peer) { write(s, 4) }, true},
		"by a member that creates a cluster": {func(s *State, _ *events.Peer) {
			write(s, 4)
			s.Store.View.Initialize = events.Initialize{Version: 3, By: "c"}
		}, false},
		"a backup from before there were terms": {func(s *State, c *events.Peer) {
			forgottenOlderCopy(s, c)
			s.Store.View.Term = events.Term{}
		}, false},
	}.check(t, forgottenStore, "the key counts", func(s *State) bool { return s.Recall(s.view()) == nil })
}

func forgottenOtherData(s *State, _ *events.Peer) { s.Postgres.State.Data.SystemID = otherSystemID }

func TestWhatALeaderDoesAboutTheConfigKey(t *testing.T) {
	base := func() *State { s := termLeader(); s.Memory.Config = json.RawMessage(`{"ttl":10}`); return s }
	deleted := func(s *State, _ *events.Peer) { s.Store.View.Config = events.DynamicConfig{} }
	restored := func(s *State, _ *events.Peer) { s.Memory.Term++ }
	raceCases{
		"it is current":                 {raceUnchanged, false},
		"it was deleted":                {deleted, true},
		"it is a backup's":              {restored, true},
		"it is another cluster's":       {func(s *State, _ *events.Peer) { s.Store.View.Initialize.SystemID = otherSystemID }, true},
		"the memory is of another data": {func(s *State, c *events.Peer) { restored(s, c); forgottenOtherData(s, c) }, false},
	}.check(t, base, "it is outdated", (*State).configOutdated)
	raceCases{
		"it was deleted":          {deleted, true},
		"the same, as a follower": {func(s *State, c *events.Peer) { deleted(s, c); s.Store.View.Leader.Name = "a" }, false},
	}.check(t, base, "the remembered one counts", func(s *State) bool { return s.Recall(s.view()) != nil })
}

func TestWhichWritesIntoARestoredStoreCount(t *testing.T) {
	base := func() *State {
		s := termFollower()
		s.Memory.Term, s.Store.AheadSince, s.Store.View.Status.Version = 6, 1, 21
		return s
	}
	both := func(v *events.ClusterView) {
		v.Config.Version, v.Config.Raw, v.Status.Version = 31, json.RawMessage(`{}`), 31
	}
	for name, c := range map[string]struct {
		before           func(*State)
		write            func(*events.ClusterView)
		config, position bool
	}{
		"both keys are written":      {nil, both, true, true},
		"nothing is":                 {nil, func(v *events.ClusterView) { v.Config.Raw = json.RawMessage(`{}`) }, false, false},
		"the member is not waiting":  {func(s *State) { s.Store.AheadSince = 0 }, both, false, false},
		"it is another backup":       {nil, func(v *events.ClusterView) { both(v); v.Term.Number-- }, false, false},
		"there was no config key":    {func(s *State) { s.Store.View.Config.Version = 0 }, both, false, true},
		"the leader key has changed": {nil, func(v *events.ClusterView) { both(v); v.Leader.Version++ }, true, false},
	} {
		s := base()
		if c.before != nil {
			c.before(s)
		}
		now := s.view()
		c.write(&now)
		s.noteWrites(s.view(), now)
		if s.Memory.Config != nil != c.config || s.Store.Published != 0 != c.position {
			t.Errorf("%s: it remembers %s, and a position at %d", name, s.Memory.Config, s.Store.Published)
		}
	}
}

func TestWhenTheRememberedSyncKeyCounts(t *testing.T) {
	base := func() *State { s := termLeader(); s.Memory.Sync.Leader = "c"; return s }
	ahead := func(s *State, _ *events.Peer) { s.Memory.Term++ }
	cases := raceCases{
		"the store is current":          {raceUnchanged, false},
		"it is behind":                  {ahead, true},
		"it is marked":                  {termMarked, true},
		"behind, for a member's memory": {func(s *State, c *events.Peer) { ahead(s, c); forgottenOtherData(s, c) }, false},
		"marked, for the same member":   {func(s *State, c *events.Peer) { termMarked(s, c); forgottenOtherData(s, c) }, false},
	}
	cases.check(t, base, "it counts", func(s *State) bool { return s.recalled(s.view()).Sync.Leader == "c" })
	cases.check(t, base, "its own write replaces it", func(s *State) bool {
		s.Sync.Wrote.Leader = "b"
		s.rememberOwnSync()
		if s.Memory.Sync.Leader != "c" && s.view().Sync.Leader != "b" {
			t.Error("it is remembered, and not seen")
		}
		return s.Memory.Sync.Leader == "b"
	})
}

func TestWhichRequestMayBeABackups(t *testing.T) {
	asks := func(s *State, _ *events.Peer) { raceRequest(s, "", "b") }
	raceCases{
		"one in an empty store":       {asks, false},
		"one in an older copy":        {func(s *State, c *events.Peer) { forgottenOlderCopy(s, c); asks(s, c) }, true},
		"one that came with the mark": {func(s *State, _ *events.Peer) { failoverAfterMark(s, 0) }, false},
	}.check(t, forgottenStore, "it is left out", func(s *State) bool { return !s.recalled(s.view()).Failover.Pending() })
}

func TestOnlyAMemberWithTheClustersDataGuardsAnotherStore(t *testing.T) {
	base := func() *State { s := termFollower(); s.Store.ReplacedAt = s.Now; return s }
	raceCases{
		"it has that data": {raceUnchanged, true},
		"it has none":      {func(s *State, _ *events.Peer) { s.Memory.System, s.Postgres.State.Data.SystemID = "", "" }, false},
	}.check(t, base, "it writes", func(s *State) bool { return len(raceOrders[RestoreInitialize](s, (*effects).guardReplacement)) > 0 })
}

// b remembers nothing, and c knows a later term than the store has.
func TestWhatARaceLearnsFromAPeerThatKnowsBetter(t *testing.T) {
	base := func() *State { s := raceSync(); s.Race.Peers[0].Term = 6; return s }
	waited := func(s *State) { s.Memory.Free = s.Now.Add(-2 * s.situation().ComebackWait()) }
	raceCases{
		"it has yet to write back":    {raceUnchanged, true},
		"it has had time for that":    {func(s *State, _ *events.Peer) { waited(s) }, false},
		"its term is another store's": {func(_ *State, c *events.Peer) { c.Arrived = "e" }, false},
	}.check(t, base, "b waits", raceHolds((*succession.Race).WaitsForSilence))
	raceCases{
		"it is ahead":            {func(_ *State, c *events.Peer) { c.Position++ }, true},
		"the same, as a primary": {func(_ *State, c *events.Peer) { c.Position++; c.Primary = true }, false},
		"its term is not later":  {func(s *State, c *events.Peer) { c.Position++; s.Store.View.Term.Number, c.SyncSeen = 6, 99 }, false},
	}.check(t, base, "the sync key bars b", raceVerdict((*succession.Race).OutdatedKey))
	s := base()
	s.Pause.Origin = originUnnamed
	if !raceVerdict((*succession.Race).Stray)(s) {
		t.Error("the backup's initialize key vouches for a standby of an unknown server")
	}
}
