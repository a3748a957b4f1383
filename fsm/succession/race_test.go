package succession

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// race is one that b wins: the leader lock has just become free, and c has the same WAL.
func race() *Race {
	return &Race{
		Situation: situation(), Unlocked: true, LeaderSince: now, Last: LastCluster{Known: true},
		Peers: []events.Peer{{Name: "c", Reachable: true, Answered: true, Timeline: 1, Position: 100}},
	}
}

// raceChange changes a race and c's answer.
type raceChange = func(r *Race, c *events.Peer)

func changed(changes ...raceChange) *Race {
	r := race()
	for _, change := range changes {
		change(r, &r.Peers[0])
	}
	return r
}

func ahead(_ *Race, c *events.Peer)         { c.Position = 101 }
func laterTimeline(_ *Race, c *events.Peer) { c.Timeline = 2 }
func primary(_ *Race, c *events.Peer)       { c.Primary = true }
func silent(_ *Race, c *events.Peer)        { *c = events.Peer{Name: "c"} }
func noFailover(_ *Race, c *events.Peer)    { c.Tags.NoFailover = true }
func failed(r *Race, _ *events.Peer)        { r.View.Members[1].Unfit = "failed" }
func chosen(r *Race, _ *events.Peer)        { r.failover("b") }
func switchedToB(r *Race, _ *events.Peer)   { r.switchover("a", "b") }
func switchedToC(r *Race, _ *events.Peer)   { r.switchover("a", "c") }
func onlyBInSync(r *Race, _ *events.Peer)   { r.synchronous("b") }
func onlyCInSync(r *Race, _ *events.Peer)   { r.synchronous("c") }
func needsVotes(r *Race, _ *events.Peer)    { r.synchronous("b", "c"); r.View.Sync.Quorum = 1 }
func bLags(r *Race, _ *events.Peer)         { r.View.Status.Optime = 1101 }
func noCluster(r *Race, _ *events.Peer)     { r.View.Initialize, r.Last.Known = events.Initialize{}, false }
func unnamed(r *Race, c *events.Peer)       { noCluster(r, c); r.UnnamedUpstream = true }
func outdated(r *Race, c *events.Peer)      { r.Settings.Sync, c.SyncSeen, c.AtLeast = true, 10, true }

func plannedStop(r *Race, _ *events.Peer) {
	r.View.Status.Final = &events.FinalPosition{LSN: 200, Timeline: 1, Holders: []events.NodeName{"a"}, Planned: true}
}

func strayed(r *Race, c *events.Peer) {
	r.Forgotten, r.Last.Members, r.View.Members, c.HasStore = true, []events.Member{key("c")}, r.View.Members[:1], true
}

func minority(r *Race, _ *events.Peer) {
	r.Forgotten, r.Last.Members = true, []events.Member{key("a"), key("d")}
}

func oldTimeline(r *Race, _ *events.Peer) {
	r.Settings.CheckTimeline, r.View.History = true, events.History{Version: 4, Lines: []events.HistoryLine{{Timeline: 1, LSN: 100}}}
}

func checkVerdict(t *testing.T, name string, r *Race, want string) {
	t.Helper()
	if defers, why := r.MustDefer(); defers != (want != "") || defers && !says(why, want) {
		t.Errorf("%s: b defers: %v, %q; want %q", name, defers, why, want)
	}
}

func TestEachRowAboutTheMemberItself(t *testing.T) {
	cases := []rowCase[[]raceChange]{
		{"votes", []raceChange{needsVotes}, "must be detached"},
		{"planned stop", []raceChange{plannedStop}, "had a planned shutdown"},
		{"outdated sync key", []raceChange{outdated}, "lost the newest sync key"},
		{"requested", []raceChange{switchedToB, minority, unnamed, bLags, oldTimeline}, ""},
		{"write-back", []raceChange{func(_ *Race, c *events.Peer) { c.Term = 1 }}, "c has yet to write back"},
		{"the cluster is elsewhere", []raceChange{strayed}, "c has no key here"},
		{"too few answer", []raceChange{minority}, "only 1 of its 3 members"},
		{"unnamed upstream", []raceChange{unnamed}, "of an unknown server"},
		{"maximum_lag_on_failover", []raceChange{bLags}, "1001 bytes behind"},
		{"check_timeline", []raceChange{oldTimeline}, "My timeline 1 is behind last known cluster timeline 2"},
	}
	table := slices.Concat(commitsAtRisk, ownStanding)
	checkRows(t, plain(table), cases)
	for i, c := range cases {
		r := changed(c.change...)
		if got := slices.IndexFunc(table, func(row raceRow) bool { applies, _ := row.check(r); return applies }); got != i {
			t.Errorf("%s: row %d decides", c.row, got)
		}
		checkVerdict(t, c.row, r, c.want)
		checkEnding(t, c.row, r)
	}
}

// Where a row lets b go on, its case is one in which a later row would not.
func TestEachRowAboutAPeer(t *testing.T) {
	waited := func(r *Race, _ *events.Peer) { r.BehindSince = now.Add(-ttl) }
	strict := func(r *Race, _ *events.Peer) { r.Settings.SyncStrict, r.Since = true, now }
	cLags := func(r *Race, c *events.Peer) { c.Position, r.View.Status.Optime = 99, 1100 }
	upstream := func(r *Race, _ *events.Peer) { r.Orphan, r.Lasted = new(key("c")), true }
	for _, of := range []struct {
		table []peerRow
		cases []rowCase[[]raceChange]
	}{{requestedPeer, []rowCase[[]raceChange]{
		{"can't be switched to", []raceChange{switchedToC, onlyBInSync}, ""},
		{"its promotion failed", []raceChange{switchedToC, failed}, ""},
		{"requested", []raceChange{switchedToC}, "an operator asked for c"},
	}}, {betterPeer, []rowCase[[]raceChange]{
		{"fetch before a synchronous failover", []raceChange{onlyCInSync, chosen, ahead}, "c has WAL up to"},
		{"spare a rewind in strict mode", []raceChange{onlyBInSync, ahead, strict}, "follow without a rewind"},
		{"the last leader returns", []raceChange{cLedB, ahead}, "c was the last leader"},
		{"doesn't count", []raceChange{onlyBInSync, ahead}, ""},
		{"awaited", []raceChange{silent}, "waiting for it until"},
		{"upstream may be a primary", []raceChange{silent, noCluster, upstream}, "a standby of c"},
		{"unreachable", []raceChange{silent, ahead, laterTimeline, func(r *Race, _ *events.Peer) { r.FreeFor = ttl }}, ""},
		{"primary of another cluster", []raceChange{primary, func(_ *Race, c *events.Peer) { c.Foreign = "why" }}, "another cluster's: why"},
		{"living primary", []raceChange{primary}, "Primary (c) is still alive"},
		{"failover to this member", []raceChange{chosen, ahead}, ""},
		{"fetch", []raceChange{noFailover, ahead}, "c may not lead, but has WAL"},
		{"may not lead", []raceChange{noFailover, laterTimeline}, ""},
		{"switchover from this member", []raceChange{func(r *Race, _ *events.Peer) { r.switchover("b", "") }}, "c can take over"},
		{"waited for long enough", []raceChange{ahead, waited}, ""},
		{"lagging", []raceChange{laterTimeline, cLags}, ""},
		{"promoted by hand", []raceChange{cPromotedByHand}, ""},
		{"beyond this member's fork", []raceChange{promotedByHand}, "c has the cluster's WAL up to"},
		{"later timeline", []raceChange{laterTimeline}, "c is on timeline 2, this member on 1"},
		{"ahead", []raceChange{ahead}, "Wal position of c is ahead"},
	}}} {
		checkRows(t, plain(of.table), of.cases)
		for i, c := range of.cases {
			r := changed(c.change...)
			if got := slices.IndexFunc(of.table, func(row peerRow) bool { applies, _ := row.check(r, r.Peers[0]); return applies }); got != i {
				t.Errorf("%s: row %d decides", c.row, got)
			}
			checkVerdict(t, c.row, r, c.want)
			checkEnding(t, c.row, r)
		}
	}
}

func TestTheOrderOfARacesRows(t *testing.T) {
	dAhead := func(r *Race, _ *events.Peer) {
		r.Peers = slices.Insert(r.Peers, 0, events.Peer{Name: "d", Reachable: true, Timeline: 1, Position: 200})
	}
	for name, c := range map[string]struct {
		changes []raceChange
		want    string
	}{
		"nothing is in the way":                        {nil, ""},
		"a switchover does not override votes":         {[]raceChange{needsVotes, switchedToB}, "must be detached"},
		"nor the end of a planned stop":                {[]raceChange{plannedStop, switchedToB}, "had a planned shutdown"},
		"nor a peer that is ahead":                     {[]raceChange{ahead, switchedToB}, "is ahead"},
		"nor a silent one":                             {[]raceChange{silent, switchedToB}, "waiting for it until"},
		"a failover overrides all of them":             {[]raceChange{needsVotes, plannedStop, silent, chosen}, ""},
		"but never a living primary":                   {[]raceChange{primary, chosen}, "still alive"},
		"not in synchronous mode either":               {[]raceChange{primary, chosen, onlyBInSync}, "still alive"},
		"which counts outside the sync key":            {[]raceChange{primary, onlyBInSync}, "still alive"},
		"and if it is tagged nofailover":               {[]raceChange{primary, noFailover}, "still alive"},
		"votes come before a planned stop":             {[]raceChange{needsVotes, plannedStop}, "must be detached"},
		"a planned stop comes before a requested peer": {[]raceChange{plannedStop, switchedToC}, "had a planned shutdown"},
		"a requested peer comes before all others":     {[]raceChange{switchedToC, dAhead}, "asked for c"},
		"a timeline comes before a position":           {[]raceChange{ahead, laterTimeline}, "on timeline 2"},
		"a peer comes before this member's lag":        {[]raceChange{ahead, bLags}, "is ahead"},
	} {
		checkVerdict(t, name, changed(c.changes...), c.want)
	}
}

func TestOnlyAMemberThatCouldLeadElsewhereIsWaitedFor(t *testing.T) {
	for name, change := range map[string]raceChange{
		"an operator's failover":   chosen,
		"it may not lead":          noFailover,
		"it has no data":           func(r *Race, c *events.Peer) { c.NoData, r.Lasted = true, true },
		"it reaches no DCS":        func(_ *Race, c *events.Peer) { c.HasStore = false },
		"it has a key here":        func(r *Race, _ *events.Peer) { r.View.Members = append(r.View.Members, key("c")) },
		"it had left":              func(r *Race, _ *events.Peer) { r.Last.Members, r.Last.Departed = nil, r.Last.Members },
		"this DCS has the cluster": func(r *Race, _ *events.Peer) { r.Forgotten = false },
	} {
		checkVerdict(t, name, changed(strayed, change), "")
	}
}

func TestTheWinnerSaysWhetherItWasAskedFor(t *testing.T) {
	for want, r := range map[string]*Race{"no member that answered is ahead": race(), "an operator asked for this member": changed(chosen)} {
		if _, why := r.MustDefer(); why != want {
			t.Errorf("%q, want %q", why, want)
		}
	}
}

func TestWhichKeyOfAPeerCounts(t *testing.T) {
	r := race()
	r.View.Members[1].APIURL = ""
	r.Last.Members, r.Last.Departed = []events.Member{key("c")}, []events.Member{key("d")}
	for name, want := range map[events.NodeName]bool{"b": false, "c": true, "d": true, "e": false} {
		if m, known := r.member(name); known != want || known && m.APIURL != key(name).APIURL {
			t.Errorf("%s: %v, %+v", name, known, m)
		}
	}
}

func TestHowLongAPeerThatIsAheadIsWaitedFor(t *testing.T) {
	since := func(behind, free events.Instant) raceChange {
		return func(r *Race, _ *events.Peer) { r.BehindSince, r.LeaderSince = behind, free }
	}
	by := func(bytes events.LSN) raceChange {
		return func(r *Race, c *events.Peer) { c.Position = r.Position + bytes }
	}
	long := now.Add(-ttl)
	for name, c := range map[string]struct {
		changes []raceChange
		want    string
	}{
		"not for a ttl yet":             {[]raceChange{by(1), since(long+1, long)}, "is ahead"},
		"for a ttl":                     {[]raceChange{by(1000), since(long, long)}, ""},
		"too much would be lost":        {[]raceChange{by(1001), since(long, long)}, "is ahead"},
		"its promotion has failed":      {[]raceChange{by(1), failed, since(0, long+1)}, "is ahead"},
		"the same, a ttl ago":           {[]raceChange{by(1), failed, since(0, long)}, ""},
		"the lock was free for so long": {[]raceChange{by(1), since(0, long)}, "is ahead"},
	} {
		checkVerdict(t, name, changed(c.changes...), c.want)
	}
}

func cLedB(r *Race, _ *events.Peer) {
	r.Sync, r.Settings.Sync, r.View.Sync = true, true, events.Sync{Version: 1, Leader: "c", Standbys: []events.NodeName{"b"}}
}

func TestWhichKeyStandsInForAnAnswer(t *testing.T) {
	const start = 300 * time.Second
	for name, c := range map[string]struct {
		change func(*Race, *events.Member)
		want   time.Duration
	}{
		"an equal, exact position": {func(*Race, *events.Member) {}, 0},
		"it may be replaying":      {func(_ *Race, m *events.Member) { m.ExactUnder = 0 }, start},
		"a member has led since":   {func(r *Race, _ *events.Member) { r.View.Status.Version++ }, start},
		"it is ahead":              {func(_ *Race, m *events.Member) { m.XLogLocation++ }, start},
		"it shows no position":     {func(_ *Race, m *events.Member) { m.XLogLocation = 0 }, start},
		"it shows no timeline":     {func(_ *Race, m *events.Member) { m.Timeline = 0 }, start},
		"a later timeline":         {func(_ *Race, m *events.Member) { m.Timeline++ }, start},
		"the store is behind":      {func(r *Race, _ *events.Member) { r.Forgotten = true }, start},
		"it has no data":           {func(_ *Race, m *events.Member) { m.ExactUnder, m.Role = 0, "uninitialized" }, ttl},
		"it can't lead":            {func(_ *Race, m *events.Member) { m.ExactUnder, m.Barred = 0, "no watchdog" }, ttl},
	} {
		r := changed(silent)
		m := &r.View.Members[1]
		r.Settings.PrimaryStartTimeout, m.ExactUnder, m.XLogLocation, m.Timeline = start, 1, 100, 1
		c.change(r, m)
		if got, _ := r.TimeoutFor(r.Peers[0]); got != c.want {
			t.Errorf("%s: it is awaited for %s, want %s", name, got, c.want)
		}
	}
}

func TestAMemberIsAwaitedInAStoreWithoutAClusterUnlessItIsEmpty(t *testing.T) {
	for _, empty := range []bool{false, true} {
		r := changed(noCluster, func(_ *Race, c *events.Peer) {
			*c = events.Peer{Name: "c", Answered: true, AtLeast: true, NoData: empty}
		})
		if got, _ := r.TimeoutFor(r.Peers[0]); (got == 0) != empty {
			t.Errorf("its data directory is empty: %t; it is awaited for %s", empty, got)
		}
	}
}

func TestOnlyAFailoverExcusesAPeerThatCannotApplyTheConfiguration(t *testing.T) {
	misconfigured := func(r *Race, c *events.Peer) { r.View.Members[1].Misconfigured, c.Tags.NoFailover = true, true }
	toC := func(r *Race, _ *events.Peer) { r.failover("c") }
	barred := func(_ *Race, c *events.Peer) { c.Barred = true }
	checkVerdict(t, "a failover", changed(misconfigured, toC), "an operator asked for c")
	checkVerdict(t, "a switchover", changed(misconfigured, switchedToC), "")
	checkVerdict(t, "its host bars it too", changed(misconfigured, toC, barred), "")
	checkVerdict(t, "the tag is the operator's", changed(noFailover, toC), "")
}

func TestStrictModeFetchesOnlyFromAnAsynchronousStandbyThatIsAhead(t *testing.T) {
	strict := func(r *Race, _ *events.Peer) { r.Settings.SyncStrict, r.Since = true, now }
	bothInSync := func(r *Race, _ *events.Peer) { r.synchronous("b", "c") }
	for name, c := range map[string]struct {
		race *Race
		want bool
	}{
		"it is ahead":       {changed(strict, onlyBInSync, ahead), true},
		"it is level":       {changed(strict, onlyBInSync), false},
		"it is synchronous": {changed(strict, bothInSync, ahead), false},
	} {
		if got, _ := c.race.levelsWith(c.race.Peers[0]); got != c.want {
			t.Errorf("%s: b fetches first: %t", name, got)
		}
	}
}
