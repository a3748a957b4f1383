package chronicle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
)

func at(second int) time.Time { return time.Unix(int64(second), 0) }

// step is a fact, and the phase after it.
type step struct {
	second int
	event  events.Event
	phase  fsm.Phase
}

func view(revision events.Revision, leader events.NodeName) events.Event {
	return events.ClusterObserved{View: events.ClusterView{Revision: revision, Leader: events.Leader{Name: leader}}}
}

// accountOf journals the steps, with enough heartbeats between them for many segments, and reads the first 100 seconds.
func accountOf(t *testing.T, name events.NodeName, steps ...step) Account {
	t.Helper()
	return accountIn(t, 256<<10, name, steps...)
}

// accountIn is accountOf for a journal of that size. Its segments begin with no snapshot.
func accountIn(t *testing.T, size int64, name events.NodeName, steps ...step) Account {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	j, _, err := journal.Open(t.TempDir(), journal.Options{MaxSize: size})
	must(err)
	phase := fsm.Init
	for _, s := range append([]step{{1, events.AgentStarted{Node: name}, fsm.Init}}, steps...) {
		for range 60 {
			fact, _ := json.Marshal(s.event)
			decision, _ := json.Marshal(fsm.Derived{From: phase, To: s.phase, Text: "so it goes"})
			_, err := j.Append(journal.Record{Kind: string(s.event.Kind()), Wall: at(s.second).UnixNano(), Payload: fact})
			must(err)
			_, err = j.Append(journal.Record{Kind: replay.KindDecision, Derived: true, Wall: at(s.second).UnixNano(), Payload: decision})
			must(err)
			phase, s.event = s.phase, events.Tick{}
		}
	}
	over, end := context.WithCancel(t.Context())
	end()
	must(j.Run(over))
	book := Open(j.Dir())
	a, err := book.Account(at(0), at(100), nil)
	must(err)
	if again, _ := book.Account(at(0), at(100), nil); fmt.Sprint(again.Spans, len(again.Entries)) != fmt.Sprint(a.Spans, len(a.Entries)) {
		t.Errorf("the second reading differs: %v, %v", a, again)
	}
	a.Member = name
	return a
}

func TestOutagesAndWhatTheyCost(t *testing.T) {
	measured := step{31, events.OutageMeasured{From: "a", Began: 10e9, Opened: 30e9, Written: 31e9}, fsm.Leading}
	heir := []step{{2, view(5, "a"), fsm.Following}, {28, view(6, ""), fsm.Racing}, {29, view(7, "b"), fsm.Leading}, measured}
	back := func(r events.Result) []step { // with its old copy of the store
		return []step{{2, view(5, "a"), fsm.Leading}, {50, events.AgentStarted{}, fsm.Init}, {51, view(1, ""), fsm.Init},
			{52, view(9, "b"), fsm.Rejoining},
			{53, events.ActionFinished{Class: events.Done, Result: r}, fsm.Following}}
	}
	for want, c := range map[string]struct{ a, b []step }{
		"b took over from a; 21s; a stopped leading, and can't be asked; not known yet": {nil, heir},
		"b took over from a; 1s; a stopped leading; not known yet":                      {nil, heir[:3]},
		"a has no successor yet; 12s; a stopped leading; not known yet": {
			nil, append(heir[:2:2], step{40, events.Tick{}, fsm.Racing}),
		},
		"b took over from a; 21s; a became unreachable; nothing": {
			back(events.Result{Divergence: &events.Divergence{Verdict: events.VerdictFollow}}), heir,
		},
		"b took over from a; 21s; a became unreachable; a had WAL": {
			back(events.Result{Divergence: &events.Divergence{Verdict: events.VerdictRewind}}), heir,
		},
		"b took over from a; 21s; a became unreachable; 2.0 kB of WAL that only a had; no copy": {
			back(events.Result{GivenUp: &events.GivenUp{End: 2048}}), heir,
		},
		"b took over from a; 21s; a: so it goes; not known yet": {[]step{{2, view(5, "a"), fsm.Leading},
			{9, events.Tick{}, fsm.Demoting}}, heir},
	} {
		accounts := []Account{accountOf(t, "b", c.b...)}
		if c.a != nil {
			accounts = append(accounts, accountOf(t, "a", c.a...))
		}
		h := Merge(at(0), at(100), accounts)
		if len(h.Outages) != 1 || (c.a == nil) != (len(h.Doubts()) > 0) {
			t.Fatalf("%s: %v, %v", want, h.Outages, h.Doubts())
		}
		o := h.Outages[0]
		if o.AtLeast != (len(c.b) < len(heir)) {
			t.Errorf("%s: only an outage that was not measured is a lower bound: %+v", want, o)
		}
		if len(h.Losses) > 0 {
			t.Errorf("%s: told twice: %v", want, h.Losses)
		}
		for i, got := range []string{o.String(), o.Length().String(), o.Cause, o.Loss} {
			if !strings.HasPrefix(got, strings.SplitN(want, "; ", 4)[i]) {
				t.Errorf("%s: %s", want, got)
			}
		}
	}
}

func TestAHostThatReturnsWithinItsLeaseHadAnOutage(t *testing.T) {
	steps := []step{{2, view(5, "a"), fsm.Leading}, {20, events.AgentStarted{}, fsm.Init}, {21, view(5, "a"), fsm.Reviving},
		{24, events.Tick{}, fsm.Leading}}
	h := Merge(at(0), at(100), []Account{accountOf(t, "a", steps...)})
	if len(h.Outages) != 1 || h.Outages[0].Length() != 3*time.Second || !h.Outages[0].AtLeast {
		t.Errorf("without a measurement: %+v", h.Outages)
	}
	steps = append(steps, step{25, events.OutageMeasured{From: "a", Began: 19e9, Opened: 24e9, Written: 25e9}, fsm.Leading})
	if h = Merge(at(0), at(100), []Account{accountOf(t, "a", steps...)}); len(h.Outages) != 1 || h.Outages[0].AtLeast {
		t.Errorf("with one: %+v", h.Outages)
	}
}

func TestAStoreThatForgetsIsNoOutageAndADeadAgentHasNoPhase(t *testing.T) {
	a := accountOf(t, "a", step{2, view(50, "a"), fsm.Leading}, step{20, view(1, ""), fsm.Leading}, step{21, view(2, "a"), fsm.Leading},
		step{30, events.Tick{}, fsm.Leading}, step{40, events.AgentStarted{}, fsm.Init})
	var spans string
	for _, s := range a.Spans {
		spans += fmt.Sprintf("%s %d-%d ", s.Phase, s.From.Unix(), s.To.Unix())
	}
	if h := Merge(at(0), at(100), []Account{a}); len(h.Outages) != 0 || len(h.Reigns) != 3 || spans != "init 1-2 leading 2-30 init 40-40 " {
		t.Errorf("%v\n%v\n%s", h.Outages, h.Reigns, spans)
	}
}

func TestAnswersThatAreNoAccountsAndClocksThatDiffer(t *testing.T) {
	if _, err := Decode("a", []byte(`{"state": "running"}`), at(1), at(2)); !errors.Is(err, ErrNone) {
		t.Error(err)
	}
	answer := []byte(`{"member":"a","present":{"time":"1970-01-01T00:00:05Z"}}`)
	if _, err := Decode("b", answer, at(1), at(2)); err == nil {
		t.Error("another member's was taken")
	}
	for asked, want := range map[int]time.Duration{1: 2 * time.Second, 4: 0, 9: -4 * time.Second} {
		if a, err := Decode("a", answer, at(asked), at(asked+2)); err != nil || a.Ahead != want {
			t.Errorf("asked at %d: %s, %v", asked, a.Ahead, err)
		}
	}
}

// The leader key remains while the store is down. The successor was down too, and measures only from the end of that.
func TestAnOutageBeginsWhenThePrimaryStopsThoughItsKeyStands(t *testing.T) {
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading}, step{4, events.PostgresDown{}, fsm.Leading}, // and started again by hand
		step{9, events.Tick{}, fsm.Demoting}, step{10, events.PostgresDown{}, fsm.Following}, step{20, events.PostgresDown{}, fsm.Starting})
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following}, step{60, view(7, "b"), fsm.Leading},
		step{62, events.OutageMeasured{From: "a", Began: 59e9, Opened: 61e9}, fsm.Leading})
	for want, accounts := range map[string][]Account{"a has no successor yet 10s": {a}, "b took over from a 51s": {a, b}} {
		if got := Merge(at(0), at(100), accounts).Outages; len(got) != 1 || fmt.Sprint(got[0], got[0].Length()) != want {
			t.Errorf("%s: %#v", want, got)
		}
	}
}

func TestAPromotionByHandIsNoOutageAndWhatItCostIsTold(t *testing.T) {
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading})
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following},
		step{20, events.OutageMeasured{From: "a", Began: 19e9, Opened: 20e9}, fsm.Leading},
		step{30, events.ActionFinished{Class: events.Done, Result: events.Result{GivenUp: &events.GivenUp{End: 2048}}}, fsm.Rejoining})
	if h := Merge(at(0), at(100), []Account{a, b}); len(h.Outages) != 0 || len(h.Losses) != 1 ||
		!strings.HasPrefix(h.Losses[0], "2.0 kB of WAL that only b had") {
		t.Errorf("%v, %v", h.Outages, h.Losses)
	}
}

func TestDiscardedWALIsNoLossIfASynchronousStandbyTookOver(t *testing.T) {
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading},
		step{53, events.ActionFinished{Class: events.Done, Result: events.Result{GivenUp: &events.GivenUp{End: 2048}}}, fsm.Following})
	synchronous := events.DynamicConfig{Raw: []byte(`{"synchronous_mode":true}`)}
	for _, c := range []struct {
		standby, asked events.NodeName
		lost           bool
	}{{"b", "", false}, {"c", "", true}, {"b", "b", true}} {
		before := events.ClusterView{Revision: 5, Leader: events.Leader{Name: "a"}, Failover: events.FailoverRequest{Candidate: c.asked},
			Sync: events.Sync{Leader: "a", Standbys: []events.NodeName{c.standby}}, Config: synchronous}
		after := events.ClusterView{Revision: 7, Leader: events.Leader{Name: "b"}, Sync: events.Sync{Leader: "b"}, Config: synchronous}
		b := accountIn(t, 64<<20, "b", step{2, events.ClusterObserved{View: before}, fsm.Following},
			step{29, events.ClusterObserved{View: after}, fsm.Promoting},
			step{31, events.OutageMeasured{From: "a", Began: 10e9, Opened: 30e9}, fsm.Leading})
		h := Merge(at(0), at(100), []Account{a, b})
		if len(h.Outages) != 1 || h.Outages[0].Lost != c.lost || !strings.Contains(h.Outages[0].Loss, "2.0 kB") || len(h.Losses) > 0 {
			t.Errorf("%+v: %#v, %v", c, h.Outages, h.Losses)
		}
	}
}
