package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Only the section standby_cluster of the dynamic configuration makes a standby cluster, and the members do the rest.
// These requests add or remove that section, after checks that PATCH /config doesn't make.

// catchUpWithin is how long a promotion waits for WAL that the remote has: a walreceiver tries every five seconds.
const catchUpWithin = 12 * time.Second

// demoteCluster answers POST /demote-cluster. The body is the section.
func (s *Server) demoteCluster(ctx context.Context, r *request) *reply {
	answer, overridden := s.tryDemotion(ctx, r)
	s.journalTurn("demote-cluster", r, answer, overridden)
	return answer
}

// promoteCluster answers POST /promote-cluster.
func (s *Server) promoteCluster(ctx context.Context, r *request) *reply {
	answer, overridden := s.tryPromotion(ctx, r)
	s.journalTurn("promote-cluster", r, answer, overridden)
	return answer
}

// journalTurn journals a refusal, or a check that was overridden. The state machine sees only the changed configuration. Malformed
// requests, and failed calls to the store, are not decisions and are left out.
func (s *Server) journalTurn(command string, r *request, answer *reply, overridden string) {
	ev := events.LeaderRequestRefused{Command: command, By: clientOf(r)}
	switch {
	case s.opt.Tell == nil:
		return
	case answer.code == http.StatusAccepted && overridden != "":
		ev.Why, ev.Overridden = command+" was accepted, although "+overridden, true
	case answer.code == http.StatusPreconditionFailed, answer.code == http.StatusConflict && !lostRace(answer):
		ev.Why = command + " was refused: " + string(answer.body)
	default:
		return
	}
	s.opt.Tell(ev)
}

// lostRace reports whether the answer is mergeConfig's for a config key that was changed meanwhile.
func lostRace(answer *reply) bool { return bytes.Equal(answer.body, page(http.StatusConflict).body) }

// tryDemotion also returns the objection that drop_slots has overridden, if any.
func (s *Server) tryDemotion(ctx context.Context, r *request) (answer *reply, overridden string) {
	_, section, refusal := r.mapping(false)
	if refusal != nil {
		return refusal, ""
	}
	patch := fmt.Appendf(nil, `{"standby_cluster":%s}`, section)
	if !events.SaysStandby(patch) {
		return inText(http.StatusBadRequest, "At least host, port or restore_command should be specified"), ""
	}
	leader, refusal := s.mayTurn(ctx, true)
	if refusal != nil {
		return refusal, ""
	}
	m, _ := s.agent.Snapshot().Store.View.Member(leader)
	var lost []string
	for _, slot := range m.Slots {
		if slot.Logical && slot.Lacks == "" {
			lost = append(lost, slot.Name)
		}
	}
	if len(lost) > 0 {
		if accepted, _ := r.param("drop_slots"); accepted != "true" {
			return inText(http.StatusConflict,
				"A standby cluster keeps no logical slots, and the consumer of "+lost[0]+" would miss changes; --drop-slots overrides this"), ""
		}
		overridden = "the consumers of these logical slots will miss changes (--drop-slots): " + strings.Join(lost, ", ")
	}
	return s.turn(ctx, patch, "demotion started"), overridden
}

// tryPromotion also returns why the remote could not be checked, if that is so.
func (s *Server) tryPromotion(ctx context.Context, r *request) (answer *reply, overridden string) {
	_, body, refusal := r.mapping(true)
	if refusal != nil {
		return refusal, ""
	}
	var asked struct {
		IgnoreRemote bool `json:"ignore_remote"`
	}
	if len(body) > 0 && json.Unmarshal(body, &asked) != nil {
		return inText(http.StatusBadRequest, "ignore_remote should be true or false"), ""
	}
	leader, refusal := s.mayTurn(ctx, false)
	if refusal != nil {
		return refusal, ""
	}
	if leader != s.opt.Name {
		return inText(http.StatusPreconditionFailed, "Ask the standby leader, "+string(leader)), ""
	}
	text := "promotion started"
	switch c := s.agent.Snapshot().Settings.Standby; {
	case c == nil:
	case asked.IgnoreRemote:
		overridden = "the remote was not checked (--ignore-remote)"
	default:
		objection, unreachable := s.askRemote(ctx, c.Remote)
		if objection != "" {
			return inText(http.StatusConflict, objection), ""
		}
		if unreachable != nil {
			text += "; make sure that the servers that did not answer accept no writes: " + unreachable.Error()
			overridden = "a server of the remote did not answer: " + unreachable.Error()
		}
	}
	return s.turn(ctx, []byte(`{"standby_cluster":null}`), text), overridden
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
func (s *Server) askRemote(ctx context.Context, remote events.Upstream) (objection string, unreachable error) {
	var servers []events.RemoteServer
	if remote.Host != "" {
		servers, unreachable = s.opt.ExamineRemote(ctx, remote)
	}
	end, objection := s.agent.Snapshot().CheckRemote(servers)
	if objection != "" {
		return objection, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	for {
		missing := end.Missing(s.look(ctx).state.Postgres.State)
		if missing == "" {
			return "", unreachable
		}
		if !routines.Pause(ctx, 100*time.Millisecond) {
			return missing, nil
		}
	}
}
