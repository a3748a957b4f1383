package health

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestWorkThatDoesNotEndIsATrouble(t *testing.T) {
	at := func(d time.Duration) events.Instant { return events.Instant(0).Add(d) }
	for name, tc := range map[string]struct {
		state fsm.State
		want  Code
	}{
		"the first start after a crash": {fsm.State{Phase: fsm.Reviving, Revive: fsm.ReviveWork{Tries: 1}}, ""},
		"a start has failed":            {fsm.State{Phase: fsm.Reviving, Revive: fsm.ReviveWork{Tries: 1, Why: "no memory"}}, OperationFailing},
		"the next start":                {fsm.State{Phase: fsm.Reviving, Revive: fsm.ReviveWork{Tries: 2}}, OperationFailing},
		"a promotion":                   {fsm.State{Phase: fsm.Promoting, Now: at(time.Second)}, ""},
		"a promotion that hangs":        {fsm.State{Phase: fsm.Promoting, Now: at(time.Minute)}, PromotionSlow},
	} {
		tc.state.Settings.TTL = 30 * time.Second
		if got := TroubleOf(&tc.state); got.Code != tc.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTroublesThatTheStateHasAsText(t *testing.T) {
	free := fsm.StoreState{Known: true}
	refused := func(why string) fsm.State {
		s := fsm.State{Phase: fsm.Following}
		s.Postgres.State = events.PostgresState{Running: true, Refused: true, Why: why}
		return s
	}
	held := func(why string) fsm.State {
		s := refused(why)
		s.Postgres.State.Blocked = true
		return s
	}
	noSession := events.StallChanged{Cause: events.StallSessions}
	lingers := fsm.State{Phase: fsm.Demoting, Now: events.Instant(moveWithin)}
	lingers.Postgres.State = events.PostgresState{Running: true, Hung: true, Stopping: true, Why: "shutting down"}
	for _, c := range []struct {
		state  fsm.State
		want   Code
		remedy string
	}{
		{lingers, PostgresStalled, "PostgreSQL has not finished its shutdown. If that waits for archive_command"},
		{fsm.State{Phase: fsm.Leading, Stall: noSession}, PostgresStalled, "Check PostgreSQL's log"},
		{fsm.State{Phase: fsm.Following, Stall: noSession}, PostgresStalled,
			"If PostgreSQL's log names a missing or damaged file, run `regent reinit"},
		{held("no answer in time; in database postgres, process 7 holds a lock on pg_class"), AgentBlocked, "If it is a lock"},
		{held(`could not access file "anon": No such file or directory; the server still writes WAL`), AgentBlocked, "Fix the error"},
		{refused("out of connections: sorry, too many clients already"), OutOfConnections, "End idle sessions"},
		{refused("the superuser's connection is refused: wrong password"), AgentLoginRefused, "Make postgresql.authentication"},
		{fsm.State{Phase: fsm.Racing, Store: free, Last: fsm.Decision{Status: "not promoting yet: a vote is missing"}}, NoPrimary, "Wait"},
		{fsm.State{Phase: fsm.Racing, Store: free, Last: fsm.Decision{Status: "comparing with the other members"}}, "", ""},
		{fsm.State{Store: fsm.StoreState{DownSince: 1, Why: "a new store needs all its members (c)"}}, StoreUnreachable, "Start every member"},
		{fsm.State{Store: fsm.StoreState{DownSince: 1, Why: "no route to host"}}, StoreUnreachable, "Bring back a majority"},
	} {
		if got := TroubleOf(&c.state); got.Code != c.want || !strings.HasPrefix(got.Remedy, c.remedy) {
			t.Errorf("want %s, %q: %+v", c.want, c.remedy, got)
		}
	}
}
