package web

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
)

// headings renders the page of five members, of which d is gone, and returns the headings of its cards and sites.
func headings(t *testing.T, sites [5]events.Site, losses ...health.SiteLoss) string {
	t.Helper()
	s := &fsm.State{Self: "a", Settings: events.Settings{Site: sites[0]}, Store: fsm.StoreState{Known: true}}
	s.Store.View.Leader.Name = "a"
	var accounts []chronicle.Account
	for i, name := range []events.NodeName{"a", "b", "c", "d", "e"} {
		m := events.Member{Name: name, Site: sites[i], State: "running", APIURL: "http://" + string(name)}
		if name == "d" {
			s.Memory.Departed, accounts = []events.Member{m}, append(accounts, chronicle.Account{Member: name, Silent: "refused"})
			continue
		}
		s.Store.View.Members = append(s.Store.View.Members, m)
		accounts = append(accounts, chronicle.Account{Member: name, Present: &chronicle.Present{Phase: fsm.Following}})
	}
	now := time.Now()
	html, err := Page{State: s, Health: health.Assessment{Leader: "a", Writable: health.Yes, Sites: losses}}.
		HTML(chronicle.Merge(now.Add(-time.Hour), now, accounts))
	if err != nil || strings.Contains(string(html), "<img") {
		t.Fatalf("%v\n%s", err, html)
	}
	_, members, _ := strings.Cut(string(html), `<div id="members"`)
	members, _, _ = strings.Cut(members, `<div class="columns"`)
	var found []string
	for _, m := range regexp.MustCompile(`<h2>(?:<a [^>]*>)?([^<]*)(?:<span class="badge (\w+)">[a-z ]+</span></h2>)?`).FindAllStringSubmatch(members, -1) {
		found = append(found, strings.TrimSpace(m[1]+m[2]))
	}
	for _, l := range losses {
		if strings.Contains(members, l.Verdict()+".</b> "+l.Outlook) != (l.Site != "dead") {
			t.Errorf("the verdict on %s is missing, or shown for a site that is lost already:\n%s", l.Site, members)
		}
	}
	return strings.Join(found, ", ")
}

func TestMembersAreGroupedBySite(t *testing.T) {
	if got := headings(t, [5]events.Site{}); got != "a, b, c, d, e" {
		t.Errorf("without sites: %s", got)
	}
	if got := headings(t, [5]events.Site{"<img>"}); got != "Site &lt;img&gt; primary, a, No site, b, c, d, e" {
		t.Errorf("without verdicts: %s", got)
	}
	cased := [5]events.Site{"East", "west", "east", "WEST", "east"}
	if got := headings(t, cased); got != "Site East primary, a, c, e, Site west moving, b, d" {
		t.Errorf("names that differ in case: %s", got)
	}
	kept := health.Aftermath{KeepsCommits: true}
	got := headings(t, [5]events.Site{"west", "east", "west", "east", ""},
		health.SiteLoss{Site: "east", Survives: health.Yes, Aftermath: kept, Outlook: "a would remain the leader.", Voters: []string{"b", "d"}},
		health.SiteLoss{Site: "north", Survives: health.Unknown, Aftermath: kept, Outlook: "It is not known.", Voters: []string{"witness"}},
		health.SiteLoss{Site: "west", Survives: health.No, Outlook: "Nobody would take over."})
	if want := "Site east moving, b, d, Site north, Site west primary, a, c, No site, e"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestASiteWithoutAnAnswerIsRedWhateverItsLossWouldCost(t *testing.T) {
	got := headings(t, [5]events.Site{"west", "west", "west", "dead", "west"},
		health.SiteLoss{Site: "dead", Survives: health.Yes, KeepsCommits: true})
	if want := "Site dead outage, d, Site west primary, a, b, c, e"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
