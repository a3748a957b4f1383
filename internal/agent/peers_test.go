package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/restclient"
)

// asker returns an agent with just enough to query peers.
func asker(t *testing.T) *Agent {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	t.Cleanup(client.CloseIdleConnections)
	a := &Agent{opt: Options{Name: "pg01", Peers: client}, mail: newMailbox()}
	a.published.Store(&fsm.State{})
	return a
}

func TestAskUnderstandsPatroniAndRegent(t *testing.T) {
	for name, tc := range map[string]struct {
		status int
		body   string
		want   events.Peer
	}{
		"replica": {
			200, `{"state":"running","role":"replica","timeline":3,"xlog":{"received_location":100,"replayed_location":90}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Timeline: 3, Position: 100, Replayed: 90,
				Tags: events.Tags{FailoverPriority: 1}},
		},
		"replica that replayed more than it received": {
			200, `{"state":"running","role":"replica","xlog":{"received_location":0,"replayed_location":90}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Position: 90, Replayed: 90, Tags: events.Tags{FailoverPriority: 1}},
		},
		"primary of an old Patroni": {
			200, `{"state":"running","role":"master","timeline":2,"xlog":{"location":70}}`,
			events.Peer{Reachable: true, Answered: true, Primary: true, State: "running", Timeline: 2, Position: 70,
				Tags: events.Tags{FailoverPriority: 1}},
		},
		"PostgreSQL down, said with 503": {
			503, `{"state":"stopped","role":"replica"}`,
			events.Peer{Answered: true, AtLeast: true, State: "stopped", Why: "its PostgreSQL does not answer (stopped)",
				Tags: events.Tags{FailoverPriority: 1}},
		},
		"nofailover": {
			200, `{"state":"running","role":"replica","xlog":{"replayed_location":1},"tags":{"nofailover":true}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Position: 1, Replayed: 1,
				Tags: events.Tags{NoFailover: true, FailoverPriority: 1}},
		},
		"nofailover as a number": {
			200, `{"state":"running","role":"replica","wal":{"replayed_location":1},"tags":{"nofailover":1}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Position: 1, Replayed: 1,
				Tags: events.Tags{NoFailover: true, FailoverPriority: 1}},
		},
		"a server that was shut down as a primary": {
			503, `{"state":"stopped","role":"replica","regent":{"down_at":90,"down_timeline":2,"down_exact":true}}`,
			events.Peer{Answered: true, State: "stopped", Why: "its PostgreSQL does not answer (stopped)", Timeline: 2, Position: 90,
				Tags: events.Tags{FailoverPriority: 1}},
		},
		"a standby that still replays what it has": {
			200, `{"state":"running","role":"replica","xlog":{"replayed_location":90},"regent":{"replaying":true}}`,
			events.Peer{Reachable: true, Answered: true, AtLeast: true, State: "running", Position: 90, Replayed: 90,
				Tags: events.Tags{FailoverPriority: 1}},
		},
		"priority 0 means the same": {
			200, `{"state":"running","role":"replica","xlog":{"replayed_location":1},"tags":{"failover_priority":"0"}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Position: 1, Replayed: 1, Tags: events.Tags{NoFailover: true}},
		},
		"nofailover false wins over priority 0": {
			200, `{"state":"running","role":"replica","xlog":{"replayed_location":1},"tags":{"failover_priority":0,"nofailover":false}}`,
			events.Peer{Reachable: true, Answered: true, State: "running", Position: 1, Replayed: 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
				rw.WriteHeader(tc.status)
				fmt.Fprint(rw, tc.body)
			}))
			defer srv.Close()
			tc.want.Name = "pg02"
			got, _ := asker(t).ask(t.Context(), fsm.PeerAddr{Name: "pg02", APIURL: srv.URL + "/patroni"})
			if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", tc.want) {
				t.Errorf("%+v\nwant %+v", got, tc.want)
			}
		})
	}
}

func TestAskJudgesAPeersContactWithItsStoreByThePeersClock(t *testing.T) {
	a := asker(t)
	a.published.Store(&fsm.State{Settings: events.Settings{TTL: 30 * time.Second}})
	for seen, want := range map[int]bool{0: false, 969: false, 970: true} {
		srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header().Set("Date", time.Unix(1000, 0).UTC().Format(http.TimeFormat))
			fmt.Fprintf(rw, `{"state":"running","role":"replica","dcs_last_seen":%d}`, seen)
		}))
		t.Cleanup(srv.Close)
		if p, _ := a.ask(t.Context(), fsm.PeerAddr{Name: "pg02", APIURL: srv.URL}); p.HasStore != want {
			t.Errorf("last seen at %d: %+v", seen, p)
		}
	}
}

func TestAskOfNobodyAndOfNonsense(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { fmt.Fprint(rw, "<html>") }))
	url := srv.URL
	a := asker(t)
	if p, _ := a.ask(t.Context(), fsm.PeerAddr{Name: "x", APIURL: url}); p.Reachable || !strings.Contains(p.Why, "read the answer") {
		t.Errorf("%+v", p)
	}
	srv.Close()
	if p, _ := a.ask(t.Context(), fsm.PeerAddr{Name: "x", APIURL: url}); p.Reachable || !strings.Contains(p.Why, "refused") {
		t.Errorf("%+v", p)
	}
}

// Each peer gets one event before the outcome, including the unreachable ones (S16).
func TestProbeWaitsForTheSilentNoLongerThanItMay(t *testing.T) {
	release := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer silent.Close()
	defer close(release)
	quick := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(rw, `{"state":"running","role":"replica","xlog":{"replayed_location":1}}`)
	}))
	defer quick.Close()
	a := asker(t)
	act := fsm.ProbePeers{Timeout: 300 * time.Millisecond, Peers: []fsm.PeerAddr{
		{Name: "silent", APIURL: silent.URL}, {Name: "quick", APIURL: quick.URL},
	}}
	ctx, cancel := context.WithTimeout(t.Context(), act.Timeout)
	defer cancel()
	o := fsm.Ordered{ID: events.ActionID{Seq: 7}, Action: act}
	a.probePeers(ctx, o, act)
	got := a.mail.take()
	if len(got) != 3 {
		t.Fatalf("%d events, want two answers and the outcome", len(got))
	}
	for i, name := range []events.NodeName{"quick", "silent"} {
		p := got[i].(events.PeerObserved)
		if p.ID != o.ID || p.Peer.Name != name || p.Peer.Reachable != (name == "quick") {
			t.Errorf("answer %d: %+v", i, p)
		}
	}
	if f, ok := got[2].(events.ActionFinished); !ok || f.ID != o.ID || f.Class != events.Done {
		t.Errorf("outcome %+v", got[2])
	}
}

// This tests safety rule S15.
func TestAskPositionWaitsUntilTheCandidateHasEverything(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes several seconds")
	}
	var at atomic.Int64
	at.Store(90)
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		flushed := min(at.Add(1), 500)
		fmt.Fprintf(rw, `{"state":"running","role":"replica","timeline":%d,"xlog":{"received_location":%d}}`, min(flushed/50, 3), flushed)
	}))
	defer srv.Close()
	a := asker(t)
	ask := func(end events.LSN, timeline events.Timeline, limit time.Duration) events.ActionFinished {
		act := fsm.AskPosition{Name: "pg02", APIURL: srv.URL, At: end, Timeline: timeline, Timeout: limit}
		a.askPosition(t.Context(), fsm.Ordered{ID: events.ActionID{Seq: 1}, Action: act}, act)
		return a.mail.take()[0].(events.ActionFinished)
	}
	if f := ask(100, 2, 30*time.Second); f.Class != events.Done || f.Result.Position < 100 {
		t.Errorf("%+v", f)
	}
	if f := ask(100, 3, 30*time.Second); f.Class != events.Done || f.Result.Position < 150 {
		t.Errorf("it changes over to the timeline, which is to be waited for: %+v", f)
	}
	if f := ask(100, 4, 100*time.Millisecond); f.Class != events.Unavailable || !strings.Contains(f.Why, "another timeline: 3, not 4") ||
		f.Result.Position != 0 {
		t.Errorf("%+v", f)
	}
	// Over 200 answers, 5 ms apart: longer than the timeout, which counts from the last progress.
	if f := ask(500, 3, time.Second); f.Class != events.Done {
		t.Errorf("a candidate that keeps receiving was given up: %+v", f)
	}
	if f := ask(1<<40, 3, 100*time.Millisecond); f.Class != events.Unavailable || !strings.Contains(f.Why, "has not flushed everything") ||
		f.Result.Position < 100 {
		t.Errorf("%+v", f)
	}
	srv.Close()
	if f := ask(1, 3, 100*time.Millisecond); f.Class != events.Unavailable || !strings.Contains(f.Why, "ask pg02") {
		t.Errorf("%+v", f)
	}
}

func TestAskPositionWaitsForTheLeaseOfARestartedCandidate(t *testing.T) {
	a := asker(t)
	var calls atomic.Int32
	steps := []struct{ own, published events.LeaseID }{{"", "old"}, {"new", "old"}, {"new", "new"}}
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		step := steps[min(int(calls.Add(1)), len(steps))-1]
		var s fsm.State
		s.Store.View.Members = []events.Member{{Name: "pg02", HandOff: step.published}}
		a.published.Store(&s)
		fmt.Fprintf(rw, `{"state":"running","xlog":{"received_location":9},"regent":{"lease_digest":%q}}`, scrub.Digest(step.own))
	}))
	defer srv.Close()
	act := fsm.AskPosition{Name: "pg02", APIURL: srv.URL, At: 9, Timeout: time.Minute}
	a.askPosition(t.Context(), fsm.Ordered{ID: events.ActionID{Seq: 1}, Action: act}, act)
	if got := int(calls.Load()); got != len(steps) {
		t.Errorf("it asked %d times, want %d", got, len(steps))
	}
}

func TestTheTimeForTheWayToAPeerIsNotOfferedToItsPostgres(t *testing.T) {
	hurried := make(chan bool, 1)
	peer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { hurried <- restclient.InHurry(r.Header) }))
	defer peer.Close()
	a, addr := asker(t), fsm.PeerAddr{Name: "pg02", APIURL: peer.URL}
	a.distances.expect(addr.Name) // it may be very far away
	for timeout, want := range map[time.Duration]bool{900 * time.Millisecond: true, time.Minute: false} {
		a.probePeers(t.Context(), fsm.Ordered{Action: fsm.ProbePeers{}}, fsm.ProbePeers{Peers: []fsm.PeerAddr{addr}, Timeout: timeout})
		if len(hurried) == 0 || <-hurried != want {
			t.Errorf("a probe of %s: want a request whose hurry is %t", timeout, want)
		}
	}
	a.awaitFormer(t.Context(), fsm.Call{After: &addr, Patience: time.Minute})
	if len(hurried) == 0 || !<-hurried {
		t.Error("the question about a callback waits for PostgreSQL")
	}
}
