package api

import (
	"context"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// because adds the reason why a request was refused or failed. It goes into a header, because scripts compare the body
// with Patroni's.
func (r *reply) because(why string) *reply {
	if why != "" {
		r.headers = append(r.headers, [2]string{"Regent-Reason", strings.Join(strings.FieldsFunc(why, unicode.IsControl), " ")})
	}
	return r
}

// whyFailed explains why the failover key was cleared without a change of the leader. before is the view from before
// the request.
func whyFailed(st *fsm.State, before events.ClusterView) string {
	leader := st.Store.View.Leader
	switch r := st.Store.Refusal; {
	case r.Version > before.Failover.Version:
		return r.Why
	case !leader.Locked():
		return "the request was withdrawn"
	case leader.Version != before.Leader.Version:
		return "nobody took over, and " + string(leader.Name) + " leads again"
	}
	return "the log of " + string(leader.Name) + " says why"
}

// orphanFor is how long a primary must be seen without the leader key before a failover is refused because of it. A
// primary that has only just lost the key is about to be stopped.
const orphanFor = time.Second

// orphan returns the primary that keeps the candidate from taking a free leader key, or "" if the candidate has found
// none.
func (w failoverRequest) orphan(v events.ClusterView) events.NodeName {
	m, _ := v.Member(w.candidate)
	if v.Leader.Locked() || v.Failover.Candidate != w.candidate {
		return ""
	}
	return m.Orphan
}

// withdraw clears a request that a running primary blocks. Otherwise it would be carried out long after it was refused.
// It returns nil if the cluster has changed meanwhile, or the store didn't confirm the write.
func (s *Server) withdraw(ctx context.Context, w failoverRequest, v events.ClusterView) *reply {
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	_, err := s.opt.Store.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{{Key: dcs.KeyFailover, Version: v.Failover.Version}, {Key: dcs.KeyLeader, Absent: true}},
		Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{}))},
	})
	if err != nil {
		s.log.Info("the switchover or failover request was not withdrawn", "err", err)
		return nil
	}
	why := string(w.orphan(v)) + " is still a primary, without the leader key: start its agent, or stop its PostgreSQL"
	s.refused(w, why)
	return inText(http.StatusServiceUnavailable, w.title()+" failed").because(why)
}
