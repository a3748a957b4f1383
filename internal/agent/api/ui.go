package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/explain/web"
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
	now.Streaming = c.state.Postgres.State.Streaming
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

// drawings caches the page for each time window.
type drawings struct {
	mu   sync.Mutex // held while a page is rendered
	last map[web.Window]drawing
}

type drawing struct {
	at       time.Time
	page     web.Page
	accounts []chronicle.Account
	history  chronicle.History
	// html has the page for each reason why a client may change nothing, and for none.
	html map[string][]byte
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
	refused := s.refuseBrowser(ctx, access, r)
	s.drawn.mu.Lock()
	defer s.drawn.mu.Unlock()
	d := s.drawn.last[window]
	if time.Since(d.at) > redrawAfter {
		d = s.draw(ctx, window, d.accounts)
		s.drawn.last[window] = d
	}
	if d.html[refused] == nil {
		d.page.Login, d.page.Certificate, d.page.Refused.Client = access.authOn, access.needsCert, refused
		html, err := d.page.HTML(d.history)
		if err != nil {
			s.log.Error("the page could not be rendered, please report", "err", err)
			return page(http.StatusInternalServerError)
		}
		d.html[refused] = html
	}
	return &reply{code: http.StatusOK, kind: "text/html; charset=utf-8", body: d.html[refused],
		headers: [][2]string{{"Content-Security-Policy", web.Policy()}, {"Cache-Control", "no-store"}}}
}

// draw collects all that the page shows.
func (s *Server) draw(ctx context.Context, window web.Window, before []chronicle.Account) drawing {
	d, since := drawing{page: web.Page{Window: window}, html: map[string][]byte{}}, s.wall().Add(-window.Length)
	var asking sync.WaitGroup
	asking.Go(func() { d.page.Health, d.page.Cluster = s.survey(ctx) })
	asking.Go(func() { d.page.Refused = s.refuseButtons(ctx) })
	d.accounts = s.gather(ctx, since, before)
	asking.Wait()
	d.page.State, d.history, d.at = s.agent.Snapshot(), chronicle.Merge(since, s.wall(), d.accounts), time.Now()
	return d
}

// refuseBrowser returns why the browser that asks for the page could change nothing, whatever its credentials, or "".
func (s *Server) refuseBrowser(ctx context.Context, a *access, r *request) string {
	fromPage := &request{method: http.MethodPost, conn: r.conn, host: r.host, header: http.Header{"Origin": {"http://" + r.host}}}
	return map[string]string{
		otherSite:     "without credentials or TLS, this member takes changes only from a page at an IP address or a member's host name",
		otherAddress:  "your address is not in restapi.allowlist",
		noCertificate: "changes need a client certificate, and your browser has shown none",
	}[a.refuseClient(ctx, fromPage, s.agent.Snapshot().Store.View.Members)]
}

// refuseButtons returns what this member would refuse now, for any client. It leaves out the checks that log in to a server.
func (s *Server) refuseButtons(ctx context.Context) web.Refusals {
	c := s.look(ctx)
	st := &c.state
	out := web.Refusals{Store: migratedAway(st.Store.View), Reinitialize: st.RefuseReinit(false)}
	if st.Store.DownSince != 0 || !st.Store.Known {
		out.Store = fmt.Sprintf("%s can't reach the store", st.Self)
	}
	inRole := st.Phase == fsm.Leading || st.Phase == fsm.Following || st.Phase == fsm.Relaying
	switch text := refuseRestart(&c); {
	case inRole && brieflyBusy(st): // a request waits for that
	case text != "" && !inRole && st.Phase != fsm.Restarting:
		out.Restart = fmt.Sprintf("%s %s", st.Self, story.Doing(st.Phase))
	case text == "" && st.Phase == fsm.Leading && c.live && (!c.leads() || st.ReadOnly()):
		out.Restart = fmt.Sprintf("%s could not start as the primary again", st.Self)
	default:
		out.Restart = s.opt.Secrets.Text(text)
	}
	return out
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
	body, err := restclient.Get(ctx, s.opt.Peers, m.APIURL, "/chronicle", "since="+since.UTC().Format(time.RFC3339))
	if err != nil {
		return chronicle.Account{}, err
	}
	return chronicle.Decode(m.Name, body, asked, s.wall())
}
