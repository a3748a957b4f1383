package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhatDependsOnTheKeeper(t *testing.T) {
	for _, tc := range []struct {
		phase         Phase
		armed, paused bool
		doing         Action
		want          KeeperNeed
	}{
		{phase: Leading, armed: true, want: KeeperNeededToFence},
		{phase: Leading, armed: true, paused: true, want: KeeperNeededToFence},
		{phase: Leading, paused: true, want: KeeperNotNeeded},
		{phase: Leading},
		{phase: Demoting, armed: true},
		{phase: Following, want: KeeperNotNeeded},
		{phase: Following, armed: true},
		{phase: Relaying, want: KeeperNotNeeded},
		{phase: Racing},
		{phase: Restarting, paused: true, doing: Stop{}},
		{phase: Restarting, paused: true, doing: StartPrimary{}},
		{phase: Restarting, paused: true, doing: StartStandby{}},
		{phase: Promoting, paused: true, doing: Promote{}},
	} {
		s := &State{Phase: tc.phase, Keeper: Keeper{Armed: tc.armed}}
		if tc.paused {
			s.Settings.Pause, s.Pause.Revision = true, 1
		}
		if tc.doing != nil {
			s.Op = &Flight{Kind: tc.doing.Kind()}
		}
		if got := s.KeeperNeed(); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
	}
}

func TestALeaderWhoseAgentIsBlockedStillRuns(t *testing.T) {
	s := &State{Phase: Leading, Stall: events.StallChanged{Cause: events.StallBlocked, Why: "a lock"}}
	s.Postgres.State = events.PostgresState{Running: true, Refused: true, Blocked: true}
	if word, why := s.PostgresState(), s.whyServerCannotWork(); word != "running" || why != "" {
		t.Errorf("the leader is %s, and can't work: %q", word, why)
	}
	s.Phase = Following
	if s.PostgresState() == "running" {
		t.Error("a standby whose position is unknown counts as running")
	}
}
