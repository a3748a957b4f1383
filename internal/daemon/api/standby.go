package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Only the section standby_cluster of the dynamic configuration makes a standby cluster, and the members do the rest.
// These requests add or remove that section, after checks that PATCH /config doesn't make.

// catchUpWithin is how long a promotion waits for WAL that the remote has: a walreceiver tries every five seconds.
const catchUpWithin = 12 * time.Second

// demoteCluster answers POST /demote-cluster. The body is the section.
func (s *Server) demoteCluster(ctx context.Context, r *request) *reply {
	_, section, refusal := r.mapping(false)
	if refusal != nil {
		return refusal
	}
	patch := fmt.Appendf(nil, `{"standby_cluster":%s}`, section)
	if !events.SaysStandby(patch) {
		return inText(http.StatusBadRequest, "At least host, port or restore_command should be specified")
	}
	leader, refusal := s.mayTurn(ctx, true)
	if refusal != nil {
		return refusal
	}
	m, _ := s.agent.Snapshot().Store.View.Member(leader)
	if accepted, _ := r.param("drop_slots"); accepted != "true" {
		for _, slot := range m.Slots {
			if slot.Logical && slot.Lacks == "" {
				return inText(http.StatusConflict,
					"A standby cluster keeps no logical slots, and the consumer of "+slot.Name+" would miss changes; --drop-slots overrides this")
			}
		}
	}
	return s.turn(ctx, patch, "demotion started")
}

// promoteCluster answers POST /promote-cluster.
func (s *Server) promoteCluster(ctx context.Context, r *request) *reply {
	_, body, refusal := r.mapping(true)
	if refusal != nil {
		return refusal
	}
	var asked struct {
		IgnoreRemote bool `json:"ignore_remote"`
	}
	if len(body) > 0 && json.Unmarshal(body, &asked) != nil {
		return inText(http.StatusBadRequest, "ignore_remote should be true or false")
	}
	leader, refusal := s.mayTurn(ctx, false)
	if refusal != nil {
		return refusal
	}
	if leader != s.opt.Name {
		return inText(http.StatusPreconditionFailed, "Ask the standby leader, "+string(leader))
	}
	text := "promotion started"
	if c := s.agent.Snapshot().Settings.Standby; c != nil && c.Remote.Host != "" && !asked.IgnoreRemote {
		objection, silent := s.askRemote(ctx, c.Remote)
		if objection != "" {
			return inText(http.StatusConflict, objection)
		}
		if silent != nil {
			text += "; make sure that the servers that did not answer accept no writes: " + silent.Error()
		}
	}
	return s.turn(ctx, []byte(`{"standby_cluster":null}`), text)
}

// mayTurn checks that the cluster can become a standby cluster, or cease to be one, and returns its leader.
func (s *Server) mayTurn(ctx context.Context, standby bool) (events.NodeName, *reply) {
	read, refusal := s.read(ctx)
	if refusal != nil {
		return "", refusal
	}
	v := dcs.Decode(read)
	switch m := modeOf(v.Config.Raw); {
	case !v.Leader.Locked():
		return "", inText(http.StatusPreconditionFailed, "Cluster has no leader")
	case m.standby == standby:
		return "", inText(http.StatusPreconditionFailed, "Cluster is already in the required state")
	case m.paused:
		return "", inText(http.StatusPreconditionFailed, "Cluster is in maintenance mode")
	}
	return v.Leader.Name, nil
}

func (s *Server) turn(ctx context.Context, patch []byte, text string) *reply {
	if answer := s.mergeConfig(ctx, patch); answer.code != http.StatusOK {
		return answer
	}
	return inText(http.StatusAccepted, text)
}

// askRemote finds what speaks against a promotion: the remote takes writes, or has WAL that doesn't arrive in time.
func (s *Server) askRemote(ctx context.Context, remote events.Upstream) (objection string, silent error) {
	answers, silent := s.opt.AskRemote(ctx, remote)
	servers := make([]succession.RemoteServer, len(answers))
	for i, one := range answers {
		servers[i] = succession.RemoteServer(one)
	}
	end, objection := succession.CheckRemote(servers, s.agent.Snapshot().Postgres.State)
	if objection != "" {
		return objection, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	for {
		missing := end.Missing(s.look(ctx).state.Postgres.State)
		if missing == "" {
			return "", silent
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return missing, nil
		}
	}
}
