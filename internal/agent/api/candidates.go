package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/client/restclient"
)

// probeWithin is how long a candidate may take to answer.
const probeWithin = 2 * time.Second

// noneGood asks all members in parallel. It returns why none of them can take over, or "" if one can. A planned change
// asks more of them than a failover.
func (s *Server) noneGood(ctx context.Context, members []events.Member, planned bool) string {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	flaws := make([]string, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			if flaw := s.flaw(ctx, m, planned); flaw != "" {
				flaws[i] = string(m.Name) + " " + flaw
			} else {
				cancel() // one is enough
			}
		})
	}
	asked.Wait()
	if slices.Contains(flaws, "") {
		return ""
	}
	return strings.Join(flaws, "; ")
}

// flaw asks one member for what keeps it from taking over.
func (s *Server) flaw(ctx context.Context, m events.Member, planned bool) string {
	st, err := s.statusOf(ctx, m)
	switch failure, isTLS := errors.AsType[*restclient.TLSError](err); {
	case isTLS:
		return fmt.Sprintf("can't be asked by %s (%v)", s.opt.Name, failure)
	case errors.As(err, new(restclient.UnreadableError)):
		s.log.Info("a candidate's answer can't be read", "member", string(m.Name), "err", err)
		return "gives an answer that can't be read"
	case err != nil:
		if !errors.Is(ctx.Err(), context.Canceled) { // otherwise its answer was no longer needed
			s.log.Info("a candidate does not answer", "member", string(m.Name), "err", err)
		}
		return "does not answer at " + m.APIURL
	case planned && st.Regent.LoginFails != "":
		return "has an agent that can't log in: " + st.Regent.LoginFails
	}
	m.Tags = st.Tags
	return succession.Answer{HasPosition: st.WAL != nil, NoFailover: m.TagBars(!planned), WatchdogFailed: st.WatchdogFailed}.Flaw()
}

// statusOf returns a member's status. This member's own needs no request.
func (s *Server) statusOf(ctx context.Context, m events.Member) (restclient.Status, error) {
	if m.Name == s.opt.Name {
		c := s.look(ctx)
		return restclient.ParseStatus(s.describe(&c))
	}
	answer, err := restclient.GetStatus(restclient.ToMember(s.toCluster(ctx), m.Name), s.opt.Peers, m.APIURL)
	return answer.Status, err
}
