package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
)

// Only 200 with exactly "Accepted" is a member's consent. An unreachable member costs the timeout, and doesn't delay
// the others.
func TestOnlyConsentIsConsent(t *testing.T) {
	release := make(chan struct{})
	replies := map[string]func(http.ResponseWriter, *http.Request){
		"accepts": func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			w.Header().Set("lsn", "77")
			var q FailsafeRequest
			name, password, _ := r.BasicAuth()
			if err != nil || json.Unmarshal(body, &q) != nil || r.Method != http.MethodPost || r.URL.Path != "/failsafe" ||
				q.Name != "pg01" || q.Slots["pg02"] != 7 || q.Regent.Member != "accepts" || q.Regent.TTLms != 5000 || name+password != "up" ||
				!strings.Contains(string(body), `"timeline":3`) {
				w.WriteHeader(http.StatusTeapot)
			}
			fmt.Fprint(w, "Accepted")
		},
		"leads":   func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "Running as a leader", 500) },
		"is off":  func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(502) },
		"rejects": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(401); fmt.Fprint(w, "Accepted") },
		"mumbles": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "Accepted, perhaps") },
		"says no": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") },
		"hangs":   func(_ http.ResponseWriter, r *http.Request) { <-release },
	}
	a := &Agent{mail: newMailbox(), opt: Options{
		Name: "pg01", Scope: "demo", Peers: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		Credentials: func() (string, string) { return "u", "p" },
	}}
	act := fsm.AskFailsafe{Timeline: 3, TTL: 5 * time.Second, Timeout: time.Second, Slots: []events.SlotAt{{Name: "pg02", LSN: 7}}}
	want := map[events.NodeName]bool{"nowhere": false, "nonsense": false}
	act.Members = []fsm.PeerAddr{{Name: "nowhere", APIURL: "http://127.0.0.1:1/patroni"}, {Name: "nonsense", APIURL: "::"}}
	for name, reply := range replies {
		s := httptest.NewServer(http.HandlerFunc(reply))
		defer s.Close()
		act.Members = append(act.Members, fsm.PeerAddr{Name: events.NodeName(name), APIURL: s.URL + "/patroni"})
		want[events.NodeName(name)] = name == "accepts"
	}
	defer close(release)
	began := time.Now()
	a.askFailsafe(t.Context(), fsm.Ordered{ID: events.ActionID{Seq: 9}, Action: act}, act)
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("asking took %v", took)
	}
	for _, heard := range a.mail.take() {
		ev, answered := heard.(events.FailsafeAnswered)
		if !answered {
			continue // the outcome
		}
		if ev.Accepted != want[ev.Member] || ev.Accepted == (ev.Why != "") || ev.Accepted != (ev.Position == 77) || ev.ID.Seq != 9 {
			t.Errorf("%+v", ev)
		}
		delete(want, ev.Member)
	}
	if len(want) != 0 {
		t.Errorf("no answer noted for %v", want)
	}
}

// A promise that can't be written to disk is not sent, even though the state machine has accepted it.
func TestAPromiseThatIsNotOnDiskIsNone(t *testing.T) {
	j, _, err := journal.Open(t.TempDir(), journal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	a := &Agent{opt: Options{Journal: j}, answers: answers{waiting: map[string]chan Answer{}}}
	give := func() Answer {
		ch := make(chan Answer, 1)
		a.answers.waiting["q"] = ch
		a.giveDurably(t.Context(), fsm.Respond{ID: "q", OK: true, Text: "Accepted", Durable: true})
		return <-ch
	}
	// The journal's writer isn't running, as with a hanging disk.
	if ans := give(); ans.OK || !strings.Contains(ans.Text, "can't be written to disk") {
		t.Errorf("answered %+v", ans)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	if ans := give(); !ans.OK || ans.Text != "Accepted" {
		t.Errorf("answered %+v", ans)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
