package link

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
)

func leaderOn(b *Board) string {
	if now, _ := b.Read(); now.Leader != nil {
		return string(now.Leader.Name)
	}
	return "-"
}

// A step is a member, what it says, and who leads then. It serves on a timeline, in the run of its postmaster that a letter
// names; 0 means that it doesn't serve, and ? that it is lost.
func TestClientsNeverGoBackToADeposedPrimary(t *testing.T) {
	for name, story := range map[string]string{
		"the successor restarts, and the cluster is restored": "a 1 a, b 2 b, a 1 b, b 0 -, a 0 -, a 1 a, b 1 -",
		"the two are never heard at once":                     "a 1x a, a ? -, b 2x b, b ? -, a 1x -, b 2x b",
		"the former one locks its agent out":                  "a 1x a, b 2x b, b ? -, a 1 -, a 1x -",
		"an upgrade is missed":                                "a 1x a, b 2x b, a ? b, b ? -, a 1y a",
		"the timeline falls":                                  "a 5x a, a ? -, b 1x b",
		"a standby cluster changes its leader twice":          "a 1x a, a ? -, b 1x b, b 0 -, a 1x a",
		"an earlier release returns after an upgrade":         "a 1 a, a ? -, b 2 b, b 0 -, a 1 a",
	} {
		b := NewBoard(Report{})
		for i, step := range strings.Split(story, ", ") {
			word := strings.Fields(step)
			who, says := word[0], word[1]
			if says == "?" {
				b.Lost(who)
			} else {
				b.Post(who, Notice{Name: events.NodeName(who), Serves: says != "0", Timeline: events.Timeline(says[0] - '0'), Started: says[1:]})
			}
			if got := leaderOn(b); got != word[2] {
				t.Errorf("%s: after step %d (%s) %s leads", name, i+1, step, got)
			}
		}
	}
}

// patroni answers like a member that offers no link.
type patroni struct {
	self      atomic.Value // the status of /leader, the state, the role, the scope, and a Regent's phase
	storeDown atomic.Bool
	away      atomic.Bool
	listings  atomic.Int64
}

func (p *patroni) RoundTrip(r *http.Request) (*http.Response, error) {
	w, self := httptest.NewRecorder(), strings.Fields(p.self.Load().(string))
	switch {
	case p.away.Load():
		return nil, syscall.ECONNREFUSED
	case r.Method == http.MethodPost:
		w.WriteHeader(http.StatusNotImplemented)
	case r.URL.Path == "/cluster" && !p.storeDown.Load():
		p.listings.Add(1)
		fmt.Fprint(w, `{"members": [{"name": "a", "api_url": "http://a:8008/patroni", "host": "db", "port": 5433}]}`)
	default:
		if r.URL.Path != "/leader" || self[0] != "200" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, `{"state": %q, "role": %q, "timeline": 1, "patroni": {"scope": %q}, "regent": {"phase": %q}}`,
			self[1], self[2], self[3], strings.Join(self[4:], ""))
	}
	return w.Result(), nil
}

func TestAMemberThatOffersNoLinkIsPolled(t *testing.T) {
	for _, router := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p, b := &patroni{}, NewBoard(Report{Scope: "shop", Router: router})
			p.self.Store("200 running primary another")
			l := &Links{Board: b, Log: slog.New(slog.DiscardHandler), Access: func() Access {
				return Access{Members: []string{"http://a:8008"}, Client: &http.Client{Transport: p}}
			}}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() { l.Run(ctx) })
			expect := func(self string, within time.Duration, want string) {
				t.Helper()
				p.self.Store(self)
				<-time.After(within + time.Millisecond)
				if got := leaderOn(b); got != want {
					t.Errorf("%s: %s leads", self, got)
				}
			}
			expect("200 running primary another", time.Second, "-")
			expect("200 running replica shop", time.Minute, "-") // it has the lock, and is not promoted yet
			if n := p.listings.Load(); n > 8 {
				t.Errorf("the store was read %d times in a minute", n)
			}
			expect("200 running master shop", seekEvery, "a")
			if now, _ := b.Read(); now.Leader.Host != "db" || now.Leader.Port != 5433 {
				t.Errorf("the leader: %+v", now.Leader)
			}
			p.storeDown.Store(true)
			expect("200 running primary shop", time.Minute, "a")
			expect("200 unknown primary shop", pollEvery, "a") // the agent can't log in
			expect("200 starting primary shop leading", pollEvery, "a")
			expect("200 starting primary shop", pollEvery, "-")
			expect("200 unknown demoted shop", pollEvery, "-")
			expect("503 unknown primary shop", pollEvery, "-")
			expect("200 stopping primary shop", pollEvery, "-")
			expect("503 running primary shop", pollEvery, "-")
			expect("200 running standby_leader shop", seekEvery, "a")
			for range 3 { // the agent is away for a moment, as at the end of a major upgrade or a restore
				p.away.Store(true)
				expect("200 running primary shop", pollEvery, "-")
				p.away.Store(false)
				expect("200 running primary shop", reconnectAfter, "a")
			}
		})
	}
}
