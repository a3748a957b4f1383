package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The rules never violate an invariant, so only these tests show that its check can fail.

func mentions(found []string, text string) bool {
	return slices.ContainsFunc(found, func(why string) bool { return strings.Contains(why, text) })
}

// forbidden returns a check whether Forbids objects to the action with that text.
func forbidden(a Action, text string) func(*effects) bool {
	return func(e *effects) bool { return mentions(Forbids(e.State, e.State, a), text) }
}

func TestAnEarlyDemotionIsAViolation(t *testing.T) {
	for name, c := range map[string]struct {
		change func(before, after *State)
		want   bool
	}{
		"the lease is still good":      {func(_, _ *State) {}, true},
		"the stop budget has begun":    {func(before, after *State) { after.Now = before.fenceAt() }, false},
		"it did not hold the lock":     {func(before, _ *State) { before.Holder = Holder{} }, false},
		"the lease is another":         {func(_, after *State) { after.Lease.ID = "M" }, false},
		"the lease has become shorter": {func(_, after *State) { after.Lease.Trust = time.Second }, false},
		"the target's lease is new":    {func(_, after *State) { after.Move.Lease = "M" }, false},
		"the target's lease is older":  {func(before, _ *State) { before.Move.Sent = 1 }, false},
	} {
		before, after := leasedPrimary().State, leasedPrimary().State
		c.change(before, after)
		if found := Violations(*before, *after, Decision{Trigger: BeliefEnding, At: after.Now}); mentions(found, "demoted") != c.want {
			t.Errorf("%s: %q", name, found)
		}
	}
}

func TestALeaderWithoutAFenceDeadlineIsAViolation(t *testing.T) {
	unarmed := func() *effects {
		e := leasedPrimary()
		e.Keeper.Armed = false
		return e
	}
	leasedCases[bool]{
		"nothing explains it":        {func(*State) {}, true},
		"it is armed":                {func(s *State) { s.Keeper.Armed = true }, false},
		"fencing is off":             {func(s *State) { s.Settings.FencingOff = true }, false},
		"it is being disarmed":       {func(s *State) { s.Flight = []Flight{{Kind: Disarm{}.Kind()}} }, false},
		"the observation is too old": {func(s *State) { s.Postgres.After = s.Now }, false},
	}.check(t, unarmed, func(e *effects) bool {
		return mentions(Violations(*e.State, *e.State, Decision{}), "no fence deadline")
	})
}

func TestAJoiningPrimaryBesideAnotherLeaderIsAViolation(t *testing.T) {
	joining := func() *effects {
		e := leasedPrimary()
		e.Phase, e.Holder, e.Store.View.Leader.Name = Joining, Holder{}, "b"
		return e
	}
	leasedCases[bool]{
		"another leads":     {func(*State) {}, true},
		"it may yet lead":   {func(s *State) { s.Store.View.Leader = events.Leader{} }, false},
		"it is not of this": {func(s *State) { s.Store.View.Initialize.SystemID = "1" }, false},
	}.check(t, joining, func(e *effects) bool { return unprotectedPrimary(e.State) })
}

func TestTheLeaderLockMayNotGoWhilePostgreSQLMayWrite(t *testing.T) {
	const runs = "while PostgreSQL runs"
	lastProcesses := func(s *State) { s.Demote.Shut, s.Op = true, &Flight{Kind: Stop{}.Kind()} }
	for _, a := range []Action{ReleaseLeader{}, HandOver{To: "b"}} {
		leasedCases[bool]{
			"it runs":                          {func(*State) {}, true},
			"it is down":                       {func(s *State) { s.Postgres.State.Running = false }, false},
			"it was killed":                    {func(s *State) { s.Demote.Killed = true }, false},
			"it is being stopped":              {func(s *State) { s.Op = &Flight{Kind: Stop{}.Kind()} }, true},
			"only its last processes are left": {lastProcesses, false},
		}.check(t, leasedPrimary, forbidden(a, runs))
	}
	if forbidden(HandOver{To: "a"}, runs)(leasedPrimary()) {
		t.Error("the lock may not go to the member's own next lease")
	}
}

// namedInSync is a member that the sync key names as the leader, with b as its standby.
func namedInSync() *effects {
	e := leasedPrimary()
	e.Settings.Sync, e.Store.View.Sync = true, events.Sync{Version: 3, Leader: "a", Standbys: []events.NodeName{"b"}}
	return e
}

func TestAPromotionMustKeepTheSyncKeyTrue(t *testing.T) {
	const lets = "while the sync key lets"
	b, c := &events.SyncNames{Names: []events.NodeName{"b"}}, &events.SyncNames{Names: []events.NodeName{"c"}}
	inherited := func(s *State) { s.Store.View.Sync.History.Fork = 100 }
	for name, c := range map[string]struct {
		promote Promote
		change  func(*State)
		want    bool
	}{
		"commits wait for nobody":          {Promote{}, func(*State) {}, true},
		"and the key names nobody":         {Promote{}, func(s *State) { s.Store.View.Sync.Standbys = nil }, false},
		"commits wait for the standby":     {Promote{Sync: b, Verify: true}, func(*State) {}, false},
		"not surely from the first commit": {Promote{Sync: b}, func(*State) {}, true},
		"they wait for another":            {Promote{Sync: c, Verify: true}, func(*State) {}, true},
		"the key names another leader":     {Promote{Sync: b, Verify: true}, func(s *State) { s.Store.View.Sync.Leader = "x" }, true},
		"no commit returns":                {Promote{Sync: &events.SyncNames{Hold: true}}, inherited, false},
		"the mode is off":                  {Promote{}, func(s *State) { s.Settings.Sync = false }, false},
	} {
		e := namedInSync()
		c.change(e.State)
		if forbidden(c.promote, lets)(e) != c.want {
			t.Errorf("%s: %q", name, Forbids(e.State, e.State, c.promote))
		}
	}
}

func TestOnlyAnOperatorGivesTheLockToAMemberOutsideTheSyncKey(t *testing.T) {
	outside := func() *effects {
		e := namedInSync()
		e.Self, e.Phase = "c", Racing
		return e
	}
	leasedCases[bool]{
		"by itself":           {func(*State) {}, true},
		"by a failover":       {func(s *State) { s.Store.View.Failover = events.FailoverRequest{Version: 4, Candidate: "c"} }, false},
		"in maintenance mode": {func(s *State) { s.Settings.Pause, s.Pause.Revision = true, 1 }, false},
		"in a new cluster":    {func(s *State) { s.Phase = Bootstrapping }, false},
	}.check(t, outside, forbidden(AcquireLeader{}, "may lack what was acknowledged"))
}

func TestAMemberThatHasVotedMayNotFollowThePrimary(t *testing.T) {
	voter := func() *effects {
		e := namedInSync()
		e.Self, e.Vote.Stage, e.Store.View.Members = "b", "voted", []events.Member{{Name: "a", Role: "primary", State: "running"}}
		return e
	}
	const promise = "against a promise"
	leasedCases[bool]{
		"it has voted": {func(*State) {}, true},
		"it has not":   {func(s *State) { s.Vote.Stage = "" }, false},
	}.check(t, voter, forbidden(Follow{Upstream: &events.Upstream{Name: "a"}}, promise))
	if forbidden(Follow{Upstream: &events.Upstream{Name: "c"}}, promise)(voter()) {
		t.Error("it may not follow another standby")
	}
}
