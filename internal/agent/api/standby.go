package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
)

// Only the section standby_cluster of the dynamic configuration makes a standby cluster, and the members do the rest.
// These requests add or remove that section, after checks that PATCH /config doesn't make.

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

// tryDemotion also returns the checks that the request has overridden, if any.
func (s *Server) tryDemotion(ctx context.Context, r *request) (answer *reply, overridden string) {
	_, section, refusal := r.mapping(false)
	if refusal != nil {
		return refusal, ""
	}
	patch := fmt.Appendf(nil, `{"standby_cluster":%s}`, section)
	if !events.SaysStandby(patch) {
		return inText(http.StatusBadRequest, "At least host, port or restore_command should be specified"), ""
	}
	v, refusal := s.mayTurn(ctx, true)
	if refusal != nil {
		return refusal, ""
	}
	m, _ := s.agent.Snapshot().Store.View.Member(v.Leader.Name)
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
	text := "demotion started"
	if ignore, _ := r.param("ignore_remote"); ignore == "true" {
		return s.turn(ctx, patch, text), strings.TrimPrefix(overridden+", and "+notChecked, ", and ")
	}
	objection, unreachable := s.checkFutureRemote(ctx, config.RemoteOf(section))
	if objection != "" {
		return inText(http.StatusConflict, objection+". Nothing was changed. Fix that, or give --ignore-remote to demote this cluster anyway"), ""
	}
	if unreachable != nil {
		text += "; this cluster gets no WAL from the remote until it can reach it: " + unreachable.Error()
	}
	return s.turn(ctx, patch, text), overridden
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
	v, refusal := s.mayTurn(ctx, false)
	if refusal != nil {
		return refusal, ""
	}
	if v.Leader.Name != s.opt.Name {
		return inText(http.StatusPreconditionFailed, "Ask the standby leader, "+string(v.Leader.Name)), ""
	}
	check := promotionCheck{server: s, view: v, ignoreRemote: asked.IgnoreRemote}
	if objection := check.await(ctx); objection != "" {
		return inText(http.StatusConflict, objection), ""
	}
	now, refusal := s.mayTurn(ctx, false)
	if refusal != nil {
		return refusal, ""
	}
	if !check.holdsFor(now) {
		return inText(http.StatusConflict, "the cluster has changed during the checks: repeat `regent promote-cluster`"), ""
	}
	text := "promotion started"
	switch {
	case asked.IgnoreRemote:
		overridden = notChecked
	case check.unreachable != nil:
		text += "; make sure that the servers that did not answer accept no writes: " + check.unreachable.Error()
		overridden = "a server of the remote did not answer: " + check.unreachable.Error()
	}
	return s.turn(ctx, []byte(`{"standby_cluster":null}`), text), overridden
}

const notChecked = "the remote was not checked (--ignore-remote)"

// mayTurn checks that the cluster can become a standby cluster, or cease to be one, and returns what it has read.
func (s *Server) mayTurn(ctx context.Context, standby bool) (events.ClusterView, *reply) {
	read, refusal := s.read(ctx)
	if refusal != nil {
		return events.ClusterView{}, refusal
	}
	v := dcs.Decode(read)
	switch m := modeOf(v.Config.Raw); {
	case !v.Leader.Locked():
		return v, inText(http.StatusPreconditionFailed, "Cluster has no leader")
	case m.standby == standby:
		return v, inText(http.StatusPreconditionFailed, "Cluster is already in the required state")
	case m.paused:
		return v, inText(http.StatusPreconditionFailed, "Cluster is in maintenance mode")
	}
	return v, nil
}

func (s *Server) turn(ctx context.Context, patch []byte, text string) *reply {
	if answer := s.mergeConfig(ctx, patch); answer.code != http.StatusOK {
		return answer
	}
	return inText(http.StatusAccepted, text)
}
