package succession

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAWishIsJudgedByTheClustersKeys(t *testing.T) {
	v := events.ClusterView{
		Leader: events.Leader{Name: "a"}, Sync: events.Sync{Leader: "a", Standbys: []events.NodeName{"B"}},
		Members: []events.Member{{Name: "a", APIURL: "u"}, {Name: "b", APIURL: "u"}, {Name: "c", APIURL: "u"}, {Name: "d"}},
	}
	alone := v
	alone.Members, alone.Sync = v.Members[:1], events.Sync{}
	for _, c := range []struct {
		name              string
		view              events.ClusterView
		rules             Rules
		leader, candidate events.NodeName
		want              Refusal
		able              int
	}{
		{name: "anybody", view: v, leader: "a", able: 2},
		{name: "somebody", view: v, leader: "a", candidate: "d", able: 1},
		{name: "synchronous, anybody", view: v, rules: Rules{Sync: true}, leader: "a", able: 1},
		{name: "synchronous, another", view: v, rules: Rules{Sync: true}, leader: "a", candidate: "c", want: NotSynchronous},
		{name: "synchronous, by force", view: v, rules: Rules{Sync: true}, candidate: "c", able: 1},
		{name: "the wrong leader", view: v, leader: "b", want: WrongLeader},
		{name: "the leader itself", view: v, candidate: "a", want: LeadsAlready},
		{name: "nobody named", view: v, want: Unnamed},
		{name: "nobody named, and nobody leads", want: Unnamed},
		{name: "nobody named in maintenance mode", view: v, rules: Rules{Paused: true}, leader: "a", want: Unnamed},
		{name: "a stranger", view: v, leader: "a", candidate: "z", want: UnknownCandidate},
		{name: "alone", view: alone, leader: "a", want: NobodyElse},
		{name: "alone and synchronous", view: alone, rules: Rules{Sync: true}, leader: "a", want: NobodySynchronous},
	} {
		able, no := Judge(c.view, c.rules, events.FailoverRequest{Leader: c.leader, Candidate: c.candidate})
		if no != c.want || len(able) != c.able {
			t.Errorf("%s: %q, %d may be asked; want %q and %d", c.name, no, len(able), c.want, c.able)
		}
	}
}

func TestASwitchoverToASite(t *testing.T) {
	v := events.ClusterView{
		Leader: events.Leader{Name: "a"}, Sync: events.Sync{Leader: "a", Standbys: []events.NodeName{"b"}},
		Members: []events.Member{
			{Name: "a", APIURL: "u", Site: "east"}, {Name: "b", APIURL: "u", Site: "west"}, {Name: "c", APIURL: "u", Site: "west"},
			{Name: "d", APIURL: "u", Site: "north"}, {Name: "e", Site: "south"}, {Name: "f", APIURL: "u"},
		},
	}
	for _, c := range []struct {
		site events.Site
		sync bool
		want Refusal
		able int
	}{
		{site: "west", able: 2}, {site: "west", sync: true, able: 1}, {site: "north", sync: true, want: NobodySynchronousInSite},
		{site: "West", able: 2},
		{site: "east", want: NobodyInSite}, {site: "south", want: NobodyInSite}, {site: "nowhere", want: NobodyInSite},
	} {
		if able, no := Judge(v, Rules{Sync: c.sync}, events.FailoverRequest{Leader: "a", Site: c.site}); no != c.want || len(able) != c.able {
			t.Errorf("%+v: %q, and %d may be asked", c, no, len(able))
		}
	}
	if able, _ := Judge(v, Rules{}, events.FailoverRequest{Leader: "a", Candidate: "d", Site: "west"}); len(able) != 1 || able[0].Name != "d" {
		t.Errorf("with a candidate the site counts: %v", able)
	}
	v.Members[0].Site = ""
	if _, no := Judge(v, Rules{}, events.FailoverRequest{Leader: "a", Site: "west"}); no != LeaderWithoutSite {
		t.Errorf("a leader without a site: %q", no)
	}
}

func TestEachFlawRefusesACandidateAndComesBeforeThoseBelowIt(t *testing.T) {
	cases := []rowCase[Answer]{
		{"no PostgreSQL", Answer{NoFailover: true, WatchdogFailed: true}, "no PostgreSQL"},
		{"nofailover", Answer{HasPosition: true, NoFailover: true, WatchdogFailed: true}, "nofailover"},
		{"watchdog", Answer{HasPosition: true, WatchdogFailed: true}, "watchdog"},
	}
	checkRows(t, flaws, cases)
	for _, c := range append(cases, rowCase[Answer]{"none", Answer{HasPosition: true}, ""}) {
		if got := c.change.Flaw(); !says(got, c.want) {
			t.Errorf("%s: %q", c.row, got)
		}
	}
}
