package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/restclient"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/web"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/survey"
)

const (
	// redrawAfter limits rendering the page to twice a second, however many clients watch it.
	redrawAfter = 500 * time.Millisecond
	// peerTimeout is how long the page waits for another member.
	peerTimeout = 1500 * time.Millisecond
)

// chronicle answers GET /chronicle with this member's account of a period, by default the last hour.
func (s *Server) chronicle(ctx context.Context, r *request) *reply {
	since, until := s.wall().Add(-time.Hour), s.wall()
	for name, into := range map[string]*time.Time{"since": &since, "until": &until} {
		if text, ok := r.param(name); ok {
			if *into, ok = readTime(text); !ok {
				return inText(http.StatusBadRequest, name+" must be a time like 2026-11-23T03:22:35Z, or seconds since 1970")
			}
		}
	}
	done, refusal := s.turnAtJournal(ctx)
	if refusal != nil {
		return refusal
	}
	defer done()
	account := s.account(since, until)
	body, err := json.Marshal(account)
	if err != nil || account.Silent != "" {
		return inText(http.StatusInternalServerError, "the journal can't be read")
	}
	return inJSON(http.StatusOK, body)
}

func (s *Server) account(since, until time.Time) chronicle.Account {
	c := s.fromSnapshot()
	now := &chronicle.Present{Time: s.wall(), Phase: c.state.Phase, Brief: s.brief(&c.state), Progress: s.opt.Progress()}
	if c.leads() {
		now.Lease = c.state.BeliefEnd().Sub(c.now)
	}
	a, err := s.opt.Book.Account(since, until, now)
	if err != nil {
		a.Present, a.Silent = now, err.Error()
	}
	a.Member = s.opt.Name
	return a
}

// drawings caches the rendered page for each time window.
type drawings struct {
	mu   sync.Mutex // held while a page is rendered
	last map[web.Window]drawing
}

type drawing struct {
	at       time.Time
	html     []byte
	accounts []chronicle.Account
}

// ui answers GET /ui. It doesn't ask the store, which may itself be the problem.
func (s *Server) ui(ctx context.Context, r *request) *reply {
	if s.opt.Journal == nil {
		return inText(http.StatusServiceUnavailable, "this member keeps no journal")
	}
	select {
	case s.watching <- struct{}{}:
		defer func() { <-s.watching }()
	default:
		return inText(http.StatusServiceUnavailable, "too many requests")
	}
	name, _ := r.param("last")
	window, access := web.WindowOf(name), s.serving.Load().access
	s.drawn.mu.Lock()
	defer s.drawn.mu.Unlock()
	d := s.drawn.last[window]
	if time.Since(d.at) > redrawAfter {
		since := s.wall().Add(-window.Length)
		var verdict health.Assessment
		var assessing sync.WaitGroup
		assessing.Go(func() { verdict = s.assess(ctx) })
		accounts := s.gather(ctx, since, d.accounts)
		assessing.Wait()
		html, err := web.Page{State: s.agent.Snapshot(), Health: verdict, Window: window, Login: access.authOn,
			Certificate: access.needsCert}.HTML(chronicle.Merge(since, s.wall(), accounts))
		if err != nil {
			s.log.Error("the page could not be rendered, please report", "err", err)
			return page(http.StatusInternalServerError)
		}
		d = drawing{time.Now(), html, accounts}
		s.drawn.last[window] = d
	}
	return &reply{code: http.StatusOK, kind: "text/html; charset=utf-8", body: d.html,
		headers: [][2]string{{"Content-Security-Policy", web.Policy()}, {"Cache-Control", "no-store"}}}
}

// gather collects the accounts of all members, including those that this member only remembers. For an unreachable
// member it keeps the previous account.
func (s *Server) gather(ctx context.Context, since time.Time, before []chronicle.Account) []chronicle.Account {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	peers := s.agent.Snapshot().Peers()
	accounts := make([]chronicle.Account, len(peers))
	var asking sync.WaitGroup
	for i, m := range peers {
		asking.Go(func() {
			a, err := s.accountOf(ctx, m, since)
			if err != nil {
				if j := slices.IndexFunc(before, func(a chronicle.Account) bool { return a.Member == m.Name }); j >= 0 {
					a = before[j]
				}
				a.Member, a.Present, a.Silent = m.Name, nil, chronicle.Silence(err)
			}
			accounts[i] = a
		})
	}
	asking.Wait()
	return append(accounts, s.account(since, s.wall()))
}

func (s *Server) accountOf(ctx context.Context, m events.Member, since time.Time) (chronicle.Account, error) {
	asked := s.wall()
	ctx = restclient.ToMember(s.toCluster(ctx), m.Name)
	body, err := survey.Get(ctx, s.opt.Peers, m.APIURL, "/chronicle", "since="+since.UTC().Format(time.RFC3339))
	if err != nil {
		return chronicle.Account{}, err
	}
	return chronicle.Decode(m.Name, body, asked, s.wall())
}
