package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func archiveRuleText(s *State) string {
	r := s.ArchiveRule()
	if !r.On {
		return "off"
	}
	text := "patience " + r.Patience.String()
	for i, set := range []bool{r.Once, r.SkipWAL, r.SkipHistory, len(r.Forks) > 0} {
		if set {
			text += []string{", once", ", no WAL", ", no history", ", forks"}[i]
		}
	}
	return text
}

func (e *env) reportArchiveRule(before *State) {
	if now := archiveRuleText(&e.s); now != archiveRuleText(before) && !e.quiet {
		fmt.Fprintf(&e.out, "  archive rule: %s\n", now)
	}
}

func trioArchived(s *State) { s.Postgres.State.CanBypassArchive = true }

// trioInTurn makes the changes one after the other, each with the archive's upkeep.
func trioInTurn(changes ...func(*State)) func(*State) {
	return func(s *State) {
		for _, change := range changes {
			change(s)
			(&effects{State: s}).keepArchiveRule()
			(&effects{State: s}).noteUnheardSuccessor()
		}
	}
}

func trioLeavingRecovery(s *State) {
	trioLocked(s)
	trioNoStream(s)
	trioDoing(Promote{})(s)
	s.Phase = Promoting
}

func trioOtherPromotes(s *State) { s.Store.View.Leader.Name = "c" }

func TestHowAStandbyUsesTheArchive(t *testing.T) {
	after := func(d time.Duration) func(*State) { return func(s *State) { s.Now = s.Now.Add(d) } }
	outsider := func(s *State) { trioSynchronous(s); s.Store.View.Sync.Standbys = []events.NodeName{"c"} }
	local := func(s *State) {
		s.Memory.Leader, s.Memory.Members = "a", []events.Member{{Name: "a", LocalCommit: true}}
	}
	impatient := func(s *State) { s.Settings.PrimaryStartTimeout = 0 }
	noStream := func(s *State) { s.Settings.Tags.NoStream = true }
	forked := func(s *State) { trioNoStream(s); trioForkAt(100)(s) }
	gone := func(s *State) { s.Rejoin.Gone, s.Rejoin.Leader, s.Postgres.Lasts = true, "a", false }
	replays := func(s *State) { s.Rejoin.replays() }
	replaced := func(s *State) { after(time.Second)(s); trioOtherPromotes(s); s.Store.LeaderSince = s.Now }
	const awaited, brief = "patience 5m0s, once", "patience 5s, once"
	trioCases[string]{
		"it streams":                 {trioInTurn(trioAsIs), "off"},
		"its stream has ended":       {trioInTurn(trioNoStream), "patience 5s"},
		"the same, long ago":         {trioInTurn(trioNoStream, after(briefFor)), "patience 0s"},
		"the same, in maintenance":   {trioInTurn(trioNoStream, trioPaused), "off"},
		"the same, tagged nostream":  {trioInTurn(noStream, trioNoStream), "off"},
		"the leader lacks its WAL":   {trioInTurn(trioNoStream, gone), "patience 0s"},
		"the archive brings that":    {trioInTurn(forked, gone, replays), "patience 0s, forks"},
		"the next one may have it":   {trioInTurn(trioNoStream, gone, replaced), "patience 5s, no WAL, no history"},
		"a restored backup":          {trioInTurn(trioRacing, func(s *State) { s.Postgres.State.Data.Restored = true }), "off"},
		"a race":                     {trioInTurn(trioRacing), "patience 0s"},
		"a synchronous race":         {trioInTurn(trioSynchronous, trioRacing), "patience 5s"},
		"a failover":                 {trioInTurn(trioAsIs, trioRacing, trioLeavingRecovery), awaited},
		"the same, no start timeout": {trioInTurn(impatient, trioRacing, trioLeavingRecovery), "patience 1m0s, once"},
		"a synchronous failover":     {trioInTurn(trioSynchronous, trioRacing, trioLeavingRecovery), brief},
		"forced past the sync key":   {trioInTurn(outsider, trioChosen, trioRacing, trioLeavingRecovery), awaited},
		"commits waited for nobody":  {trioInTurn(trioSynchronous, trioRacing, local, trioLeavingRecovery), awaited},
		"a handover":                 {trioInTurn(trioAsIs, trioLeavingRecovery), brief},
		"a lock of unknown origin":   {trioInTurn(trioLeavingRecovery), awaited},
		"another is promoted":        {trioInTurn(trioOtherPromotes), "patience 5s, no WAL, no history"},
		"another has been promoted":  {trioInTurn(forked), "patience 5s, no WAL, no history, forks"},
		"the same, and no stream":    {trioInTurn(forked, after(bypassLingers)), "patience 5s, forks"},
		"the same, fed by archive":   {trioInTurn(noStream, forked), "patience 0s, forks"},
	}.check(t, trioWith(trioArchived), archiveRuleText)
}

func trioInCall(lasts time.Duration, guarded bool) func(*State) {
	return func(s *State) {
		s.Postgres.State.ArchiveCall = events.ArchiveCall{For: lasts, Guarded: guarded}
		s.noteArchiveCall()
	}
}

// b has replayed nothing in a promotion of an hour.
func TestAPromotionIsAbandonedOnlyOnFreshFactsAndOnlyOnce(t *testing.T) {
	silentFor := func(d time.Duration) func(*State) {
		return func(s *State) { trioNoAnswer(s); s.Postgres.State.Hung, s.Postgres.Silent = true, s.Now.Add(-d) }
	}
	shared := func(s *State) { s.Store.View.Members[2].AwaitsArchive = true }
	trioCases[bool]{
		"all is known":                  {trioAsIs, true},
		"the observation is old":        {func(s *State) { s.Postgres.At-- }, false},
		"the probe has failed":          {trioNoAnswer, false},
		"no answer for ten seconds":     {silentFor(10 * time.Second), false},
		"no answer for the whole time":  {silentFor(time.Hour), true},
		"it has become a primary":       {func(s *State) { s.Postgres.State.InRecovery = false }, false},
		"it has just replayed":          {func(s *State) { s.Postgres.ReplayedAt = s.Now }, false},
		"no other member is known":      {trioInTurn(trioWithout("a"), trioWithout("c")), false},
		"maintenance mode":              {trioPaused, false},
		"it has failed before":          {func(s *State) { s.Unfit.Count = 1 }, false},
		"another has failed before":     {func(s *State) { s.Store.View.Members[2].Unfit = "failed" }, false},
		"one call follows another":      {trioInCall(8*time.Second, false), false},
		"the guard will end the call":   {trioInCall(time.Hour, true), false},
		"nothing will end the call":     {trioInCall(time.Hour, false), true},
		"the same, and c waits as well": {trioInTurn(shared, trioInCall(time.Hour, false)), false},
	}.check(t, trioWith(trioLeavingRecovery, func(s *State) {
		s.Since, s.Store.View.Members[0].State = s.Now.Add(-time.Hour), "stopped"
	}), trioYes(stuckRule().when))
}

func TestOnlyAStandbyThatCommitsWaitForIsRestartedForAHangingCall(t *testing.T) {
	promoting := func(change func(*State)) func(*State) { return trioInTurn(trioLeavingRecovery, change) }
	spare := func(s *State) {
		trioSynchronous(s)
		s.Store.View.Sync.Standbys, s.Store.View.Members[2].ReplicationState = []events.NodeName{"b", "c"}, "streaming"
	}
	trioCases[bool]{
		"another one confirms":        {spare, false},
		"the same, and it hangs on":   {trioInTurn(spare, trioInCall(spareWait, false)), true},
		"the same, with a new leader": {trioInTurn(spare, trioForkAt(100)), true},
		"an asynchronous standby":     {trioAsIs, false},
		"a synchronous standby":       {trioSynchronous, true},
		"the same, while it votes":    {trioVoted, false},
		"the successor":               {promoting(trioAsIs), true},
		"it may lack commits":         {promoting(func(s *State) { s.Bypass.Complete = false }), false},
		"the call is young":           {promoting(trioInCall(briefWait-1, false)), false},
		"the call can be ended":       {promoting(trioInCall(briefWait, true)), false},
		"there is much WAL to replay": {promoting(func(s *State) { s.Postgres.State.Replayed = 1 << 30 }), false},
		"the guard can't be written":  {promoting(func(s *State) { s.Postgres.State.BypassesArchive = false }), false},
		"it was restarted before":     {promoting(func(s *State) { s.Bypass.Restarted = true }), false},
		"recovery is already ending":  {promoting(func(s *State) { s.Postgres.State.Data.Standby = false }), false},
		"the observation is old":      {promoting(func(s *State) { s.Postgres.At-- }), false},
		"the server has not answered": {promoting(trioNoAnswer), false},
	}.check(t, trioWith(trioInTurn(trioArchived, trioNoStream), trioInCall(briefWait, false), func(s *State) {
		s.Postgres.State.BypassesArchive = true
	}), trioYes(archiveHangsRule().when))
}

func TestAPrimaryThatWasRestartedByHandDoesNotWaitForAHangingArchive(t *testing.T) {
	trioCases[bool]{
		"the call hangs":         {trioAsIs, true},
		"a start waits for it":   {trioDoing(StartPrimary{}), true},
		"it is being stopped":    {trioDoing(Stop{}), false},
		"the call is young":      {trioInCall(briefWait-1, false), false},
		"its recovery has begun": {func(s *State) { s.Postgres.State.Data.Standby = true }, false},
		"it answers":             {func(s *State) { s.Postgres.State.Ready = true }, false},
		"it has exited":          {func(s *State) { s.Postgres.State.Running = false }, false},
		"maintenance mode":       {trioPaused, false},
	}.check(t, trioWith(trioNoAnswer, trioInCall(briefWait, false), func(s *State) {
		s.Phase, s.Postgres.State.Data.Standby = Reviving, false
	}), trioApplies("started-by-hand"))
}

func TestNoTimelineOfTheClusterIsNumberedAgain(t *testing.T) {
	remembered := func(s *State) { s.Memory.Members = []events.Member{{Name: "d", Role: "primary", Timeline: 3}} }
	dies := func(s *State) { trioNoLeader(s); trioWithout("c")(s) }
	fails := func(s *State) { trioNoLeader(s); s.Store.View.Members[2].Unfit = "failed" }
	leads := func(s *State) { c := &s.Store.View.Members[2]; c.Role, c.Timeline = "primary", 2 }
	keySays := func(leader events.NodeName, h events.SyncHistory) func(*State) {
		return func(s *State) { dies(s); s.Store.View.Sync.Leader, s.Store.View.Sync.History = leader, h }
	}
	claimed := events.SyncHistory{Timeline: 1, Fork: 100}
	trioCases[events.Timeline]{
		"only the sync key has its claim": {trioInTurn(keySays("c", claimed)), 2},
		"or its timeline":                 {trioInTurn(keySays("c", events.SyncHistory{Timeline: 2})), 2},
		"the history has that timeline":   {trioInTurn(trioForkAt(100), keySays("c", claimed)), 2},
		"the claim is this member's":      {trioInTurn(keySays("b", claimed)), 0},
		"there is no later one":           {trioInTurn(trioNoLeader), 0},
		"the history has one":             {trioInTurn(trioForkAt(100), trioWithout("a")), 2},
		"only a dead primary's key had":   {remembered, 3},
		"a successor has died unheard":    {trioInTurn(trioOtherPromotes, trioAsIs, dies), 2},
		"a successor has failed":          {trioInTurn(trioOtherPromotes, fails), 0},
		"a successor has published its":   {trioInTurn(trioOtherPromotes, leads), 2},
	}.check(t, trioWith(trioArchived), (*State).usedTimeline)
}
