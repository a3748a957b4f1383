package quorum

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

// waitingFor is a primary at position 100 with the standbys a, b and c. They have flushed everything, and synchronous_standby_names
// has had the given value since position 90. The sync key names no standby yet.
func waitingFor(setting string) *Situation {
	asked := events.ReadSyncNames(setting)
	s := &Situation{
		Self: "p", Position: 100, Timeline: 2, Key: events.Sync{Leader: "p"}, Settled: true,
		InForce: asked.Text(), Asked: asked, Since: 90, Count: OfNames(asked).Need, Any: asked.Any > 0,
	}
	for _, n := range names {
		st := events.StandbyState{Name: n, State: "streaming", SyncState: "async", Flushed: 100, Replayed: 100}
		switch {
		case !Has(asked.Names, n):
		case s.Any:
			st.SyncState = "quorum"
		default:
			st.SyncState = "sync"
		}
		s.Standbys = append(s.Standbys, st)
		s.Members = append(s.Members, events.Member{Name: n, State: "running", Timeline: 2, DataID: "data", ReplicationState: "streaming"})
	}
	return s
}

func TestWhenAStandbyIsConfirmedAsSynchronous(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*Situation)
		confirmed bool
	}{
		"it is synchronous and has caught up":         {func(*Situation) {}, true},
		"it is part of a quorum":                      {func(s *Situation) { *s = *waitingFor("ANY 1 (a,b)") }, true},
		"PostgreSQL still lists it as asynchronous":   {func(s *Situation) { s.Standbys[0].SyncState = "async" }, false},
		"it is not known since when commits wait":     {func(s *Situation) { s.Since = 0 }, false},
		"somebody has changed the setting since":      {func(s *Situation) { s.InForce = "1 (b,a)" }, false},
		"it is listed as sync by the former setting":  {func(s *Situation) { s.Asked.Names, s.InForce = names[1:2], "b" }, false},
		"it lacks WAL from before the setting":        {func(s *Situation) { s.Standbys[0].Flushed = 89 }, false},
		"it has just the WAL from before the setting": {func(s *Situation) { s.Standbys[0].Flushed = 90 }, true},
	} {
		s := waitingFor("a")
		c.change(s)
		if got, why := s.standbyHasAllCommits("a"); got != c.confirmed {
			t.Errorf("%s: confirmed: %v (%s)", name, got, why)
		}
	}
}

// Both standbys have everything now, but the next commit may reach only one of them.
func TestTheSyncKeyMayNotClaimMoreThanCommitsWaitFor(t *testing.T) {
	s := waitingFor("ANY 1 (a,b)")
	if !s.Bears(Claim{names[:2], 1}) {
		t.Error("the key may not say that one of a and b has each commit")
	}
	if s.Bears(Claim{names[:2], 2}) {
		t.Error("the key may say that both have each commit")
	}
}

func TestClaimsAboutDifferentStandbysAreNotTheSame(t *testing.T) {
	if OfKey(events.Sync{Standbys: names[:1], Quorum: 1}).same(OfNames(events.SyncNames{})) {
		t.Error("a key that names a, if only as one that may lack commits, is the same as a setting that names nobody")
	}
}

func TestTheNextWriteOfTheSyncKey(t *testing.T) {
	for name, c := range map[string]struct {
		setting string
		key     key
		change  func(*Situation)
		want    move
	}{
		"a standby that the key names need not catch up again when a second joins": {
			"2 (a,b)", key{of: setOf(names[:1])}, func(s *Situation) { s.Standbys[0].Flushed = 80 },
			move{write: true, key: key{of: setOf(names[:2])}},
		},
		"nothing is written while the second standby catches up": {
			"2 (a,b)", key{of: setOf(names[:1])}, func(s *Situation) { s.Standbys[1].Flushed, s.Standbys[2].Flushed = 80, 70 },
			move{},
		},
		"a quorum stays in the key while its standbys catch up for a higher count": {
			"ANY 2 (a,b,c)", key{setOf(names), 2}, func(s *Situation) { s.Since, s.Position = 101, 101 },
			move{},
		},
		"a key whose standbys may all lack a commit is emptied": {
			"a", key{setOf(names[:1]), 1}, func(*Situation) {},
			move{write: true},
		},
		"when quorum mode ends, the standbys can still elect a leader": {
			"ANY 2 (a,b,c)", key{setOf(names), 1}, func(s *Situation) { s.Any, s.Count = false, 1 },
			move{write: true, key: key{setOf(names), 2}},
		},
		"a member of the quorum that is named by hand may lack earlier commits": {
			"a", key{setOf(names), 1}, func(*Situation) {},
			move{write: true},
		},
	} {
		s := waitingFor(c.setting)
		s.Key = c.key.sync()
		c.change(s)
		if step := s.Next(); moveOf(step) != c.want {
			t.Errorf("%s: the next step is %+v", name, step)
		}
	}
}

func TestWhetherTheOnlyStandbyIsChosen(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Situation)
		whyNot string
	}{
		"it has everything":                       {func(*Situation) {}, ""},
		"it lags by just maximum_lag_on_syncnode": {func(s *Situation) { s.MaxLag, s.Standbys[0].Flushed = 10, 90 }, ""},
		"it lags by a byte more":                  {func(s *Situation) { s.MaxLag, s.Standbys[0].Flushed = 10, 89 }, "a is 11 bytes behind"},
		"it has reported no flush position":       {func(s *Situation) { s.Standbys[0].Flushed = 0 }, "a does not stream from this member"},
		"its name has a comma": {func(s *Situation) { s.Members[0].Name, s.Standbys[0].Name = "a,b", "a,b" },
			`the name "a,b" contains a comma, which separates the names in the sync key`},
		"it is on the former timeline":        {func(s *Situation) { s.Members[0].Timeline = 1 }, "a is not on the primary's timeline yet"},
		"the same, but the sync key names it": {func(s *Situation) { s.Members[0].Timeline, s.Key.Standbys = 1, names[:1] }, ""},
	} {
		s := waitingFor("")
		s.Members, s.Standbys = s.Members[:1], s.Standbys[:1]
		c.change(s)
		if picked, why := s.Pick(); why != c.whyNot || slices.Equal(picked.Names, names[:1]) != (c.whyNot == "") {
			t.Errorf("%s: commits are to wait for %q (%s)", name, picked.Text(), why)
		}
	}
}

// In the list of standbys, "a,b" would be read as two members, which would get votes that are not theirs.
func TestAFormerLeaderIsListedOnlyIfItsNameFits(t *testing.T) {
	for leader, want := range map[events.NodeName]string{"p": "d,p", "a,b": "d"} {
		k := Passed(events.Sync{Leader: leader, Standbys: []events.NodeName{"c", "d"}, Quorum: 1}, "c")
		if got := Join(slices.Sorted(slices.Values(k.Standbys)), ","); got != want || k.Leader != "c" || k.Quorum != 1 {
			t.Errorf("after %s the key is %+v", leader, k)
		}
	}
}

// The sync key and the setting name a, whose member key is gone.
func TestWhoseReturnStrictModeMayAwait(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Situation)
		awaits bool
	}{
		"a standby that streams without its agent": {func(*Situation) {}, true},
		"one that has not reported a position yet": {func(s *Situation) { s.Standbys[0].Flushed, s.Standbys[0].Replayed = 0, 0 }, true},
		"pg_receivewal under its name":             {func(s *Situation) { s.Standbys[0].Replayed = 0 }, false},
		"a stopped one that publishes no identity": {func(s *Situation) {
			s.Standbys, s.Members = nil, []events.Member{{Name: "a", State: "stopped"}}
		}, true},
		"one of a quorum of two, waited for alone": {func(s *Situation) { s.Key.Standbys, s.Key.Quorum = names[:2], 1 }, true},
		"not if commits wait for another one":      {func(s *Situation) { s.InForce = "b" }, false},
		"nobody, if the key names no standby": {func(s *Situation) { s.Key, s.InForce = events.Sync{Leader: "p"}, events.SyncHolder },
			false},
	} {
		s := waitingFor("a")
		s.Strict, s.Members = true, nil
		s.Key.Standbys, s.Key.Data = names[:1], []events.SyncData{{Member: "a", ID: "data"}}
		c.change(s)
		if s.mayAwaitReturn() != c.awaits {
			t.Errorf("%s: commits go on waiting: %v", name, !c.awaits)
		}
	}
}

// A member publishes that it streams a moment after it has connected.
func TestAConnectionThatIsStillCatchingUpIsNoImpostor(t *testing.T) {
	m := events.Member{Name: "a", DataID: "data"}
	for state, want := range map[string]bool{"startup": false, "catchup": false, "streaming": true} {
		if got := Impersonated([]events.StandbyState{{Name: "a", State: state}}, m); got != want {
			t.Errorf("a connection in the state %s is taken for something else: %v", state, got)
		}
	}
}

func TestEveryMemberThatIsNotChosenHasItsReason(t *testing.T) {
	for why, change := range map[string]func(*Situation){
		"b is unreachable":           func(s *Situation) { s.Silent = names[1:2] },
		"streams under the name b":   func(s *Situation) { s.Standbys = append(s.Standbys, s.Standbys[1]) },
		"b has not yet said":         func(s *Situation) { s.Members[1].DataID, s.Members[1].ReplicationState = "data", "" },
		"the data of b was replaced": func(s *Situation) { s.Key.Data = []events.SyncData{{Member: "b", ID: "former"}} },
		"b is not on the primary's":  func(s *Situation) { s.Members[1].Timeline = 1 },
		"b is 20 bytes behind":       func(s *Situation) { s.MaxLag, s.Standbys[1].Flushed = 10, 80 },
		"contains a comma":           func(s *Situation) { s.Members[1].Name = "b,c" },
	} {
		s := waitingFor("")
		s.Members[0].State, s.Members = "stopped", s.Members[:2]
		change(s)
		if _, got := s.Pick(); !strings.HasPrefix(got, "a is stopped, ") || !strings.Contains(got, why) {
			t.Errorf("got %q, want %q in it", got, why)
		}
	}
}

func TestWhichOfTwoStandbysIsPreferred(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Situation)
		order  int
	}{
		"the first by name":             {func(*Situation) {}, -1},
		"the one that may lead":         {func(s *Situation) { s.Members[0].Tags.NoFailover = true }, 1},
		"the one in the setting":        {func(s *Situation) { s.InForce = "b" }, 1},
		"the one that PostgreSQL chose": {func(s *Situation) { s.Standbys[1].SyncState = "sync" }, 1},
	} {
		s := waitingFor("")
		c.change(s)
		if able, _ := s.candidates(); preferred(able[0], able[1]) != c.order || preferred(able[1], able[0]) != -c.order {
			t.Errorf("not %s", name)
		}
	}
}

func TestWhatSeveralConnectionsUnderOneNameConfirm(t *testing.T) {
	for state, want := range map[string]events.LSN{"streaming": 100, "backup": 0} {
		s := waitingFor("a")
		s.Standbys = append(s.Standbys, events.StandbyState{Name: "a", State: state, Flushed: 50})
		if got := s.ConfirmedAs(s.Members[0]); got != want {
			t.Errorf("with a second one in the state %s: %s", state, got)
		}
	}
}

// c is stopped, on the former timeline. Commits wait for a.
func TestAStandbyAsksWhetherItWouldBeChosenOnceItStreams(t *testing.T) {
	for count, want := range map[int]bool{1: false, 2: true} {
		s := waitingFor("a")
		s.Key.Standbys, s.Count, s.MaxLag = names[:1], count, 10
		if got := s.WouldPick(events.Member{Name: "c", State: "stopped", Timeline: 1, DataID: "data"}); got != want {
			t.Errorf("with a count of %d: %t", count, got)
		}
	}
}

func TestStrictModeBlocksUnderAKeyThatClaimsNothing(t *testing.T) {
	s := &Situation{Strict: true, Key: events.Sync{Standbys: names[:1], Quorum: 1}}
	if picked, _ := s.Pick(); picked.Text() != events.SyncHolder {
		t.Errorf("commits wait for %q", picked.Text())
	}
}

func TestAMemberIsNotExpectedToConnectBesideAnotherStreamUnderItsName(t *testing.T) {
	own, receiver := events.StandbyState{Name: "a", State: "streaming", Flushed: 9, Replayed: 9},
		events.StandbyState{Name: "a", State: "streaming", Flushed: 9}
	for name, c := range map[string]struct {
		streams []events.StandbyState
		want    bool
	}{
		"one stream":                    {[]events.StandbyState{own}, true},
		"two streams":                   {[]events.StandbyState{own, own}, false},
		"a client that replays nothing": {[]events.StandbyState{receiver}, false},
	} {
		s := Situation{Self: "p", Standbys: c.streams}
		if got := s.mayConnect(events.Member{Name: "a"}); got != c.want {
			t.Errorf("%s: it may connect: %t", name, got)
		}
	}
}

// The primary has just started, and no standby is back. Strict mode waits for a by its own rule, which has no time limit.
func TestWhyCommitsWaitForAReturningStandby(t *testing.T) {
	for strict, want := range map[bool]string{false: "commits wait for a to connect", true: "strict mode: commits wait until a is back"} {
		s := waitingFor("a")
		s.Key.Standbys, s.Returning, s.Standbys = []events.NodeName{"a"}, []events.NodeName{"a"}, nil
		s.Strict, s.Asked.Hold = strict, strict
		if step := s.Next(); step.Write || step.Set != nil || !strings.HasPrefix(step.Why, want) {
			t.Errorf("strict mode is %t: %+v", strict, step)
		}
	}
}
