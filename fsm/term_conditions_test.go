package fsm

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

// termFollower is the standby b. It streams from a, whose leader key is newer than the term, and its tick is due.
func termFollower() *State {
	s := raceAsync()
	v := &s.Store.View
	a := raceMember("a")
	a.Role = "primary"
	s.Phase, s.NextTick, s.Store.LeaderSince, s.Postgres.State.Streaming = Following, s.Now, s.Now, true
	s.Memory.System, s.Memory.Term, s.Memory.Members = testSystemID, 5, []events.Member{a}
	v.Revision, v.Members, v.Term = 30, []events.Member{a}, events.Term{Version: 19, Number: 5}
	v.Leader, v.Config = events.Leader{Name: "a", Lease: "A", Version: 20}, events.DynamicConfig{Version: 2}
	return s
}

// termLeader is b as the leader, with its primary running.
func termLeader() *State {
	s := termFollower()
	s.Phase, s.Postgres.State.InRecovery, s.Postgres.State.Streaming = Leading, false, false
	s.Lease = Lease{ID: "B", TTL: time.Hour, Sent: s.Now, Leads: true}
	s.Store.View.Leader = events.Leader{Name: "b", Lease: "B", Version: 20}
	s.gainLock(20)
	return s
}

func beginsTerm(s *State) bool { return len(raceOrders[WriteTerm](s, (*effects).keepTerm)) > 0 }

func termMarked(s *State, _ *events.Peer) { s.Store.View.Term.Behind = true }

func TestWhenAStandbyBeginsATerm(t *testing.T) {
	markedLongAgo := func(s *State, c *events.Peer) {
		termMarked(s, c)
		s.Store.LeaderSince, s.Postgres.State.Streaming = s.Now.Add(-s.Settings.TTL), false
	}
	recorded := func(s *State) *events.ClusterView { s.Store.View.Term.Version = 20; return &s.Store.View }
	raceCases{
		"the leader key is newer":   {raceUnchanged, true},
		"no key is":                 {func(s *State, _ *events.Peer) { recorded(s) }, false},
		"the sync key is":           {func(s *State, _ *events.Peer) { recorded(s).Sync.Version = 21 }, true},
		"the config key is":         {func(s *State, _ *events.Peer) { recorded(s).Config.Version = 21 }, true},
		"before its tick":           {func(s *State, _ *events.Peer) { s.NextTick++ }, false},
		"the same under a Patroni":  {func(s *State, _ *events.Peer) { s.NextTick++; s.Store.View.Members[0].Regent = "" }, true},
		"it is the leader itself":   {func(s *State, _ *events.Peer) { s.Self = "a" }, false},
		"it gets no WAL":            {func(s *State, _ *events.Peer) { s.Postgres.State.Streaming = false }, false},
		"the leader doesn't serve":  {func(s *State, _ *events.Peer) { s.Store.View.Members[0].Role = "replica" }, false},
		"it remembers a later term": {func(s *State, _ *events.Peer) { s.Memory.Term++ }, false},
		"its data is another's":     {func(s *State, _ *events.Peer) { s.Postgres.State.Data.SystemID = "7000000000000000002" }, false},
		"no cluster is recorded":    {func(s *State, _ *events.Peer) { s.Memory.System, s.Store.View.Initialize.SystemID = "", "" }, false},
		"the view may be stale":     {func(s *State, _ *events.Peer) { s.Store.Read = 0 }, false},
		"a mark, and a new leader":  {termMarked, false},
		"the same after a ttl":      {markedLongAgo, true},
		"the leader's own mark":     {func(s *State, c *events.Peer) { markedLongAgo(s, c); recorded(s) }, false},
	}.check(t, termFollower, "it begins a term", beginsTerm)
}

func TestWhenTheLeaderBeginsATerm(t *testing.T) {
	synchronous := func(s *State, written bool) {
		s.Settings.Sync, s.Store.View.Sync = true, events.Sync{Version: 10, Leader: "b"}
		s.Sync.Wrote, s.Sync.Settled = s.Store.View.Sync, written
	}
	raceCases{
		"its key is newer":            {raceUnchanged, true},
		"while it is promoted":        {func(s *State, _ *events.Peer) { s.Phase = Promoting }, true},
		"while it is demoted":         {func(s *State, _ *events.Peer) { s.Phase = Demoting }, false},
		"its lease is ending":         {func(s *State, _ *events.Peer) { s.Lease.Sent -= events.Instant(time.Hour) }, false},
		"its key is gone":             {func(s *State, c *events.Peer) { termMarked(s, c); s.Store.View.Leader = events.Leader{} }, false},
		"the sync key is in flight":   {func(s *State, _ *events.Peer) { s.Flight = []Flight{{Kind: WriteSync{}.Kind()}} }, false},
		"a mark":                      {func(s *State, c *events.Peer) { termMarked(s, c); s.Store.View.Term.Version = 21 }, true},
		"a mark, while promoted":      {func(s *State, c *events.Peer) { termMarked(s, c); s.Phase = Promoting }, false},
		"a mark, PostgreSQL is down":  {func(s *State, c *events.Peer) { termMarked(s, c); s.Postgres.State.Running = false }, false},
		"a mark, as a standby leader": {func(s *State, c *events.Peer) { termMarked(s, c); s.Phase = Relaying }, true},
		"a mark, an old sync key":     {func(s *State, c *events.Peer) { termMarked(s, c); synchronous(s, false) }, false},
		"a mark, a rewritten one":     {func(s *State, c *events.Peer) { termMarked(s, c); synchronous(s, true) }, true},
		"a mark, no sync key":         {func(s *State, c *events.Peer) { termMarked(s, c); s.Settings.Sync = true }, false},
	}.check(t, termLeader, "it begins a term", beginsTerm)
}

func TestEachWriteOfTheSyncKeyBeginsATermUnlessTheStoreIsBehind(t *testing.T) {
	s := termLeader()
	write := func() []WriteSync { return raceOrders[WriteSync](s, func(e *effects) { e.writeSync(WriteSync{}) }) }
	beginsTerm(s)
	if len(write()) > 0 {
		t.Error("it is sent beside a write of the term key, and one of them would be refused")
	}
	s.Flight = nil
	if write()[0].Term != (WriteTerm{Term: 6, Version: 19}) {
		t.Error("it doesn't begin the next term")
	}
	s.Flight = nil
	termMarked(s, nil)
	if write()[0].Term != (WriteTerm{}) {
		t.Error("the write would end the mark")
	}
}

func TestAMemberThatJoinedAfterAMigrationComparesTermsWithTheOthers(t *testing.T) {
	s := termFollower()
	s.Store.View.Move, s.Race.Peers[0].Term, s.Race.Peers[0].Arrived = &events.StoreMove{Epoch: "e", Phase: events.MoveSettled}, 6, "e"
	if defers, _ := s.race().MustDefer(); s.StoreEpoch() != "e" || !defers {
		t.Errorf("its store is %q, and it waits for the peer: %v", s.StoreEpoch(), defers)
	}
	s.Store.View.Move.Phase = events.MoveBoth
	if s.StoreEpoch() != "" {
		t.Error("the store that is being left counts as the target")
	}
	s.Store.View.Move.Phase, s.Arrived = events.MoveSettled, "own"
	if s.StoreEpoch() != "own" {
		t.Error("a backup's record of a migration counts for a member that has made a later one")
	}
}

func TestWhenAMemberWritesBack(t *testing.T) {
	base := func() *State { s := termFollower(); s.Memory.Term, s.Store.View.Leader = 6, events.Leader{}; return s }
	locked := func(s *State) { s.Store.View.Leader = events.Leader{Name: "a", Version: 20} }
	raceCases{
		"the leader key is free":      {raceUnchanged, true},
		"the store is not behind":     {func(s *State, _ *events.Peer) { s.Memory.Term = 5 }, false},
		"the view may be stale":       {func(s *State, _ *events.Peer) { s.Store.Read = 0 }, false},
		"it is older than own writes": {func(s *State, _ *events.Peer) { s.Store.Floor = 31 }, false},
		"another member leads":        {func(s *State, _ *events.Peer) { locked(s) }, false},
		"that one creates a cluster": {func(s *State, _ *events.Peer) {
			locked(s)
			s.Store.View.Initialize = events.Initialize{Version: 1, By: "a"}
		}, true},
		"it leads": {func(s *State, _ *events.Peer) { *s = *termLeader(); s.Memory.Term = 6 }, true},
		"it has yet to see that another member leads": {func(s *State, _ *events.Peer) {
			*s = *termLeader()
			s.Memory.Term = 6
			locked(s)
		}, false},
		"in maintenance mode": {func(s *State, _ *events.Peer) { s.Settings.Pause = true }, true},
		"the same, after the keys were removed": {func(s *State, _ *events.Peer) {
			s.Settings.Pause, s.Store.View.Initialize = true, events.Initialize{}
		}, false},
	}.check(t, base, "it writes back", func(s *State) bool { return len(raceOrders[WriteBack](s, (*effects).keepMemory)) > 0 })

	s := base()
	s.Memory.Config = json.RawMessage(`{"ttl":5}`)
	want := WriteBack{
		Term: events.Term{Version: 19, Number: 6, Behind: true}, Initialize: s.view().Initialize, JSON: `{"ttl":5}`, Config: 2,
	}
	if got := raceOrders[WriteBack](s, (*effects).keepMemory)[0]; got != want {
		t.Errorf("it writes %+v", got)
	}
}

func TestWhenAMemberAcceptsALowerTerm(t *testing.T) {
	base := func() *State {
		s := termFollower()
		long := s.Now.Add(-2 * s.situation().ComebackWait())
		s.Memory.Term, s.Store.Read, s.Lease.Sent, s.Store.AheadSince, s.Store.LeaderSince = 6, s.Now, 0, long, long
		return s
	}
	publishes := func(s *State, _ *events.Peer) {
		before := s.view()
		s.Store.AheadSince = s.Now - 1
		s.Store.View.Status.Version++
		s.noteWrites(before, s.view())
	}
	raceCases{
		"the leader publishes a position": {publishes, true},
		"the same, without a stream": {func(s *State, c *events.Peer) {
			s.Postgres.State.Streaming = false
			publishes(s, c)
		}, false},
		"that was another leader": {func(s *State, c *events.Peer) {
			publishes(s, c)
			s.Now++
			s.Store.LeaderSince = s.Now
		}, false},
		"it published as b began to wait":            {func(s *State, c *events.Peer) { publishes(s, c); s.Store.AheadSince = s.Now }, true},
		"the key names this member":                  {func(s *State, _ *events.Peer) { s.Store.View.Leader.Name = "b" }, false},
		"the store has no cluster":                   {func(s *State, _ *events.Peer) { s.Store.View.Initialize = events.Initialize{} }, false},
		"the leader has outlived any restored lease": {raceUnchanged, true},
		"the store went back later":                  {func(s *State, _ *events.Peer) { s.Store.AheadSince++ }, false},
		"the leader key changed later":               {func(s *State, _ *events.Peer) { s.Store.LeaderSince++ }, false},
		"the store has not answered since":           {func(s *State, _ *events.Peer) { s.Store.Read-- }, false},
		"the standby gets no WAL":                    {func(s *State, _ *events.Peer) { s.Postgres.State.Streaming = false }, false},
		"it is tagged nostream": {func(s *State, _ *events.Peer) {
			s.Postgres.State.Streaming, s.Settings.Tags.NoStream = false, true
		}, true},
		"its server is down": {func(s *State, _ *events.Peer) {
			s.Postgres.State.Running, s.Postgres.State.Streaming = false, false
		}, true},
	}.check(t, base, "it accepts", func(s *State) bool { raceOrders[WriteBack](s, (*effects).keepMemory); return s.Memory.Term == 5 })

	s := base()
	s.Memory.Term = 5
	raceOrders[WriteBack](s, (*effects).keepMemory)
	if s.Store.AheadSince != 0 {
		t.Error("the next wait would count from this one's beginning")
	}
}

func TestWhatALeaderKeyThatAMemberFindsIsWorth(t *testing.T) {
	answered := func(s *State, later events.NodeName) {
		s.Check = LockCheck{Lost: 20, Version: 20, Later: later}
	}
	for name, c := range map[string]struct {
		change func(*State)
		want   succession.Verdict
	}{
		"a hand-over":               {func(*State) {}, succession.Admit},
		"the store is behind":       {func(s *State) { s.Memory.Term++ }, succession.Release},
		"the same, under a primary": {func(s *State) { s.Memory.Term++; s.Postgres.State.InRecovery = false }, succession.Admit},
		"the same, armed":           {func(s *State) { s.Memory.Term++; s.Keeper.Armed = true }, succession.Admit},
		"PostgreSQL is not known":   {func(s *State) { s.Postgres.Known = false }, succession.Wait},
		"a former run's lease":      {func(s *State) { s.Lease.Inherited = true }, succession.Wait},
		"a key that it had lost":    {func(s *State) { s.Check.Lost = 20 }, succession.Wait},
		"a later key than that":     {func(s *State) { s.Check.Lost = 19 }, succession.Admit},
		"there is nobody to ask":    {func(s *State) { s.Check.Lost, s.Store.View.Members, s.Memory.Members = 20, nil, nil }, succession.Admit},
		"the answers are due":       {func(s *State) { answered(s, ""); s.Check.Probe.Seq = 1 }, succession.Wait},
		"nobody knows better":       {func(s *State) { answered(s, "") }, succession.Admit},
		"a peer does":               {func(s *State) { answered(s, "c") }, succession.Release},
		"that was of another key":   {func(s *State) { answered(s, "c"); s.Check.Version = 19 }, succession.Wait},
	} {
		s := termLeader()
		s.Phase, s.Postgres.Known, s.Postgres.State.InRecovery, s.Holder = Following, true, true, Holder{}
		c.change(s)
		if got, why := s.lockVerdict(); got != c.want {
			t.Errorf("%s: verdict %d (%s), want %d", name, got, why, c.want)
		}
		s.useLock()
		if s.holdsLock() != (c.want == succession.Admit) {
			t.Errorf("%s: it leads: %v", name, s.holdsLock())
		}
	}
}

func TestWhenAPrimaryInFailsafeModeStartsOverWithAReplacedStore(t *testing.T) {
	base := func() *State {
		s := termLeader()
		s.Store.ReplacedAt, s.Failsafe.Since, s.Failsafe.Until = s.Now.Add(-s.Settings.TTL), s.Now, s.Now.Add(s.Settings.TTL*3/4+1)
		return s
	}
	raceCases{
		"its promises are fresh": {raceUnchanged, true},
		"they are older":         {func(s *State, _ *events.Peer) { s.Failsafe.Until-- }, false},
		"it relies on its lease": {func(s *State, _ *events.Peer) { s.Failsafe.Since = 0 }, false},
		"it is being restarted":  {func(s *State, _ *events.Peer) { s.Phase = Restarting }, false},
		"its server is down":     {func(s *State, _ *events.Peer) { s.Postgres.State.Running = false }, false},
	}.check(t, base, "it starts over", func(s *State) bool { return len(raceOrders[BeginAnew](s, (*effects).keepStore)) > 0 })
}

func TestWhenAStandbyFollowsThePrimaryThatHasItsPromise(t *testing.T) {
	base := func() *State {
		s := termFollower()
		s.Store.View.Leader, s.Store.View.Members, s.Failsafe.Promise = events.Leader{}, nil, FailsafePromise{To: "a", Until: s.Now + 1}
		return s
	}
	raceCases{
		"the leader key has expired": {raceUnchanged, true},
		"so has the promise":         {func(s *State, _ *events.Peer) { s.Now++ }, false},
		"it may have WAL of its own": {func(s *State, _ *events.Peer) { s.Postgres.Wrote = true }, false},
		"it has voted":               {func(s *State, _ *events.Peer) { s.Vote.Stage = takeover.Given }, false},
		"another member leads":       {func(s *State, _ *events.Peer) { s.Store.View.Leader.Name = "c" }, false},
	}.check(t, base, "it follows a", func(s *State) bool { up := s.upstream(); return up != nil && up.Name == "a" })
}

func TestATermIsOfTheClusterWhoseDataIsHere(t *testing.T) {
	s := termFollower()
	forgottenOtherData(s, nil)
	if s.Term() != 0 {
		t.Errorf("with other data it reports %d", s.Term())
	}
	if (&Memory{}).aheadOf(events.ClusterView{}) {
		t.Error("a new member is ahead of a new store")
	}
}

func TestOnlyTheLeaderClearsABackupsRequest(t *testing.T) {
	for _, s := range []*State{termLeader(), termFollower()} {
		termMarked(s, nil)
		raceRequest(s, "", "c")
		got := raceOrders[ClearFailover](s, (*effects).keepTerm)
		if len(got) > 0 != s.holdsLock() || s.holdsLock() && got[0].Version != 3 {
			t.Errorf("leader: %t: it orders %v", s.holdsLock(), got)
		}
	}
}

func TestARefusedWriteOfTheTermIsFollowedByARead(t *testing.T) {
	refused := func(e *effects) { e.outcomeTerm(events.ActionFinished{Class: events.Refused}) }
	if len(raceOrders[RefreshView](termLeader(), refused)) == 0 {
		t.Error("the store is not read")
	}
}
