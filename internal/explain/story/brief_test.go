package story

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

func TestASummarySaysEachThingOnce(t *testing.T) {
	const held = "The cluster is closed to applications."
	for _, c := range []struct {
		brief   Brief
		problem health.Problem
		once    []string
	}{
		{Brief{What: held, Why: "for your checks", Do: "Open it."},
			health.Problem{Code: health.Suspended, Title: held, Cause: "for your checks", Remedy: "Open it."},
			[]string{"closed to applications", "your checks", "Open it", "[suspended]"}},
		{Brief{What: "a is a replica; b leads.", Why: "it streams", Do: "Nothing.", Urgency: NoAction},
			health.Problem{Code: health.MemberNotReady, Member: "a", Title: "a is rejoining as a replica."},
			[]string{"a replica", "leads", "[member-not-ready]"}},
		{Brief{What: "a is a replica; b leads.", Why: "it streams", Do: "Nothing.", Urgency: NoAction},
			health.Problem{Code: health.MemberUnreachable, Member: "c", Title: "c is missing.", Cause: "no answer", Remedy: "Start it."},
			[]string{"c is missing", "no answer", "Start it"}},
		{Brief{What: "a is a replica.", Why: "no route; it streams", Do: "Repair it.", Trouble: true},
			health.Problem{Code: health.StoreUnreachable, Title: "The store can't be reached.", Cause: "no route", Remedy: "Repair it."},
			[]string{"can't be reached", "no route", "Repair it"}},
	} {
		c.problem.Severity = health.Warning
		verdict := health.Assessment{Severity: health.Warning, Headline: "b is the primary. " + c.problem.Title, Leader: "b",
			Writable: health.Yes, Failover: health.Failover{Successor: "a"}, Problems: []health.Problem{c.problem},
			Groups: []health.Group{{Problem: c.problem, Covers: []int{0}}}}
		text := Answer{Member: "a", Brief: c.brief.Within("a", verdict), Health: &verdict}.summary(time.UTC)
		for _, words := range c.once {
			if strings.Count(text, words) != 1 || strings.Contains(text, "Nothing") {
				t.Errorf("%q is not said once, or nothing is to be done:\n%s", words, text)
			}
		}
	}
}

func TestAPastBriefSaysThatHealthChecksFailed(t *testing.T) {
	s := &fsm.State{Self: "a", Phase: fsm.Leading, Stall: events.StallChanged{Hangs: "a query has had no answer"}}
	if b := BriefOf(s).withHang(s); !strings.Contains(b.What, "health checks fail") || !strings.Contains(b.Why, "no answer") ||
		b.NeedsNoAction() {
		t.Errorf("%+v", b)
	}
}

func TestOnlyALossWithoutCommitsIsNotUrgent(t *testing.T) {
	for lost, want := range map[events.GivenUp]string{
		{Commits: events.LostCommits{Known: true, Count: 7}, Rows: events.SavedRows{Folder: "/rows"}}: "Their rows are in /rows",
		{}: "Review the commits",
		{Commits: events.LostCommits{Known: true}, Earlier: 2}: "Review the commits",
		{Commits: events.LostCommits{Known: true}}:             "Nothing urgent",
	} {
		s := &fsm.State{Self: "a", Phase: fsm.Following}
		s.Postgres.State.Data.GivenUp = &lost
		if b := BriefOf(s); !strings.Contains(b.Do, want) || (b.Urgency == NotUrgent) != (want == "Nothing urgent") {
			t.Errorf("%+v: %+v", lost, b)
		}
	}
}
