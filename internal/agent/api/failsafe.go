package api

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

const (
	// failsafeTimeout limits the time to answer POST /failsafe. Patroni waits for 2 s.
	failsafeTimeout = 2 * time.Second
	// longestPromise limits how long a primary may ask this member not to take the leader key.
	longestPromise = time.Hour
)

// failsafe answers GET /failsafe with the members that the primary would contact if it lost the store.
func (s *Server) failsafe(context.Context, *request) *reply {
	members := s.agent.Snapshot().Store.View.Failsafe.Members
	if len(members) == 0 {
		return page(http.StatusBadGateway)
	}
	var o object
	for _, m := range members {
		o.text(string(m.Name), m.APIURL)
	}
	return inJSON(http.StatusOK, o.bytes())
}

// acceptFailsafe answers POST /failsafe. With it, a primary that has lost the store asks this member to promise not to
// take the leader key (safety rule S12). Only 200 with "Accepted" is a promise.
func (s *Server) acceptFailsafe(ctx context.Context, r *request) *reply {
	var asked struct {
		Name   events.NodeName `json:"name"`
		Slots  json.RawMessage `json:"slots"`
		Regent *struct {
			Scope    string          `json:"scope"`
			Member   events.NodeName `json:"member"`
			TTLms    int64           `json:"ttl_ms"`
			Instance string          `json:"instance"`
			Timeline events.Timeline `json:"timeline"`
		} `json:"regent"`
	}
	if refusal := r.decode(&asked); refusal != nil {
		return refusal
	}
	if asked.Name == "" {
		return badRequest("The body needs a name")
	}
	if !s.agent.Snapshot().Vouches() {
		return page(http.StatusBadGateway)
	}
	id := requestID("failsafe")
	ev := events.FailsafeAsked{ID: id, From: asked.Name, Slots: slotPositions(asked.Slots)}
	if d := asked.Regent; d != nil {
		if d.Scope != s.opt.Scope || !strings.EqualFold(string(d.Member), string(s.opt.Name)) {
			return inText(http.StatusMisdirectedRequest, "This is "+string(s.opt.Name)+" of "+s.opt.Scope)
		}
		if d.TTLms <= 0 || d.TTLms > longestPromise.Milliseconds() {
			return badRequest("ttl_ms must be more than 0, and at most " + longestPromise.String())
		}
		ev.Instance, ev.Registered = d.Instance, dcs.InstanceOf(s.opt.Store, asked.Name)
		ev.TTL, ev.Timeline = time.Duration(d.TTLms)*time.Millisecond, d.Timeline
	}
	ctx, cancel := context.WithTimeout(ctx, failsafeTimeout)
	defer cancel()
	ok, text, err := s.opt.Ask(ctx, id, ev)
	switch {
	case err != nil:
		s.log.Warn("could not answer a failsafe request", "node", string(asked.Name), "err", err)
		return page(http.StatusServiceUnavailable)
	case !ok && fsm.ReplacedSender(ev) != "":
		return inText(http.StatusConflict, text)
	case !ok:
		s.log.Warn("refused a failsafe request", "node", string(asked.Name), "reason", text)
		return inText(http.StatusInternalServerError, text)
	}
	out := inText(http.StatusOK, text)
	if p := s.agent.Snapshot().Postgres.State; p.InRecovery && !s.old() {
		out.headers = append(out.headers, [2]string{"lsn", strconv.FormatUint(uint64(max(p.Received, p.Replayed)), 10)})
	}
	return out
}

// slotPositions reads the slots of a failsafe request. If they are invalid they are ignored, and the promise is given all the same.
func slotPositions(raw json.RawMessage) *events.SlotPositions {
	var byName map[string]uint64
	if json.Unmarshal(raw, &byName) != nil || len(byName) == 0 {
		return nil
	}
	var out events.SlotPositions
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, events.SlotAt{Name: name, LSN: events.LSN(byName[name])})
	}
	return &out
}
