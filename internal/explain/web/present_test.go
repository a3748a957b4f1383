package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
)

// night is the page of c in a synchronous cluster, in which a took over from b a minute ago, and waits for b.
type night struct {
	Page
	a, b, c *health.Report
}

func newNight() *night {
	n := &night{Page: Page{State: &fsm.State{Self: "c", Settings: events.Settings{Sync: true, LoopWait: 10 * time.Second}}}}
	v := &n.State.Store.View
	v.Leader.Name, v.Sync = "a", events.Sync{Leader: "a", Standbys: []events.NodeName{"b"}}
	for _, name := range []events.NodeName{"a", "b", "c"} {
		key := events.Member{Name: name, State: "running", ReplicationState: "streaming", XLogLocation: 1, APIURL: "http://" + string(name)}
		v.Members = append(v.Members, key)
		n.Cluster.Reports = append(n.Cluster.Reports, health.Report{Member: name, Key: key, Phase: fsm.Following, Answers: true, Streaming: true,
			Position: 4096, Replayed: 4000, Rules: health.Rules{TTL: time.Minute, Synchronous: true, MaximumLag: 1 << 20}})
	}
	n.Cluster.View, n.a, n.b, n.c = *v, &n.Cluster.Reports[0], &n.Cluster.Reports[1], &n.Cluster.Reports[2]
	n.a.Phase, n.a.Primary, n.a.Leads, n.a.Streaming = fsm.Leading, true, true, false
	n.a.Needed, n.a.Synchronous, n.a.Successors = 1, v.Sync.Standbys, v.Sync.Standbys
	return n
}

func (n *night) page() page {
	now := time.Now()
	sample := func(ago time.Duration, at events.LSN, standby events.NodeName) chronicle.Sample {
		return chronicle.Sample{Time: now.Add(-ago * time.Second), Position: at, Lag: map[events.NodeName]int64{standby: 7, "c": 7}}
	}
	accounts := []chronicle.Account{
		{Member: "a", Samples: []chronicle.Sample{sample(15, 100, "b"), sample(5, 200, "b")}},
		{Member: "b", Samples: []chronicle.Sample{sample(75, 10, "a"), sample(65, 90, "a")}}, {Member: "c"},
	}
	for i, r := range n.Cluster.Reports {
		accounts[i].Silent = r.Unreachable
		if r.Unreachable == "" {
			accounts[i].Present = &chronicle.Present{Phase: r.Phase}
		}
	}
	n.Health = health.Assess(n.Cluster)
	return page{Page: n.Page, past: pastOf(chronicle.Merge(now.Add(-time.Hour), now, accounts)), View: n.State.Store.View}
}

func lose(r *health.Report) { *r = health.Report{Member: r.Member, Unreachable: "no answer"} }

// current returns all values that a page shows as current.
func current(p page) string {
	text := p.Commits()
	for _, c := range p.Cards() {
		text += fmt.Sprintf(" %s: %s, %s, %s;", c.Name, c.Title, c.State, c.Lag)
	}
	for _, plot := range p.Plots() {
		for _, l := range plot.Lines {
			if l.Now != "" {
				text += " " + l.Name + " " + l.Now
			}
		}
	}
	return strings.TrimSpace(text)
}

func TestNoOldValueIsShownAsCurrent(t *testing.T) {
	for want, change := range map[string]func(*night){
		"Commits wait for b. a: primary, running, ; b: synchronous standby, streaming, 96 B; c: replica, streaming, 96 B; " +
			"a 10 B/s b 96 B c 96 B": func(*night) {},
		"Commits wait for b. a: primary, running, ; b: synchronous standby, streaming, 96 B; c: replica, no answer, ; " +
			"a 10 B/s b 96 B": func(n *night) { n.c.Answers, n.c.Streaming = false, false },
		"a: no answer, , ; b: no answer, , ; c: replica, not streaming, ;": func(n *night) { lose(n.a); lose(n.b); n.c.Streaming = false },
		"a: replica, not streaming, ; b: replica, not streaming, ; c: no answer, , ;": func(n *night) {
			n.a.Phase, n.a.Primary, n.a.Leads, n.b.Streaming = fsm.Following, false, false, false
			lose(n.c)
		},
	} {
		n := newNight()
		change(n)
		if got := current(n.page()); got != want {
			t.Errorf("\n%s, want\n%s", got, want)
		}
	}
}

func TestTheHeadlineSaysWhetherClientsCanWrite(t *testing.T) {
	n := newNight()
	lose(n.a)
	lose(n.b)
	p := n.page()
	if got := p.Headline().What; got != "It is not known whether clients can write. a and b are down or cut off." || !p.Cards()[0].Leader {
		t.Errorf("%s\n%+v", got, p.Cards()[0])
	}
}

func TestAButtonSaysWhyItWouldBeRefused(t *testing.T) {
	patroni := func(n *night) { n.a.Partial, n.a.Successors = true, nil }
	for _, c := range []struct {
		id, want string
		change   func(*night)
	}{
		{"switchover-b", "", func(*night) {}},
		{"switchover-c", "not a synchronous standby; commits wait for b", func(*night) {}},
		{"switchover-b", "", patroni},
		{"switchover-c", "not a synchronous standby", patroni},
		{"switchover-b", "b doesn't stream", func(n *night) { n.b.Streaming = false }},
		{"switchover-b", "nofailover", func(n *night) {
			n.a.Successors, n.a.Excluded = nil, map[events.NodeName]string{"b": "is tagged nofailover"}
		}},
		{"switchover-b", "leader a doesn't answer", func(n *night) { lose(n.a) }},
		{"switchover-b", "leader a can't reach the store", func(n *night) { n.a.Trouble.Code = health.StoreUnreachable }},
		{"switchover-b", "no store", func(n *night) { n.Refused.Store = "no store" }},
		{"pause", "no store", func(n *night) { n.Refused.Store = "no store" }},
		{"restart-c", "", func(n *night) { n.Refused.Store = "no store" }},
		{"restart-c", "busy", func(n *night) { n.Refused.Restart = "busy" }},
		{"restart-c", "no certificate", func(n *night) { n.Refused.Client = "no certificate" }},
		{"reinitialize-c", "", func(*night) {}},
		{"reinitialize-c", "no leader answers", func(n *night) { lose(n.a) }},
	} {
		n := newNight()
		c.change(n)
		p := n.page()
		refusals := map[string]string{"pause": p.Pause().Refusal}
		for _, card := range p.Cards() {
			for _, b := range card.Buttons {
				refusals[b.ID] = b.Refusal
			}
		}
		if got, there := refusals[c.id]; !there || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", c.id, got, c.want)
		}
	}
}
