package api

import (
	"context"
	"net/http"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// removeMember answers POST /remove-member, once this member has dropped everything that it keeps for the named member.
func (s *Server) removeMember(ctx context.Context, r *request) *reply {
	var asked struct {
		Name  events.NodeName `json:"name"`
		Check bool            `json:"check"`
	}
	if refusal := r.decode(&asked); refusal != nil {
		return refusal
	}
	if asked.Name == "" {
		return badRequest("The body needs a name")
	}
	name, slot := asked.Name, "slot "+events.SlotName(asked.Name)
	had := s.agent.Snapshot().RemainsOf(name)
	switch {
	case !had.Remembered && !had.Slot:
		return inText(http.StatusNotFound, "nothing is kept for "+string(name))
	case asked.Check:
		return inText(http.StatusOK, string(name)+" is known")
	}
	id := requestID("remove-member")
	s.log.Info("received a request to remove a member", "member", string(name), "client", r.conn.RemoteAddr().String())
	// The deletion of its key may not have reached this member yet. If the key stays, the state machine refuses.
	s.waitForState(ctx, s.storeTimeout(), func(st *fsm.State) bool { _, listed := st.Store.View.Member(name); return !listed })
	// The state machine knows the slot from its last observation, which may be older than the member's stop.
	nextProbe := min(s.agent.Snapshot().Settings.LoopWait+2*time.Second, 40*time.Second)
	s.waitForState(ctx, nextProbe, func(st *fsm.State) bool { return !st.RemainsOf(name).InUse })
	asking, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	ok, text, err := s.opt.Ask(asking, id, events.RemovalRequested{ID: id, Member: name})
	waitLimit := min(2*s.agent.Snapshot().Settings.LoopWait+10*time.Second, time.Minute)
	switch {
	case err != nil:
		return inText(http.StatusServiceUnavailable, "the agent did not answer")
	case !ok:
		return inText(http.StatusConflict, text)
	case had.Foreign:
		return inText(http.StatusOK, slot+" stays: `slots` or `ignore_slots` names it, or it was made by hand")
	case !had.Slot:
		return inText(http.StatusOK, "there is no "+slot)
	case !s.waitForState(ctx, waitLimit, func(st *fsm.State) bool { return !st.RemainsOf(name).Slot }):
		return inText(http.StatusServiceUnavailable, slot+" is not dropped yet: PostgreSQL is down here, or the leader keeps its own")
	}
	return inText(http.StatusOK, slot+" is dropped")
}

// waitForState reports whether the state machine reaches the wanted state within the given time.
func (s *Server) waitForState(ctx context.Context, within time.Duration, wanted func(*fsm.State) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		changed := s.agent.Changed()
		if wanted(s.agent.Snapshot()) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
