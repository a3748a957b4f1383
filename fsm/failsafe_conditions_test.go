package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// failsafeNaming is version 8 of the failsafe key, with these members.
func failsafeNaming(names ...events.NodeName) events.Failsafe {
	k := events.Failsafe{Version: 8}
	for _, n := range names {
		k.Members = append(k.Members, events.FailsafeMember{Name: n, APIURL: "http://" + string(n)})
	}
	return k
}

func failsafeNames(members []events.FailsafeMember) string {
	var names []string
	for _, m := range members {
		names = append(names, string(m.Name))
	}
	return strings.Join(names, ",")
}

// failsafePrimary is a, in failsafe mode with the replica b. The store answers, so no member has been asked.
func failsafePrimary() *effects {
	e := leasedPrimary()
	e.Settings.Failsafe, e.Settings.APIURL, e.Failsafe.From = true, "http://a", 7
	e.Store.View.Members = []events.Member{{Name: "a", APIURL: "http://a", Regent: "test"}, {Name: "b", APIURL: "http://b", Regent: "test"}}
	e.Store.View.Failsafe = failsafeNaming("a", "b")
	return e
}

// failsafeCarried is the same primary, just after b has promised not to lead.
func failsafeCarried() *effects {
	e := failsafePrimary()
	e.Lease.Sent = leasedAt.Add(-leasedTTL / 2)
	e.Failsafe.Round = FailsafeRound{Sent: leasedAt, TTL: leasedTTL}
	e.acceptPromises()
	return e
}

// failsafeReplica is b in the same cluster.
func failsafeReplica() *effects {
	e := failsafePrimary()
	e.Self, e.Settings.APIURL, e.Phase, e.Holder, e.Keeper = "b", "http://b", Following, Holder{}, Keeper{Up: true}
	e.Lease.ID, e.Lease.Leads, e.Postgres.State.InRecovery, e.Failsafe = "B", false, true, FailsafeWork{}
	return e
}

func TestWhenPromisesCarryTheLeadership(t *testing.T) {
	budget := events.StopBudget(leasedTTL)
	leasedCases[bool]{
		"more than the stop budget is left":   {func(s *State) { s.Now = s.Failsafe.Until.Add(-budget - 1) }, true},
		"only the stop budget is left":        {func(s *State) { s.Now = s.Failsafe.Until.Add(-budget) }, false},
		"the store has confirmed the lease":   {func(s *State) { s.Failsafe.LeaseConfirmed() }, false},
		"the leader key has been handed over": {func(s *State) { s.Holder = Holder{} }, false},
	}.check(t, failsafeCarried, (*effects).leadsOnPromises)
}

// Half of the lease has passed without a renewal.
func TestWhoAsksTheMembersInFailsafeMode(t *testing.T) {
	const asks = "ask-failsafe"
	leasedCases[string]{
		"the primary":                             {func(*State) {}, asks},
		"a primary that recovers from a crash":    {func(s *State) { s.Phase = Reviving }, asks},
		"a primary that is restarted":             {func(s *State) { s.Phase, s.Restart.Primary = Restarting, true }, asks},
		"not one that is demoted during that":     {func(s *State) { s.Phase, s.Restart.Primary = Demoting, true }, ""},
		"not with the mode off":                   {func(s *State) { s.Settings.Failsafe = false }, ""},
		"not one whose agent is to end":           {func(s *State) { s.Shutdown = "SIGTERM" }, ""},
		"not one that has lost the leader key":    {func(s *State) { s.loseLock(events.LossTaken) }, ""},
		"not while an earlier round is under way": {leasedInFlight(AskFailsafe{}), ""},
		"one whose view is of its own takeover":   {func(s *State) { s.Store.View.Revision, s.Store.View.Failsafe.Version = 7, 4 }, asks},
		"not one whose view is older":             {func(s *State) { s.Store.View.Revision, s.Store.View.Failsafe.Version = 6, 4 }, ""},
		"not while the key may yet be deleted":    {func(s *State) { s.Failsafe.Deleted, s.Failsafe.At = true, 8 }, ""},
		"once the deletion can no longer happen":  {func(s *State) { s.Failsafe.Deleted, s.Failsafe.At = true, 4 }, asks},
	}.check(t, failsafePrimary, func(e *effects) string {
		e.Now = leasedAt.Add(events.Belief(leasedTTL) / 2)
		e.keepFailsafe()
		return leasedOrders(e)
	})
}

func TestWhenTheMembersAreAskedAgain(t *testing.T) {
	const failed = "b did not answer"
	whole := events.Belief(leasedTTL)
	leasedCases[time.Duration]{
		"the lease is gone, and all have promised": {func(s *State) { s.Lease = Lease{} }, whole / 4},
		"the lease is gone, and the round failed":  {func(s *State) { s.Lease, s.Failsafe.Why = Lease{}, failed }, whole / 16},
		"it failed, but the lease is fresh":        {func(s *State) { s.Lease.Sent, s.Failsafe.Why = leasedAt, failed }, whole / 2},
	}.check(t, failsafeCarried, func(e *effects) time.Duration { return e.promisesDueAt().Sub(leasedAt) })
}

// The primary has asked b and c, and b has accepted.
func TestWhichAnswerCompletesARoundOfPromises(t *testing.T) {
	round := events.ActionID{Seq: 5}
	for name, c := range map[string]struct {
		change    func(*State, *events.FailsafeAnswered)
		completes bool
	}{
		"that of c":               {func(*State, *events.FailsafeAnswered) {}, true},
		"a second one of b":       {func(_ *State, a *events.FailsafeAnswered) { a.Member = "b" }, false},
		"one to an earlier round": {func(_ *State, a *events.FailsafeAnswered) { a.ID.Seq-- }, false},
		"one without a round, too late": {func(s *State, a *events.FailsafeAnswered) {
			s.Failsafe.Round.ID, a.ID = events.ActionID{}, events.ActionID{}
		}, false},
		"one after the mode has ended": {func(s *State, _ *events.FailsafeAnswered) { s.Settings.Failsafe = false }, false},
		"one after fencing has begun":  {func(s *State, _ *events.FailsafeAnswered) { s.Now = s.fenceAt() }, false},
	} {
		e := failsafePrimary()
		e.Now = e.promisesDueAt()
		e.Failsafe.Round = FailsafeRound{
			ID: round, Sent: e.Now, TTL: leasedTTL, Asked: []events.NodeName{"b", "c"}, Accepted: []events.NodeName{"b"},
		}
		answer := events.FailsafeAnswered{ID: round, Member: "c", Accepted: true}
		c.change(e.State, &answer)
		e.absorbAnswer(answer)
		if (e.leaseDeadline() > e.leaseEnd()) != c.completes {
			t.Errorf("%s: the deadline is extended: %v", name, !c.completes)
		}
	}
}

func failsafeCJoins(s *State) {
	s.Store.View.Members = append(s.Store.View.Members, events.Member{Name: "c", APIURL: "http://c", Regent: "test"})
}

func TestWhatIsWrittenToTheFailsafeKey(t *testing.T) {
	const nothing, deletion = "nothing", ""
	off := func(s *State) { s.Settings.Failsafe = false }
	leasedCases[string]{
		"it names all members":                  {func(*State) {}, nothing},
		"c joins":                               {failsafeCJoins, "a,b,c"},
		"c has no REST API":                     {func(s *State) { failsafeCJoins(s); s.Store.View.Members[2].APIURL = "" }, nothing},
		"c joins while there is no lease":       {func(s *State) { failsafeCJoins(s); s.Lease = Lease{} }, nothing},
		"c joins before the store is back":      {func(s *State) { failsafeCJoins(s); s.Failsafe.Since = leasedAt.Add(-leasedTTL) }, nothing},
		"c joins while promises still count":    {func(s *State) { failsafeCJoins(s); s.Failsafe.Until = s.Now + 1 }, nothing},
		"c joins as they end":                   {func(s *State) { failsafeCJoins(s); s.Failsafe.Until = s.Now }, "a,b,c"},
		"the view is from before the promotion": {func(s *State) { failsafeCJoins(s); s.Failsafe.From = 10 }, nothing},
		"the view is that of the promotion":     {func(s *State) { failsafeCJoins(s); s.Failsafe.From = 9 }, "a,b,c"},
		"b's member key has just gone":          {func(s *State) { s.Store.View.Members = s.Store.View.Members[:1] }, nothing},
		"the mode is off":                       {off, deletion},
		"it is off, and the key is unreadable":  {func(s *State) { off(s); s.Store.View.Failsafe.Members = nil }, deletion},
		"it is off, and there is no key":        {func(s *State) { off(s); s.Store.View.Failsafe = events.Failsafe{} }, nothing},
	}.check(t, failsafePrimary, func(e *effects) string {
		e.keepFailsafeKey()
		if len(e.out) == 0 {
			return nothing
		}
		return failsafeNames(e.out[0].Action.(WriteFailsafe).Members)
	})
}

// A write whose outcome is unknown may happen for as long as the key has the version that it was to replace.
func TestWhichWritesOfTheFailsafeKeyMayStillHappen(t *testing.T) {
	type pending struct {
		names    string
		deletion bool
	}
	wrote := func(s *State) { s.Failsafe.Doubt, s.Failsafe.At = failsafeNaming("a", "b", "c").Members, 8 }
	changed := func(s *State) { wrote(s); s.Store.View.Failsafe.Version = 9 }
	leasedCases[pending]{
		"one that is sent now":        {failsafeCJoins, pending{"a,b,c", false}},
		"not one that is held back":   {func(s *State) { failsafeCJoins(s); s.Store.RetryAt = s.Now + 1 }, pending{}},
		"a deletion that is sent now": {func(s *State) { s.Settings.Failsafe = false }, pending{"", true}},
		"a deletion, and a write after it": {func(s *State) { failsafeCJoins(s); s.Failsafe.Deleted, s.Failsafe.At = true, 8 },
			pending{"a,b,c", true}},
		"an earlier one, with the key as it was": {wrote, pending{"a,b,c", false}},
		"not once the key has changed":           {changed, pending{}},
		"but while its outcome is awaited":       {func(s *State) { changed(s); leasedInFlight(WriteFailsafe{})(s) }, pending{"a,b,c", false}},
	}.check(t, failsafePrimary, func(e *effects) pending {
		e.keepFailsafeKey()
		return pending{failsafeNames(e.Failsafe.Doubt), e.Failsafe.Deleted}
	})
}

func TestWhyAPrimaryInFailsafeModeIsDemoted(t *testing.T) {
	const unrenewed, unasked = "no renewal was confirmed for 27s", "; failsafe mode is on, but the members were not asked in time"
	leasedCases[string]{
		"it has not asked": {func(*State) {}, unrenewed + unasked},
		"it is asking": {func(s *State) { s.Failsafe.Round.ID.Seq = 5 },
			unrenewed + "; failsafe mode is on, but not all members have answered"},
		"its lease is gone": {func(s *State) { s.Lease = Lease{Void: "L"} },
			"the lease has expired, and the members' promises not to lead are about to" + unasked},
	}.check(t, failsafePrimary, func(e *effects) string {
		e.Now = leasedAt.Add(27 * time.Second)
		return e.whyLeaseUnconfirmed()
	})
}

func TestWhoPromisesNotToLead(t *testing.T) {
	const accepted = "Accepted"
	named := func(s *State) { s.Store.View.Leader = events.Leader{Name: "b", Lease: "old", Version: 9} }
	unread := func(s *State) { s.Settings.Failsafe, s.Store.Read = false, 0 }
	leasedCases[string]{
		"a replica":                           {func(*State) {}, accepted},
		"not the holder of the leader key":    {func(s *State) { s.gainLock(12) }, leaderAlready},
		"not a primary":                       {func(s *State) { s.Postgres.State.InRecovery = false }, leaderAlready},
		"not during a promotion":              {func(s *State) { s.Op = &Flight{Kind: Promote{}.Kind()} }, leaderAlready},
		"not during a start as a primary":     {func(s *State) { s.serverGone(); s.Op = &Flight{Kind: StartPrimary{}.Kind()} }, leaderAlready},
		"not one that the leader key names":   {named, "the leader lock names this member"},
		"unless that key's lease is gone":     {func(s *State) { named(s); s.Lease.Void = "old" }, accepted},
		"not while it may yet get the key":    {func(s *State) { s.Failsafe.Landing = s.Now + 1 }, "this member is taking the leader lock"},
		"as soon as that time is over":        {func(s *State) { s.Failsafe.Landing = s.Now }, accepted},
		"one that remembers the mode as on":   {func(s *State) { unread(s); s.Failsafe.WasOn = true }, accepted},
		"not one that never knew of the mode": {unread, "failsafe mode is off"},
	}.check(t, failsafeReplica, func(e *effects) string {
		e.absorbAsked(events.FailsafeAsked{ID: "q", From: "a"})
		return e.out[0].Action.(Respond).Text
	})
}

// The replica has promised c something before a asks.
func TestThePromiseOnRecordIsTheLongestAndThenTheLatest(t *testing.T) {
	end := leasedAt.Add(leasedTTL)
	leasedCases[events.NodeName]{
		"that to c ends later":        {func(s *State) { s.Failsafe.Promise = FailsafePromise{To: "c", Until: end + 1} }, "c"},
		"both end at the same moment": {func(s *State) { s.Failsafe.Promise = FailsafePromise{To: "c", Until: end} }, "a"},
	}.check(t, failsafeReplica, func(e *effects) events.NodeName {
		e.absorbAsked(events.FailsafeAsked{ID: "q", From: "a"})
		return e.Failsafe.Promise.To
	})
}

// The replica's host has just been restarted.
func TestWhenFailsafeModeKeepsAMemberFromLeading(t *testing.T) {
	const (
		free     = ""
		unproven = "it may have promised not to lead (failsafe mode) before the agent started"
		unnamed  = "it is not in the failsafe key, so a primary may be running without the DCS and without its promise"
	)
	start := func() *effects {
		e := failsafeReplica()
		e.Failsafe = FailsafeWork{Started: leasedAt, OffSince: leasedAt, Unproven: true}
		return e
	}
	outside := func(s *State) { s.Store.View.Failsafe, s.Now = failsafeNaming("a"), leasedAt.Add(leasedTTL) }
	asked := func(from events.NodeName) func(*State) {
		return func(s *State) {
			outside(s)
			s.Store.View.Failover = events.FailoverRequest{Version: 9, Leader: from, Candidate: "b"}
		}
	}
	// The mode is off, and the key of the last leader, a, is gone.
	turnedOff := func(version string, remembered, stored uint64) func(*State) {
		return func(s *State) {
			outside(s)
			s.Settings.Failsafe, s.Store.View.Members, s.Store.View.Term.Number = false, nil, stored
			s.Memory.Leader, s.Memory.Members, s.Memory.Term = "a", []events.Member{{Name: "a", Regent: version}}, remembered
		}
	}
	leasedCases[string]{
		"a Regent may not know that it is off": {turnedOff("test", 5, 5), unnamed},
		"a Patroni has left the key behind":    {turnedOff("", 5, 5), free},
		"but a Regent may have led since":      {turnedOff("", 5, 6), unnamed},
		"none ever has":                        {func(s *State) { turnedOff("", 0, 0)(s); s.Memory = Memory{} }, free},
		"one has, unknown to this member":      {func(s *State) { turnedOff("", 0, 5)(s); s.Memory = Memory{} }, unnamed},
		"for a ttl":                            {func(s *State) { s.Now = leasedAt.Add(leasedTTL - 1) }, unproven},
		"and no longer":                        {func(s *State) { s.Now = leasedAt.Add(leasedTTL) }, free},
		"not if only its agent was restarted":  {func(s *State) { s.Failsafe.Unproven = false }, free},
		"also without a failsafe key":          {func(s *State) { s.Store.View.Failsafe = events.Failsafe{} }, unproven},
		"not if the key names it alone":        {func(s *State) { s.Store.View.Failsafe = failsafeNaming("b") }, free},
		"but if the key names another alone":   {func(s *State) { s.Store.View.Failsafe = failsafeNaming("a") }, unproven},
		"later, if the key lacks it":           {outside, unnamed},
		"the same beside a Patroni":            {func(s *State) { outside(s); s.Store.View.Members[0].Regent = "" }, unnamed},
		"a switchover does not override that":  {asked("a"), unnamed},
		"an operator's failover does":          {asked(""), free},
	}.check(t, start, func(e *effects) string { return e.situation().FailsafeBars(e.promises()) })
}

// After a manual upgrade the journal is new, the DCS is empty, and maintenance mode is known from patroni.dynamic.json.
func TestAnUnprovenPromiseStopsNoPrimaryInMaintenanceMode(t *testing.T) {
	start := func() *effects {
		e := failsafeReplica()
		e.Failsafe = FailsafeWork{Started: leasedAt, OffSince: leasedAt, Unproven: true}
		e.Now, e.Store.View, e.Memory, e.Settings.Pause = leasedAt, events.ClusterView{}, Memory{}, true
		return e
	}
	leasedCases[succession.Verdict]{
		"it waits for the leader lock": {func(*State) {}, succession.Wait},
		"for a ttl":                    {func(s *State) { s.Now = leasedAt.Add(leasedTTL) }, succession.Admit},
		"not without the mode":         {func(s *State) { s.Settings.Pause = false }, succession.Refuse},
		"nor with a known promise":     {func(s *State) { s.Failsafe.Promise.Until = s.Now + 1 }, succession.Refuse},
	}.check(t, start, func(e *effects) succession.Verdict {
		verdict, _ := e.mayLead(succession.Adopting)
		return verdict
	})
}

func TestWhenFailsafeModeIsReportedAsActive(t *testing.T) {
	active := func(e *effects) bool { return e.FailsafeActive(e.Now) }
	leasedCases[bool]{
		"on the primary, until the promises end": {func(s *State) { s.Now = s.Failsafe.Until - 1 }, true},
		"not at their end":                       {func(s *State) { s.Now = s.Failsafe.Until }, false},
		"not while the primary is demoted":       {func(s *State) { s.Phase = Demoting }, false},
	}.check(t, failsafeCarried, active)
	leasedCases[bool]{
		"on a replica, until its promise ends": {func(s *State) { s.Failsafe.Promise.Until = s.Now + 1 }, true},
		"not at its end":                       {func(s *State) { s.Failsafe.Promise.Until = s.Now }, false},
	}.check(t, failsafeReplica, active)
}

func TestWhichTimersFailsafeModeNeeds(t *testing.T) {
	free := func(s *State) { s.Store.View.Leader = events.Leader{} }
	timers := func(e *effects) string {
		var names []string
		for _, d := range e.failsafeDeadlines() {
			if d.At != 0 {
				names = append(names, d.Name)
			}
		}
		slices.Sort(names)
		return strings.Join(names, " ")
	}
	leasedCases[string]{
		"a primary, for the next round and the end of the promises": {func(*State) {}, "failsafe promises"},
		"the same when its leader key has expired":                  {free, "failsafe promises"},
		"and for dropping a member that is gone": {func(s *State) { s.Failsafe.GoneSince = s.Now },
			"failsafe failsafe_gone promises"},
	}.check(t, failsafeCarried, timers)
	leasedCases[string]{
		"a replica with a leader needs none":     {func(*State) {}, ""},
		"without one, for when it may take over": {free, "failsafe_off unproven"},
	}.check(t, failsafeReplica, timers)
}

func TestNoPromiseIsGivenToANamesake(t *testing.T) {
	e := failsafeReplica()
	e.Store.DownSince = e.Now
	if e.refusesPromise("a") != "" || e.refusesPromise("b") == "" {
		t.Errorf("to a: %q; to b: %q", e.refusesPromise("a"), e.refusesPromise("b"))
	}
}

func TestAShortLeaseLeavesMembersTimeToAnswer(t *testing.T) {
	e := failsafePrimary()
	e.Settings.TTL, e.Now = time.Second, e.Lease.Half()
	if asked := raceOrders[AskFailsafe](e.State, (*effects).keepFailsafe); len(asked) != 1 || asked[0].Timeout != probeTimeout {
		t.Errorf("%+v", asked)
	}
}

func TestAMemberInAWriteWithoutAnAnswerIsAsked(t *testing.T) {
	e := failsafePrimary()
	e.Store.View.Failsafe = failsafeNaming("a")
	e.keepFailsafeKey()
	e.Flight, e.Store.RetryAt = nil, e.Now+1
	e.keepFailsafeKey()
	if asked, _ := e.Failsafe.Begin(e.failsafe()); failsafeNames(asked) != "b" {
		t.Errorf("it asks %v", asked)
	}
}

func TestAMemberWakesForTheRaceWhenItsPromiseEnds(t *testing.T) {
	e := failsafeReplica()
	e.Store.View.Leader = events.Leader{}
	e.Failsafe.Give("a", e.Now, time.Second)
	if d := e.failsafeDeadlines(); !slices.Contains(d, SetTimer{"promise", e.Now.Add(time.Second)}) {
		t.Errorf("%v", d)
	}
}
