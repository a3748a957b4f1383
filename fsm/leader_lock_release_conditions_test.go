package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// leasedByTheRunBefore is a restarted agent that holds the leader key under the lease of the run before. Its primary is stopped.
func leasedByTheRunBefore() *effects {
	e := leasedPrimary()
	e.Phase, e.Lease.Inherited = Joining, true
	e.serverGone()
	return e
}

func TestWhichVersionOfTheLeaderKeyGuardsARequest(t *testing.T) {
	leasedCases[events.Revision]{
		"its own write, if the view is older": {func(s *State) { s.Store.View.Revision, s.Store.View.Leader.Version = 6, 2 }, 7},
		"its own, if the key was deleted":     {func(s *State) { s.Store.View.Leader = events.Leader{} }, 7},
		"the view's, if that is newer":        {func(s *State) { s.Store.View.Leader.Version = 9 }, 9},
		"the view's, if that shows its write": {func(s *State) { s.Store.View.Revision = 7; s.loseLock(events.LossExpired) }, 7},
	}.check(t, leasedPrimary, (*effects).keyVersion)
}

// S33. A member that is releasing the key anyway has nothing to protect.
func TestWhoMustProtectTheLeaderKeyFromALateRequest(t *testing.T) {
	sentAway := func() *effects {
		e := leasedPrimary()
		e.Store.Given = 7
		return e
	}
	cases := leasedCases[bool]{
		"a holder that means to stay": {func(*State) {}, true},
		"not one that is demoting":    {func(s *State) { s.Phase = Demoting }, false},
		"not one whose agent ends":    {func(s *State) { s.Phase = Stopping }, false},
		"not one that has lost it":    {func(s *State) { s.loseLock(events.LossRefused) }, false},
	}
	t.Run("sent by this run", func(t *testing.T) { cases.check(t, sentAway, (*effects).lockAtRisk) })
	t.Run("sent by the run before", func(t *testing.T) { cases.check(t, leasedByTheRunBefore, (*effects).lockAtRisk) })
}

func TestWhenTheLeaseOfTheRunBeforeIsTrusted(t *testing.T) {
	running := func(s *State) { s.Postgres.State.Running, s.Postgres.State.Ready = true, true }
	leasedCases[bool]{
		"not with a stopped primary":      {func(*State) {}, false},
		"with a running primary":          {running, true},
		"not before the key is confirmed": {func(s *State) { running(s); s.Holder = Holder{} }, false},
		"in maintenance mode":             {leasedPause, true},
		"in a standby cluster":            {func(s *State) { s.Settings.Standby = &events.StandbyCluster{} }, true},
	}.check(t, leasedByTheRunBefore, func(e *effects) bool {
		e.reviewInherited()
		return !e.Lease.Inherited
	})
}

func TestOnlyAReleaseThatWasSentCountsAsSent(t *testing.T) {
	leasedCases[events.Revision]{
		"it is sent":                          {func(*State) {}, 7},
		"it is held back after a failed call": {func(s *State) { s.Store.RetryAt = s.Now + 1 }, 0},
	}.check(t, leasedPrimary, func(e *effects) events.Revision {
		e.releaseKey(0, nil)
		return e.Store.Given
	})
}

// A release of version 7 of the leader key was sent, so the keeper was not told of the last renewal.
func TestAKeyThatWasReleasedIsWrittenAgainBeforeItIsReliedOn(t *testing.T) {
	type result struct {
		orders string
		given  events.Revision
	}
	start := func() *effects {
		e := leasedPrimary()
		e.Store.Given = 7
		e.Keeper.Sent--
		return e
	}
	rewritten := func(s *State) { s.Store.View.Leader.Version = 9 }
	leasedCases[result]{
		"it still has that version":       {func(*State) {}, result{"retake-leader", 7}},
		"a hand-over is under way":        {leasedInFlight(HandOver{}), result{"", 7}},
		"a read is under way":             {leasedInFlight(RefreshView{}), result{"", 7}},
		"it is gone":                      {func(s *State) { s.Store.View.Leader = events.Leader{} }, result{"", 7}},
		"it has a new version":            {rewritten, result{"extend-fence", 0}},
		"the same, during a demotion":     {func(s *State) { rewritten(s); s.Phase = Demoting }, result{"", 7}},
		"nothing was sent away after all": {func(s *State) { s.Store.Given = 0 }, result{"", 0}},
	}.check(t, start, func(e *effects) result {
		e.keepUnreleasedLock()
		return result{leasedOrders(e), e.Store.Given}
	})
}

func TestAKeyThatMovesToANewLeaseIsNotRewrittenToo(t *testing.T) {
	e := leasedByTheRunBefore()
	e.Store.Given = 7
	e.keepUnreleasedLock()
	if leasedOrders(e) != "" {
		t.Error(leasedOrders(e))
	}
}

func TestASeizedKeyIsNotReleasedWhileTheOldLeaseMayLast(t *testing.T) {
	leasedCases[string]{
		"just after the takeover": {func(s *State) { s.Holder.Since = s.Now }, ""},
		"a ttl later":             {func(s *State) { s.Holder.Since = s.Now.Add(-leasedTTL) }, "release-leader"},
	}.check(t, leasedPrimary, func(e *effects) string {
		e.Takeover.Sent = &SeizeLeader{}
		e.releaseKey(0, nil)
		return leasedOrders(e)
	})
}
