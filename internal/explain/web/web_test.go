package web

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
)

func TestEachPhaseHasItsPlaceAndItsWords(t *testing.T) {
	for _, phase := range fsm.Phases() {
		if !slices.Contains(layout, phase) || story.Doing(phase) == "is "+string(phase) {
			t.Error(phase)
		}
	}
}

// grouped gives each problem a group of its own.
func grouped(a health.Assessment) health.Assessment {
	for i, p := range a.Problems {
		a.Groups = append(a.Groups, health.Group{Problem: p, Covers: []int{i}})
	}
	return a
}

func TestTheHeadlineIsTheWorstAndWordsAreNoMarkup(t *testing.T) {
	const odd = "`<img src=x>`"
	for class, verdict := range map[string]health.Assessment{
		"primary": {Headline: "All is well.", Leader: "b", Writable: health.Yes, Failover: health.Failover{Obstacle: odd}},
		"moving": {Headline: "A warning.", Leader: "b", Writable: health.Yes, Severity: health.Warning,
			Problems: []health.Problem{{Severity: health.Warning, Cause: odd, Remedy: odd}}},
		"outage": {Headline: "Clients cannot write.", Leader: "b", Writable: health.No, Severity: health.Critical, Problems: []health.Problem{
			{Severity: health.Critical, Member: "b", Cause: odd, Remedy: odd}, {Severity: health.Warning, Title: odd, Remedy: odd},
		}},
	} {
		s := &fsm.State{Self: "a", Scope: odd, Store: fsm.StoreState{Known: true, View: events.ClusterView{
			Leader:  events.Leader{Name: "b"},
			Members: []events.Member{{Name: "a", Tags: events.Tags{Raw: []byte(odd)}}, {Name: "b", State: "running"}},
		}}}
		now := time.Now()
		a := chronicle.Account{Member: "a", Present: &chronicle.Present{Phase: fsm.Following, Brief: story.Brief{Do: odd}},
			Entries: []chronicle.Entry{{Time: now, Why: odd}}}
		patroni := chronicle.Account{Member: "b", Silent: chronicle.ErrNone.Error()}
		cluster := health.Cluster{Reports: []health.Report{
			{Member: "a", Key: s.Store.View.Members[0]}, {Member: "b", Partial: true, Answers: true, Primary: true},
		}}
		html, err := Page{State: s, Health: grouped(verdict), Cluster: cluster, Refused: Refusals{Client: `">` + odd}}.
			HTML(chronicle.Merge(now.Add(-time.Hour), now, []chronicle.Account{a, patroni}))
		_, body, _ := strings.Cut(string(html), "<main>")
		if err != nil || !strings.Contains(body, `"banner `+class+`">`+"\n"+`<p class="headline">`+verdict.Headline) ||
			strings.Contains(string(html), "<img") {
			t.Errorf("%s: %v\n%.600s", class, err, body)
		}
		if green := strings.Contains(body, `"badge primary"`); green != (verdict.Writable == health.Yes) {
			t.Errorf("%s: the leader's badge is green: %t", class, green)
		}
	}
}

func TestAHealthyPageShowsTheLastBackup(t *testing.T) {
	now := time.Now()
	p := Page{State: &fsm.State{Self: "a"}, Health: health.Assessment{Backups: &health.Backups{Summary: "It is recent."}}}
	html, err := p.HTML(chronicle.Merge(now.Add(-time.Hour), now, nil))
	if !strings.Contains(string(html), "<dt>Backup</dt><dd>It is recent.") {
		t.Errorf("%v\n%s", err, html)
	}
}

func TestNamesAndReasonsAreNoMarkupInAReport(t *testing.T) {
	const odd = `a|b<img src=x>![](x)`
	now := time.Now()
	a := chronicle.Account{
		Member: odd, Present: &chronicle.Present{Brief: story.Brief{What: odd, Do: odd}},
		Entries:   []chronicle.Entry{{Time: now, What: odd, Why: odd}},
		Sightings: []chronicle.Sighting{{Time: now.Add(-2 * time.Minute), Leader: "b"}, {Time: now.Add(-time.Minute), Leader: odd}},
	}
	r := ReportOf(odd, chronicle.Merge(now.Add(-time.Hour), now, []chronicle.Account{a}))
	if rest := strings.ReplaceAll(r.Markdown(), `a\|b\<img src=x>![]\(x)`, "ODD"); strings.Contains(rest, "img") ||
		!strings.Contains(rest, "ODD took over from b") {
		t.Error(rest)
	}
	r.Health = &health.Assessment{Groups: []health.Group{{Problem: health.Problem{Severity: health.Warning, Title: odd, Remedy: odd}}}}
	if html, err := r.HTML(); err != nil || strings.Contains(string(html), "<img") {
		t.Errorf("%v\n%s", err, html)
	}
}

func TestThePageSaysEachThingOnce(t *testing.T) {
	const held = "The cluster is closed to applications."
	for _, c := range []struct {
		brief   story.Brief
		verdict health.Assessment
		once    []string
	}{
		{story.Brief{Do: "Nothing."}, health.Assessment{Leader: "a", Failover: health.Failover{Successor: "b"}}, []string{"asynchronous"}},
		{story.Brief{What: held, Why: "for your checks", Do: "Open it.", Trouble: true, Code: health.Suspended},
			health.Assessment{Leader: "a", Headline: held, Severity: health.Critical, Problems: []health.Problem{
				{Code: health.Suspended, Severity: health.Critical, Title: held, Cause: "for your checks", Remedy: "Open it."},
			}}, []string{"closed to applications", "your checks", "Open it"}},
	} {
		now := time.Now()
		var accounts []chronicle.Account
		for _, name := range []events.NodeName{"a", "b"} {
			accounts = append(accounts, chronicle.Account{Member: name, Present: &chronicle.Present{Phase: fsm.Following, Brief: c.brief}})
		}
		html, err := Page{State: &fsm.State{Self: "a"}, Health: grouped(c.verdict)}.HTML(chronicle.Merge(now.Add(-time.Hour), now, accounts))
		header, body, _ := strings.Cut(string(html), "<main>")
		for _, words := range c.once {
			if n := strings.Count(body, words); err != nil || n != 1 {
				t.Errorf("%q is said %d times: %v", words, n, err)
			}
		}
		if strings.Contains(header, "<button") {
			t.Error("a button stands among the time ranges")
		}
	}
}
