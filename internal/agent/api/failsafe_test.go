package api

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

const (
	byPatroni = `{"name":"pg01","conn_url":"postgres://h:5432/postgres","api_url":"http://h:8008/patroni","slots":{"pg00":83886080}}`
	byRegent  = `{"name":"pg01","conn_url":"","api_url":"","slots":{},"regent":{"scope":"demo","member":"pg00","ttl_ms":5000}}`
)

// A failsafe request gets Patroni's answers, whether it comes from Patroni or Regent. Only the state machine's consent
// looks like consent.
func TestAPrimaryWithoutTheStoreIsAnswered(t *testing.T) {
	for name, c := range map[string]struct {
		body string
		off  bool
		ok   bool
		text string
		err  error
		code int
		want string
		ttl  time.Duration
		tl   events.Timeline
	}{
		"Patroni asks": {body: byPatroni, ok: true, text: "Accepted", code: 200, want: "Accepted"},
		"Regent asks":  {body: byRegent, ok: true, text: "Accepted", code: 200, want: "Accepted", ttl: 5 * time.Second},
		"with its timeline": {body: strings.Replace(byRegent, "5000", `5000,"timeline":3`, 1), text: "no", code: 500,
			ttl: 5 * time.Second, tl: 3},
		"its slots are invalid": {body: strings.Replace(byPatroni, "83886080", "-1", 1), ok: true, text: "Accepted", code: 200,
			want: "Accepted"},
		"we are a primary":           {body: byPatroni, text: "Running as a leader", code: 500, want: "Running as a leader"},
		"the mode is off":            {body: byPatroni, off: true, code: 502},
		"the machine doesn't answer": {body: byPatroni, err: errors.New("busy"), code: 503},
		"another member is meant":    {body: strings.Replace(byRegent, "pg00", "pg09", 1), code: 421, want: "This is pg00 of demo"},
		"another cluster is meant":   {body: strings.Replace(byRegent, "demo", "other", 1), code: 421, want: "This is pg00 of demo"},
		"for ever":                   {body: strings.Replace(byRegent, "5000", "500000000", 1), code: 400},
		"for no time":                {body: strings.Replace(byRegent, "5000", "0", 1), code: 400},
		"no name":                    {body: `{"slots":{}}`, code: 400},
		"no JSON":                    {body: `Accepted`, code: 400},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.agent.change(func(s *fsm.State) { s.Settings.Failsafe = !c.off })
				var asked *events.FailsafeAsked
				w.ask = func(_ context.Context, ev events.Event) (bool, string, error) {
					q := ev.(events.FailsafeAsked)
					asked = &q
					return c.ok, c.text, c.err
				}
				out := w.do(w.t.Context(), "POST", "/failsafe", c.body)
				if out.code != c.code || c.want != "" && string(out.body) != c.want {
					t.Fatalf("%d %s, want %d %s", out.code, out.body, c.code, c.want)
				}
				if c.code != 200 && strings.Contains(string(out.body), "Accepted") {
					t.Errorf("a refusal says %q", out.body)
				}
				switch heard := c.ok || c.text != "" || c.err != nil; {
				case heard != (asked != nil):
					t.Errorf("the machine was asked: %+v", asked)
				case heard && (asked.From != "pg01" || asked.TTL != c.ttl || asked.Timeline != c.tl):
					t.Errorf("the machine was asked %+v", asked)
				case heard && (c.body == byPatroni) != reflect.DeepEqual(asked.Slots, &events.SlotPositions{{Name: "pg00", LSN: 83886080}}):
					t.Errorf("the machine was told of the slots %+v", asked.Slots)
				}
			})
		})
	}
}

// GET /failsafe shows whom a primary would ask.
func TestTheFailsafeKeyIsShown(t *testing.T) {
	bubble(t, func(w *world) {
		if out := w.do(w.t.Context(), "GET", "/failsafe", ""); out.code != 502 {
			t.Errorf("without a key: %d", out.code)
		}
		w.agent.change(func(s *fsm.State) {
			s.Store.View.Failsafe = events.Failsafe{Version: 3, Members: []events.FailsafeMember{
				{Name: "pg00", APIURL: "http://a:8008/patroni"}, {Name: "pg01", APIURL: "http://b:8008/patroni"},
			}}
		})
		wantReply(t, w.do(w.t.Context(), "GET", "/failsafe", ""), 200, `{"pg00": "http://a:8008/patroni", "pg01": "http://b:8008/patroni"}`)
	})
}

// Active failsafe mode is shown where Patroni's users expect it, on the primary and on each member that has given it a
// promise.
func TestFailsafeModeAtWorkIsShown(t *testing.T) {
	for name, change := range map[string]func(*fsm.State){
		"primary": func(s *fsm.State) {
			s.Phase, s.Settings.Failsafe, s.Holder.Revision = fsm.Leading, true, 5
			s.Failsafe.Since, s.Failsafe.Until = nowMono-1, nowMono.Add(time.Second)
		},
		"member": func(s *fsm.State) {
			s.Failsafe.Promise = fsm.FailsafePromise{To: "pg01", Until: nowMono.Add(time.Second), TTL: time.Second}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				shown := func() (document, metric bool) {
					out := w.do(w.t.Context(), "GET", "/patroni", "")
					page := w.do(w.t.Context(), "GET", "/metrics", "")
					return strings.Contains(string(out.body), `"failsafe_mode_is_active": true`),
						strings.Contains(string(page.body), `patroni_failsafe_mode_is_active{scope="demo",name="pg00"} 1`)
				}
				if d, m := shown(); d || m {
					t.Errorf("before: %v %v", d, m)
				}
				w.agent.change(change)
				if d, m := shown(); !d || !m {
					t.Errorf("at work: %v %v", d, m)
				}
			})
		})
	}
}

// Health checks follow the local lease deadline, also when promises extend it. Load balancers keep sending writes to
// the primary and reads to the other members, although the store has been unreachable for longer than ttl.
func TestHealthChecksHoldInFailsafeMode(t *testing.T) {
	server := events.PostgresState{Running: true, Ready: true, PID: 7, Timeline: 1, Data: events.DataDir{Content: events.DataCluster}}
	standby := server
	standby.InRecovery, standby.Streaming, standby.Replayed, standby.Received = true, true, 50, 50
	for name, c := range map[string]struct {
		path   string
		server events.PostgresState
		change func(*fsm.State)
	}{
		"a primary": {"/primary", server, func(s *fsm.State) {
			s.Phase, s.Settings.Failsafe, s.Holder.Revision = fsm.Leading, true, 5
			s.Failsafe.Since, s.Failsafe.Until = nowMono-1, nowMono.Add(time.Second)
		}},
		"a member": {"/readiness", standby, func(s *fsm.State) {
			s.Phase = fsm.Following
			s.Failsafe.Promise = fsm.FailsafePromise{To: "pg01", Until: nowMono.Add(time.Second), TTL: time.Second}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.agent.server = c.server
				w.agent.change(func(s *fsm.State) {
					s.Holder, s.Lease, s.Settings.TTL = fsm.Holder{}, fsm.Lease{}, 5*time.Second
					s.Postgres.Known, s.Postgres.State = true, c.server
					s.Store.Known, s.Store.DownSince = true, nowMono.Add(-time.Minute)
				})
				if out := w.do(w.t.Context(), "GET", c.path, ""); out.code != 503 {
					t.Errorf("without promises: %d", out.code)
				}
				w.agent.change(c.change)
				if out := w.do(w.t.Context(), "GET", c.path, ""); out.code != 200 {
					t.Errorf("with promises: %d %s", out.code, out.body)
				}
			})
		})
	}
}

// withPods is a store on which each member's pod has the UID "new-" and its name.
type withPods struct{ dcs.Store }

func (withPods) Instance(member events.NodeName) string { return "new-" + string(member) }

func TestAReplacedPodGetsNoPromise(t *testing.T) {
	bubble(t, func(w *world) {
		w.agent.change(func(s *fsm.State) { s.Settings.Failsafe = true })
		w.ask = func(_ context.Context, ev events.Event) (bool, string, error) {
			standby := fsm.State{Self: "pg00", Phase: fsm.Following, Postgres: fsm.Postgres{Known: true}}
			standby.Settings.Failsafe = true
			_, d := fsm.New().Step(standby, events.Entry{Seq: 1, Event: ev})
			answer := d.Actions[0].Action.(fsm.Respond)
			return answer.OK, answer.Text, nil
		}
		w.server.opt.Store = withPods{w.client}
		for instance, want := range map[string]int{"new-pg01": 200, "": 200, "old-pg01": 409} {
			body := strings.Replace(byRegent, "5000", `5000,"instance":"`+instance+`"`, 1)
			if out := w.do(w.t.Context(), "POST", "/failsafe", body); out.code != want {
				t.Errorf("%q: %d %s, want %d", instance, out.code, out.body, want)
			}
		}
	})
}

func TestFailsafeModeAndItsMembersAreMetrics(t *testing.T) {
	bubble(t, func(w *world) {
		for _, c := range []struct{ enabled, member int }{{0, 0}, {1, 0}, {1, 1}, {0, 1}} {
			w.agent.change(func(s *fsm.State) {
				s.Settings.Failsafe = c.enabled == 1
				s.Store.View.Failsafe.Members = []events.FailsafeMember{{Name: "pg01"}, {Name: "pg00"}}[:1+c.member]
			})
			wantMetric(w, "patroni_failsafe_mode_enabled", c.enabled)
			wantMetric(w, "patroni_failsafe_member", c.member)
		}
	})
}
