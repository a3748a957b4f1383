package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

// readWithin is how long a request waits for its turn to read the journal. Answers are computed one at a time, so that
// many clients can't use up the agent's CPU.
const readWithin = 2 * time.Second

// why answers GET /why with the current decision, its reason, and the rejected alternatives. With ?at=, in RFC 3339 or
// seconds since 1970, it answers for that time.
func (s *Server) why(ctx context.Context, r *request) *reply {
	now := s.wall()
	at := now
	var verdict health.Assessment
	var failover *story.Failover
	var outage *story.Outage
	text, asked := r.param("at")
	if asked {
		var ok bool
		if at, ok = readTime(text); !ok {
			return inText(http.StatusBadRequest, "at must be a time like 2026-11-23T03:22:35Z, or seconds since 1970")
		}
	} else {
		s.opt.Vitals.SettleStandstill(ctx, s.agent.Snapshot().Postgres.State.PID) // for brief
		var asking sync.WaitGroup
		asking.Go(func() { failover, outage = s.recentOutages(ctx) })
		verdict = s.assess(ctx)
		asking.Wait()
	}
	done, refusal := s.turnAtJournal(ctx)
	if refusal != nil {
		return refusal
	}
	defer done()
	ask := story.Ask
	if !asked {
		ask = story.AskNow
	}
	answer, err := ask(s.opt.Journal.Dir(), at)
	if err != nil {
		s.log.Warn("the journal could not be read for a client", "err", err)
		return inText(http.StatusInternalServerError, "the journal can't be read")
	}
	state := s.agent.Snapshot()
	switch under, last := s.quiet(); {
	case !asked:
		answer.Brief = s.brief(state)
		if p := s.opt.Progress(); p != nil {
			answer.Brief.Why += " (" + withoutGoneSource(*p, state, verdict).String() + ")"
		}
		answer.Brief = answer.Brief.Within(state.Self, verdict)
		answer.Health, answer.Failover, answer.Outage = &verdict, failover, outage
		answer.Continue(state.Self, state.Last, under, last)
	case under.Count > 0 && !at.Before(time.Unix(0, under.Since)):
		// The time lies in the current quiet stretch.
		answer.Continue(state.Self, state.Last, under, last)
		answer.Now = false
	}
	return s.encoded(answer)
}

// withoutGoneSource removes the rate and the estimate of a copy whose source doesn't answer. The copy itself may notice that late.
func withoutGoneSource(p pgmgr.Progress, s *fsm.State, verdict health.Assessment) pgmgr.Progress {
	source := s.Rejoin.Source
	if s.Phase == fsm.Cloning && source != "" && slices.ContainsFunc(verdict.Problems, func(x health.Problem) bool {
		return x.Code == health.MemberUnreachable && x.Member == source || x.Code == health.NoPrimary && source == s.Rejoin.Leader
	}) {
		p.Rate, p.Left = 0, 0
	}
	return p
}

func (s *Server) turnAtJournal(ctx context.Context) (done func(), refusal *reply) {
	if s.opt.Journal == nil {
		return nil, inText(http.StatusServiceUnavailable, "this member keeps no journal")
	}
	select {
	case s.reading <- struct{}{}:
		return func() { <-s.reading }, nil
	case <-time.After(readWithin):
		return nil, inText(http.StatusServiceUnavailable, "too many requests")
	case <-ctx.Done():
		return nil, page(http.StatusServiceUnavailable)
	}
}

func readTime(text string) (time.Time, bool) {
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return t, true
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 && n < 1<<33 {
		return time.Unix(n, 0), true
	}
	return time.Time{}, false
}

// brief returns the state machine's summary, unless an upgrade, a restore or a long standstill of the postmaster
// overrides it.
func (s *Server) brief(st *fsm.State) story.Brief {
	if b, closed := s.opt.Closed(); closed {
		b.Code = health.Suspended
		return b
	}
	b := story.BriefOf(st)
	if still, long := s.opt.Vitals.Standstill(st.Postgres.State.PID); long {
		b.What, b.Trouble, b.Code = fmt.Sprintf("PostgreSQL on %s takes no new connections.", st.Self), true, health.PostgresStalled
		b.Why = fmt.Sprintf("its postmaster, process %d, %s", still.PID, still.Why)
		b.Do = "Unblock that process, or kill it. Killing it counts as a crash, which the agent handles."
	}
	if s.opt.Plan() != nil {
		b.Do = health.AdviceForPlan(s.opt.Scope, b.Do)
	}
	return b
}
