package sensors

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

type surveyed struct {
	dcs.Store
	down  string
	err   error
	asked int
}

func (s *surveyed) Servers(context.Context) ([]dcs.Server, error) {
	s.asked++
	return []dcs.Server{{Name: "a", Voter: true}, {Name: "b", Down: s.down}}, s.err
}

func TestAServerOfTheStoreIsReportedWhileItIsDown(t *testing.T) {
	store, state := &surveyed{}, &fsm.State{Phase: fsm.Leading}
	c := NewStoreChecker(store, func() *fsm.State { return state })
	for _, step := range []struct {
		name   string
		change func()
		down   int
	}{
		{"all work", func() {}, 0},
		{"one fails once", func() { store.down = "refused" }, 0},
		{"and again", func() {}, 1},
		{"the check fails", func() { store.err = errors.New("timeout") }, 1},
		{"it is back", func() { store.down, store.err = "", nil }, 0},
		{"it fails once more", func() { store.down = "refused" }, 0},
		{"and stays down", func() {}, 1},
		{"the whole store is down", func() { state.Store.DownSince, store.asked = 1, 0 }, 0},
	} {
		step.change()
		c.check(t.Context())
		if got := c.Down(); len(got) != step.down {
			t.Errorf("%s: down are %v", step.name, got)
		}
		if got := c.Voters(); len(got) != 1 {
			t.Errorf("%s: the reported voters are %v", step.name, got)
		}
	}
	if store.asked != 0 {
		t.Error("a store that is down was asked")
	}
}

func TestAStandbyChecksTheServersToo(t *testing.T) {
	state := &fsm.State{Phase: fsm.Following}
	c := NewStoreChecker(&surveyed{down: "timeout"}, func() *fsm.State { return state })
	for want := range 2 {
		c.check(t.Context())
		if len(c.Down()) != want {
			t.Errorf("after %d failed checks, down are %v", want+1, c.Down())
		}
	}
}

type sited struct {
	surveyed
	site events.Site
}

func (s *sited) Sites() map[string]events.Site { return map[string]events.Site{"a": s.site} }

func TestTheLeaderReportsTheVotersOfAWorkingStore(t *testing.T) {
	for _, tc := range []struct {
		name   string
		store  dcs.Store
		member events.Site
		want   []health.StoreVoter
	}{
		{"no sites", &surveyed{}, "", []health.StoreVoter{{Name: "a"}}},
		{"no sites in the embedded store", &sited{}, "", []health.StoreVoter{{Name: "a", Embedded: true}}},
		{"a member has one", &surveyed{}, "east", []health.StoreVoter{{Name: "a"}}},
		{"a voter has one", &sited{site: "north"}, "", []health.StoreVoter{{Name: "a", Embedded: true, Site: "north"}}},
	} {
		state := &fsm.State{Phase: fsm.Leading}
		state.Store.View.Members = []events.Member{{Name: "pg1", Site: tc.member}}
		c := NewStoreChecker(tc.store, func() *fsm.State { return state })
		c.check(t.Context())
		if !slices.Equal(c.Voters(), tc.want) {
			t.Errorf("%s: %v", tc.name, c.Voters())
		}
	}
}

var _ siteTeller = (*embedded.Store)(nil)

func TestTheStoreIsCheckedSoonAfterAMemberHasComeOrGone(t *testing.T) {
	state := &fsm.State{Phase: fsm.Leading}
	c := NewStoreChecker(&surveyed{}, func() *fsm.State { return state })
	for _, members := range []int{1, 3, 2} {
		state.Store.View.Members = make([]events.Member, members)
		checks := 0
		for range 20 {
			if c.membersChanged() {
				checks++
			}
		}
		if checks != eagerChecks {
			t.Errorf("%d members: %d quick checks", members, checks)
		}
	}
}

func TestANewLeaderChecksTheStoreAtOnce(t *testing.T) {
	state := &fsm.State{Phase: fsm.Leading}
	c := NewStoreChecker(&sited{}, func() *fsm.State { return state })
	state.Store.View.Leader.Name = "a"
	if !c.membersChanged() {
		t.Error("it waits as long as a standby")
	}
}
