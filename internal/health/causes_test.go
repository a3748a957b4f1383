package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// lastMember is a member whose PostgreSQL doesn't answer, in a cluster that has had no leader for a minute.
func lastMember() fsm.State {
	s := fsm.State{Self: "a", Scope: "shop", Phase: fsm.Starting, Now: events.Instant(time.Minute), Wall: int64(time.Minute)}
	s.Settings.LoopWait, s.Memory.Free, s.Memory.FreeWall, s.Lease.ID = time.Second, 1, 1, "L"
	s.Store.Known, s.Store.View.Initialize.SystemID = true, "7000000000000000001"
	s.Postgres.Known, s.Postgres.State.Data.Content = true, events.DataCluster
	return s
}

func TestAMembersOwnCauseStaysVisibleWithoutALeader(t *testing.T) {
	rule := func(id string) func(*fsm.State, string) {
		return func(s *fsm.State, why string) {
			s.Phase, s.Rejoin.Why, s.Last.Reason = fsm.Rejoining, why, fsm.Reason{Rule: "rejoining/" + id, Text: why}
		}
	}
	retries := func(s *fsm.State, why string) { s.Rejoin.Starts, s.Rejoin.Why = 2, why }
	refuses := func(s *fsm.State, why string) { p := &s.Postgres.State; p.Running, p.Refused, p.Why = true, true, why }
	for cause, c := range map[string]struct {
		change func(*fsm.State, string)
		code   Code
		remedy string
	}{
		"password authentication failed":           {refuses, AgentLoginRefused, "`regent reload shop a`"},
		events.WhyOutOfConnections:                 {refuses, OutOfConnections, "End idle sessions"},
		"unrecognized parameter":                   {rule("pause-after-failure"), OperationFailing, "Fix what the reason names"},
		"WAL was generated with wal_level=minimal": {rule("pause-after-failure"), OperationFailing, "postgres --single"},
		"the control file is damaged":              {rule("data-broken"), DataUnusable, "restore a backup"},
		"the last start has failed":                {retries, OperationFailing, "Fix what"},
	} {
		s := lastMember()
		c.change(&s, cause)
		own := ReportOf(&s, false)
		own.Trouble = TroubleOf(&s)
		if c.code != OutOfConnections && own.Own.Cause != cause {
			t.Errorf("%s: the report has %+v", cause, own.Own)
		}
		waiting := Report{Member: "b", Phase: fsm.Racing, Answers: true, Trouble: trouble(NoPrimary, "a has more WAL",
			"See what holds up a: `regent why --member a`. As a last resort, `regent failover --candidate b` promotes b now.")}
		for _, reports := range [][]Report{{own}, {own, waiting}} {
			problems := Assess(Cluster{Scope: "shop", Reports: reports}).Problems
			if p := problems[0]; p.Code != NoPrimary || !strings.Contains(p.Remedy, c.remedy) || strings.Contains(p.Remedy, "regent failover") ||
				strings.Contains(p.Remedy, "Start ") {
				t.Errorf("%s, with %d members: %+v", cause, len(reports), p)
			}
			if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Code == c.code && p.Member == "a" }) {
				t.Errorf("%s, with %d members: no %s among %+v", cause, len(reports), c.code, problems)
			}
		}
		s.Store.DownSince = 1
		if ReportOf(&s, false).Own.Code != c.code {
			t.Errorf("%s is hidden by an outage of the DCS", cause)
		}
	}
}

func TestNobodyIsToldToStartARunningAgent(t *testing.T) {
	for name, change := range map[string]func(trio){
		"its REST API can't be reached": func(w trio) { lose(w.b) },
		"nobody leads in maintenance mode": func(w trio) {
			w.View.Leader, w.a.Leads, w.a.Primary = events.Leader{}, false, false
			w.a.Rules.Paused, w.b.Rules.Paused, w.c.Rules.Paused = true, true, true
		},
	} {
		w := newTrio()
		change(w)
		if p := Assess(*w.Cluster).Problems; len(p) == 0 || strings.Contains(p[0].Remedy, "Start ") {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
