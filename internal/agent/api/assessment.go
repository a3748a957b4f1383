package api

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/health"
)

// reassessAfter limits the requests to the other members to two a second, however many clients ask.
const reassessAfter = 500 * time.Millisecond

// assessments caches the last assessment.
type assessments struct {
	mu   sync.Mutex // held while an assessment is made
	at   time.Time
	last health.Assessment
	from health.Cluster
	// missedSince is when the current leader was first found unreachable, or zero if the last assessment reached it.
	missedSince time.Time
}

// report answers GET /report.
func (s *Server) report(ctx context.Context, _ *request) *reply { return s.encoded(s.ownReport(ctx)) }

// assessment answers GET /assessment, with 200 whatever the verdict.
func (s *Server) assessment(ctx context.Context, _ *request) *reply { return s.encoded(s.assess(ctx)) }

func (s *Server) encoded(v any) *reply {
	body, err := json.Marshal(v)
	if err != nil {
		s.log.Error("an answer could not be encoded", "err", err)
		return page(http.StatusInternalServerError)
	}
	return inJSON(http.StatusOK, body)
}

// ownReport returns this member's report. Secrets are removed, so an assessment built from such reports has none
// either.
func (s *Server) ownReport(ctx context.Context) health.Report {
	confirming, cancel := context.WithTimeout(ctx, reportWithin)
	defer cancel()
	certificates := s.opt.Certificates() // first, because it may wait, and the WAL positions must be fresh
	decided := s.agent.Snapshot()
	c := s.look(ctx)
	r, b := scrub.Messages(s.opt.Secrets, health.ReportOf(&c.state, c.live)), scrub.Messages(s.opt.Secrets, s.brief(&c.state))
	r.Member, r.Doing, r.Reason, r.Leads, r.Failsafe = s.opt.Name, b.What, b.Why, c.leads(), c.state.FailsafeActive(c.now)
	r.Activity, r.Own.Cause = b.Activity(), s.opt.Secrets.Text(r.Own.Cause)
	pg := c.state.Postgres.State
	r.Unconfirmed = r.Primary && s.staysStuck(confirming, pg, func(now events.PostgresState) bool { return health.Awaits(now, pg.Position) })
	r.ReplayStands = r.Answers && s.staysStuck(confirming, pg, func(now events.PostgresState) bool {
		return health.ShouldReplay(now) && now.Replayed == pg.Replayed
	})
	if at := max(c.state.Store.Read, c.state.Lease.Sent); at != 0 {
		r.StoreHeard = c.now.Sub(at)
	}
	r.Certificates, r.Poolers, r.Plan = certificates, s.knownPoolers(), s.opt.Plan()
	r.Planned, r.PlannedAge = s.opt.Planned.Recent(c.now)
	r.Remote = restclient.BootstrapRemote([]byte(c.state.Settings.BootstrapConfig))
	r.Rejected = s.rejectedParameters(c.state.Store.View)
	if s.opt.Disks != nil {
		r.Disks = s.opt.Disks()
	}
	if s.opt.Backups != nil {
		r.Backups = s.opt.Backups(c.state.Store.DownSince == 0 && r.StoreHeard != 0)
	}
	if s.opt.Catalog != nil {
		r.Import, r.Sessions = s.opt.Catalog()
	}
	if s.opt.StoreDown != nil {
		r.StoreDown = s.opt.StoreDown()
		for i, server := range r.StoreDown {
			r.StoreDown[i].Why = s.opt.Secrets.Text(server.Why)
		}
	}
	if s.opt.StoreVoters != nil {
		r.StoreVoters = s.opt.StoreVoters()
	}
	if b.Code != "" {
		r.Trouble = health.Trouble{Code: b.Code, Kind: troubleKind(b.Code, decided, &c.state), Cause: b.Why, Remedy: b.Do}
		if b.Code == health.StoreUnreachable || r.Trouble.Kind == health.LacksData { // the last decision adds nothing
			r.Trouble.Cause = s.opt.Secrets.Text(health.TroubleOf(&c.state).Cause)
		}
	}
	if a := c.state.Postgres.State.Archive; a.Waiting > 0 {
		r.Key.Archive, r.ArchiveWait = scrub.Messages(s.opt.Secrets, a), max(s.wall().Sub(time.Unix(a.Since, 0)), 0)
	}
	if s.opt.Readiness != nil {
		r.Readiness = new(s.opt.Readiness())
		if limits := r.Readiness.Ages; limits != nil && r.Answers {
			r.Capacity.MaxSenders, r.Capacity.MaxSlots = limits.MaxSenders, limits.MaxSlots
		}
		r.Readiness.Findings = slices.Clone(r.Readiness.Findings)
		for i, f := range r.Readiness.Findings {
			r.Readiness.Findings[i].Cause, r.Readiness.Findings[i].Remedy = s.opt.Secrets.Text(f.Cause), s.opt.Secrets.Text(f.Remedy)
		}
	}
	return r
}

// troubleKind returns the kind of the trouble with that code. decided is the state of the last decision, and now is that
// state with a fresh observation of PostgreSQL.
func troubleKind(code health.Code, decided, now *fsm.State) health.TroubleKind {
	switch t := health.TroubleOf(now); {
	case t.Code != code:
		return ""
	case code == health.NotStreaming && t.Cause == "" && decided.Postgres.State.Streaming:
		return health.JustStopped
	default:
		return t.Kind
	}
}

// rejectedParameters returns those that the agent or PostgreSQL rejects, without secrets.
func (s *Server) rejectedParameters(view events.ClusterView) []health.Rejection {
	all := slices.Clone(s.refusals.of(view.Config.Raw))
	if s.opt.Rejections != nil {
		for _, r := range s.opt.Rejections() {
			all = append(all, health.Rejection(r))
		}
	}
	for i, r := range all {
		all[i].Value, all[i].Reason = s.opt.Secrets.Text(r.Value), s.opt.Secrets.Text(r.Reason)
		if r.Instead != nil {
			all[i].Instead = new(s.opt.Secrets.Text(*r.Instead))
		}
	}
	return all
}

// refusals caches the refused parameters of the last dynamic configuration, which may be costly to parse.
type refusals struct {
	mu    sync.Mutex
	raw   []byte
	found []health.Rejection
}

func (r *refusals) of(raw []byte) []health.Rejection {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !bytes.Equal(r.raw, raw) {
		r.raw, r.found = raw, restclient.RefusedParameters(raw)
	}
	return r.found
}

// confirmWithin is how long a standby may take to confirm or replay some WAL before it counts as stuck.
const confirmWithin = time.Second

// reportWithin allows for two looks at a busy server. Whoever asks for a report waits two seconds.
const reportWithin = 2*busyTimeout + confirmWithin/10

// staysStuck reports whether PostgreSQL stays stuck for confirmWithin, or until ctx ends. A single observation can't tell that
// apart from WAL in transit.
func (s *Server) staysStuck(ctx context.Context, pg events.PostgresState, stuck func(events.PostgresState) bool) bool {
	for until, seenAgain := time.Now().Add(confirmWithin), false; stuck(pg); seenAgain = true {
		if time.Now().After(until) {
			return true
		}
		routines.Pause(ctx, confirmWithin/20)
		c := s.look(ctx)
		pg = c.state.Postgres.State
		if !c.live {
			return seenAgain && ctx.Err() != nil // otherwise the next report shows that PostgreSQL doesn't answer
		}
	}
	return false
}

// assess collects the reports of all members. It doesn't ask the store, which may itself be the problem.
func (s *Server) assess(ctx context.Context) health.Assessment {
	verdict, _ := s.survey(ctx)
	return verdict
}

// survey is assess, and also returns what the assessment was made from.
func (s *Server) survey(ctx context.Context) (health.Assessment, health.Cluster) {
	s.assessed.mu.Lock()
	defer s.assessed.mu.Unlock()
	if time.Since(s.assessed.at) <= reassessAfter {
		return s.assessed.last, s.assessed.from
	}
	ctx = context.WithoutCancel(ctx) // the result is shared with other clients; each request has its own timeout
	// WAL positions are compared, so take the view first, and all reports at the same time.
	st := s.agent.Snapshot()
	var own health.Report
	var reporting sync.WaitGroup
	reporting.Go(func() { own = s.ownReport(ctx) })
	reports := restclient.Survey(s.toCluster(ctx), s.opt.Peers, st.Peers())
	reporting.Wait()
	c := health.Cluster{Scope: s.opt.Scope, View: st.Store.View, Reports: append(reports, own)}
	if st.Store.DownSince != 0 {
		c.StoreError = st.Store.Why
	}
	c.LeaderMissed = s.assessed.missed(c)
	s.assessed.last, s.assessed.from, s.assessed.at = health.Assess(c), c, time.Now()
	return s.assessed.last, c
}

// forgetAfter resets missedSince after a gap between assessments, because the leader may have answered in that gap.
const forgetAfter = 10 * time.Second

// missed returns how long the leader has been unreachable. It is used to estimate the rest of the leader's lease, which
// the store doesn't reveal.
func (a *assessments) missed(c health.Cluster) time.Duration {
	leader := c.View.Leader.Name
	switch {
	case !slices.ContainsFunc(c.Reports, func(r health.Report) bool { return r.Member == leader && r.Unreachable != "" }):
		a.missedSince = time.Time{}
		return 0
	case a.missedSince.IsZero() || a.last.Leader != leader || time.Since(a.at) > forgetAfter:
		a.missedSince = time.Now()
	}
	return time.Since(a.missedSince)
}
