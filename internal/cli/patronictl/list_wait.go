package patronictl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
)

const (
	// If the store has not answered after askMembersAfter, list asks the members too. After storeWait it shows what they
	// have said. The difference is the time that a member has for its report.
	askMembersAfter = 500 * time.Millisecond
	storeWait       = 2500 * time.Millisecond
)

// listing shows one cluster, once or repeatedly.
type listing struct {
	app     *session.App
	name    string
	options listOptions
	session *session.Session // nil until the store has been opened
}

func (l *listing) close() {
	if l.session != nil {
		l.session.Close()
	}
}

// show prints the cluster as the store has it. If the store takes too long, it prints what the members say.
func (l *listing) show(ctx context.Context) error {
	began := time.Now()
	var c session.Cluster
	var err error
	var stale atomic.Pointer[session.Cluster]
	var reading sync.WaitGroup
	defer reading.Wait()
	pending, stop := context.WithCancel(ctx) // it ends with the read
	defer stop()
	reading.Go(func() {
		defer stop()
		if l.session == nil {
			l.session, err = l.app.Open(pending, l.name)
		}
		if err == nil {
			c, err = l.session.LookWith(pending, func(c session.Cluster) { stale.Store(&c) })
		}
	})
	var said *hearsay
	if routines.Wait(pending, askMembersAfter) == nil && !l.app.AsPatronictl() {
		said = l.askMembers(ctx, stale.Load())
	}
	slow := said != nil && said.heardStoreSince(began)
	if said != nil && !slow && routines.Wait(pending, storeWait-time.Since(began)) == nil && pending.Err() == nil &&
		(l.options.format == "pretty" || stale.Load() != nil || said.storeFails()) { // a script can't be told that the store is in doubt
		stop()
		return l.showHearsay(said, stale.Load() != nil, nil)
	}
	reading.Wait()
	switch {
	case ctx.Err() != nil:
		return cmp.Or(err, ctx.Err())
	case said != nil && (errors.Is(err, dcs.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)):
		if slow {
			err = nil
		}
		return l.showHearsay(said, false, err)
	case err != nil:
		tellHealthWithoutStore(ctx, l.app, l.name, l.options)
		return err
	case said != nil && stale.Load() != nil && len(c.Members) == 0 && said.storeFails():
		return l.showHearsay(said, true, nil)
	}
	l.app.Printf("%s", memberTable(l.session, c, l.options))
	if !tellsHealth(l.app, l.options) {
		return nil
	}
	if said != nil && said.covers(c) && said.missesSome() { // asking again would take as long again
		c.Status.Optime = min(c.Status.Optime, said.cluster().Status.Optime) // a position newer than the reports would show a lag
		tellHealth(l.app, c, health.Assess(c.With(said.reports)))
		return nil
	}
	verdict := health.Assess(l.session.Surveyed(ctx, c))
	if ctx.Err() == nil {
		tellHealth(l.app, c, verdict)
	}
	return nil
}

// hearsay is what the members say, with the last view of the store that this host could get.
type hearsay struct {
	config  *config.Config
	last    session.Cluster
	asked   time.Time
	reports []health.Report
}

// askMembers asks the members that a stale view or this host's journal knows. It returns nil if none is known. It also
// does if none answers, unless they are the store's servers.
func (l *listing) askMembers(ctx context.Context, stale *session.Cluster) *hearsay {
	a := l.app
	cfg, err := a.Load()
	if err != nil || a.Env.Client == nil {
		return nil
	}
	client, err := a.Env.Client(cfg.Ctl)
	if err != nil {
		return nil
	}
	h := &hearsay{config: cfg}
	var members []events.Member
	if stale != nil && len(stale.Members) > 0 { // a voter that has started without a majority has an empty copy
		h.last, members = *stale, stale.Members
	} else if state, ok := story.LastState(cfg.Regent.JournalDir); ok && state.Scope == cfg.Scope && a.NamesOwnStore(cfg, l.name) {
		h.last = session.Cluster{ClusterView: state.Store.View, Name: cfg.Scope}
		if id := cmp.Or(state.Memory.System, state.Postgres.State.Data.SystemID); id != "" && len(h.last.Members) == 0 {
			h.last.Initialize = events.Initialize{Version: 1, SystemID: id} // the agent has yet to read the store, but the cluster exists
		}
		h.last.Dynamic, _ = pyfmt.Parse(h.last.Config.Raw) // without it the table shows no modes
		members = append(state.Peers(), events.Member{Name: state.Self, APIURL: cfg.REST.URL()})
	}
	h.asked, h.reports = time.Now(), restclient.Survey(restclient.ToCluster(ctx, h.last.Name, nil), client, members)
	if len(members) == 0 || !h.answered() && cfg.Store != "raft" {
		return nil
	}
	return h
}

func (h *hearsay) answered() bool {
	return slices.ContainsFunc(h.reports, func(r health.Report) bool { return r.Unreachable == "" })
}

// storeFails reports whether a member can't reach the store either, or no member answers.
func (h *hearsay) storeFails() bool {
	return !h.answered() || slices.ContainsFunc(h.reports, func(r health.Report) bool { return r.Trouble.Code == health.StoreUnreachable })
}

func (h *hearsay) missesSome() bool {
	return slices.ContainsFunc(h.reports, func(r health.Report) bool { return r.Unreachable != "" })
}

// heardStoreSince reports whether a member has had an answer from the store since then. If so, the store is only slow.
func (h *hearsay) heardStoreSince(t time.Time) bool {
	return slices.ContainsFunc(h.reports, func(r health.Report) bool { return r.StoreHeard > 0 && h.asked.Add(-r.StoreHeard).After(t) })
}

// covers reports whether every member of a view was asked.
func (h *hearsay) covers(c session.Cluster) bool {
	return !slices.ContainsFunc(c.Members, func(m events.Member) bool {
		return !slices.ContainsFunc(h.reports, func(r health.Report) bool { return r.Member == m.Name })
	})
}

// showHearsay prints what the members say. A store that has only not answered yet may be slow, and that is no failure of
// the command. It fails if the store has returned an error, or if the members can't reach it and it gave no copy.
func (l *listing) showHearsay(h *hearsay, copied bool, failure error) error {
	a, c := l.app, h.cluster()
	all := c.With(h.reports)
	all.StoreWaited, all.View.Status.Optime = storeWait, h.last.Status.Optime // a failover goes by the stored position
	if failure == nil && !copied && h.storeFails() {
		failure = fmt.Errorf("read cluster %s: no answer from the store within %s", c.Name, storeWait)
	}
	if failure != nil {
		all.StoreError = failure.Error()
	}
	a.Env.Log.Warn("The table shows what the members say, not what is in the store")
	a.Printf("%s", memberTable(&session.Session{App: a, Legacy: config.OldWords(h.config.Regent.Compat)}, c, l.options))
	if tellsHealth(a, l.options) {
		tellHealth(a, c, health.Assess(all))
	}
	return failure
}

// cluster returns the last view with each member's own report in the place of its key.
func (h *hearsay) cluster() session.Cluster {
	c := h.last
	c.All, c.Members, c.Status.Optime = nil, nil, 0
	for _, r := range h.reports {
		known, listed := h.last.Member(r.Member)
		m := session.Member{Member: r.Key, Doc: pyjson.Object()}
		switch {
		case r.Unreachable != "" && !listed:
			continue
		case r.Unreachable != "":
			m.Member = events.Member{Name: r.Member, ConnURL: known.ConnURL, Site: known.Site, State: "unknown"}
		case r.Leads:
			c.Leader.Name, c.Status.Optime = r.Member, r.Position
		}
		m.Name, m.XLogLocation = r.Member, r.Position
		m.Doc.Set("receive_lsn", pyjson.Uint(uint64(r.Position)))
		m.Doc.Set("replay_lsn", pyjson.Uint(uint64(r.Replayed)))
		for field, raw := range map[string][]byte{"tags": m.Tags.Raw, "pending_restart_reason": m.PendingReason} {
			if value, err := pyfmt.Parse(raw); err == nil {
				m.Doc.Set(field, value)
			}
		}
		if up, ok := m.Upstream(); ok {
			m.Host, m.Port = up.Host, up.Port
		}
		c.All, c.Members = append(c.All, m), append(c.Members, m.Member)
	}
	slices.SortFunc(c.All, func(x, y session.Member) int { return cmp.Compare(x.Name, y.Name) })
	return c
}
