package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/config"
)

// read reads the store linearizably, so that an operator sees and acts on the current state. On failure it returns the
// reply to send.
func (s *Server) read(ctx context.Context) (dcs.View, *reply) {
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	select {
	case s.load.readers <- struct{}{}:
		defer func() { <-s.load.readers }()
	case <-ctx.Done():
		return dcs.View{}, pageSaying(http.StatusServiceUnavailable, "DCS is not accessible")
	}
	v, err := s.opt.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		s.log.Warn("the store could not be read for a request", "err", err)
		return dcs.View{}, pageSaying(http.StatusServiceUnavailable, "DCS is not accessible")
	}
	return v, nil
}

// migratedAway returns an error text if the cluster has migrated away from the store that v was read from, and ""
// otherwise. A busy member switches later than the others, and whatever it wrote until then would be lost.
func migratedAway(v events.ClusterView) string {
	if !v.Move.Is(events.MoveTarget) {
		return ""
	}
	return "The cluster has been moved to another store (" + v.Move.To + "), and this member has not switched yet: ask another member"
}

// storeTimeout bounds a request to the store.
func (s *Server) storeTimeout() time.Duration {
	usual := min(max(s.agent.Snapshot().Settings.RetryTimeout, time.Second), 10*time.Second)
	if s.opt.SlowestStoreCall == nil {
		return usual
	}
	return max(usual, s.opt.SlowestStoreCall())
}

// cluster answers GET /cluster.
func (s *Server) cluster(ctx context.Context, _ *request) *reply {
	raw, refusal := s.read(ctx)
	if refusal != nil {
		return refusal
	}
	v := s.decoded(raw)
	m := s.modes.of(v.Config.Raw)
	rows := make([][]byte, 0, len(v.Members))
	for _, member := range v.Members {
		kv, _ := raw.Get(dcs.MemberKey(member.Name))
		rows = append(rows, s.describeMember(member, kv.Value, v, m))
	}
	var o object
	o.list("members", rows)
	o.flag("pause", m.paused)
	if f := v.Failover; f.Pending() && f.ScheduledAt != "" {
		var at object
		at.text("at", f.ScheduledAt)
		at.textIfAny("from", string(f.Leader))
		if f.Candidate != "" {
			at.text("to", string(f.Candidate))
		} else if f.Site != "" {
			at.text("to", "site "+string(f.Site))
		}
		at.textIfAny("site", string(f.Site))
		o.mapping("scheduled_switchover", &at)
	}
	if !s.old() {
		o.text("scope", s.opt.Scope)
	}
	if rows := orphans(v); rows != nil {
		o.list("orphan_primaries", rows)
	}
	return inJSON(http.StatusOK, o.bytes())
}

// orphans lists the primaries that members have found running while there is no leader. They have no row among the
// members, because a dead agent's key has expired. Patroni doesn't have this field.
func orphans(v events.ClusterView) (rows [][]byte) {
	if v.Leader.Locked() {
		return nil
	}
	var named []events.NodeName
	for _, m := range v.Members {
		if m.Orphan == "" || slices.Contains(named, m.Orphan) {
			continue
		}
		named = append(named, m.Orphan)
		rows = append(rows, quote(string(m.Orphan)))
	}
	return rows
}

// describeMember returns a member's row. The role comes from the leader and sync keys, not from the member's own key.
func (s *Server) describeMember(member events.Member, stored []byte, v events.ClusterView, m mode) []byte {
	leads := v.Leader.Locked() && member.Name == v.Leader.Name
	role := "replica"
	switch {
	case leads && m.standby:
		role = "standby_leader"
	case leads:
		role = "leader"
	case m.sync && quorum.Synchronous(v.Sync, member.Name, false):
		role = "sync_standby"
	case m.quorum && quorum.Has(v.Sync.Standbys, member.Name):
		role = "quorum_standby"
	}
	state := member.State
	if role != "leader" && member.ReplicationState != "" {
		state = member.ReplicationState
	}
	var o object
	o.text("name", string(member.Name))
	o.text("role", role)
	o.text("state", state)
	o.textOrNull("api_url", member.APIURL)
	if at, ok := member.Upstream(); ok {
		o.text("host", at.Host)
		o.integer("port", int64(at.Port))
	}
	o.textIfAny("site", string(member.Site))
	var published map[string]json.RawMessage
	_ = json.Unmarshal(stored, &published) // if the key is unreadable, the row has only the name
	for _, key := range []string{"timeline", "pending_restart", "pending_restart_reason", "scheduled_restart", "tags"} {
		if value, ok := published[key]; ok {
			o.stored(key, value)
		}
	}
	if !leads {
		s.describeLag(&o, published, v.Status.Optime)
	}
	return o.bytes()
}

// describeLag adds how far a member is behind the position that the leader last published.
func (s *Server) describeLag(o *object, published map[string]json.RawMessage, optime events.LSN) {
	position := func(key string) (events.LSN, bool) {
		n, err := strconv.ParseUint(string(published[key]), 10, 64)
		return events.LSN(n), err == nil && n != 0
	}
	behind := func(at events.LSN) int64 { return max(int64(optime)-int64(at), 0) }
	if !s.old() {
		for _, what := range []string{"receive", "replay"} {
			at, ok := position(what + "_lsn")
			if !ok {
				o.text(what+"_lsn", "unknown")
				o.text(what+"_lag", "unknown")
				continue
			}
			o.integer(what+"_lag", behind(at))
			o.text(what+"_lsn", at.String())
		}
	}
	at, ok := position("xlog_location")
	lsn := "unknown"
	if ok {
		o.integer("lag", behind(at))
		lsn = at.String()
	} else {
		o.text("lag", "unknown")
	}
	if !s.old() {
		o.text("lsn", lsn)
	}
}

// history answers GET /history.
func (s *Server) history(ctx context.Context, _ *request) *reply {
	v, refusal := s.read(ctx)
	if refusal != nil {
		return refusal
	}
	lines := s.decoded(v).History.Raw
	if lines == nil {
		return inJSON(http.StatusOK, []byte("[]"))
	}
	spaced, err := respace(lines)
	if err != nil {
		return page(http.StatusBadGateway)
	}
	return inJSON(http.StatusOK, spaced)
}

// config answers GET /config.
func (s *Server) config(ctx context.Context, _ *request) *reply {
	v, refusal := s.read(ctx)
	if refusal != nil {
		return refusal
	}
	current := s.decoded(v).Config
	if current.Version == 0 {
		return page(http.StatusBadGateway)
	}
	return s.configReply(current.Raw)
}

func (s *Server) configReply(config json.RawMessage) *reply {
	var spaced []byte
	s.inTurn(func() {
		if l := &s.load; !bytes.Equal(l.config, config) {
			l.config = config
			l.spaced, _ = respace(config) // nil after an error
		}
		spaced = s.load.spaced
	})
	if spaced == nil {
		return page(http.StatusBadGateway)
	}
	return inJSON(http.StatusOK, spaced)
}

// patchConfig merges the body into the configuration, by compare-and-swap.
func (s *Server) patchConfig(ctx context.Context, r *request) *reply {
	body, refusal := r.configuration(s.agent.Snapshot().Store.View.Config.Raw)
	if refusal != nil {
		return refusal
	}
	return s.mergeConfig(ctx, body)
}

func (s *Server) mergeConfig(ctx context.Context, body []byte) *reply {
	v, refusal := s.read(ctx)
	if refusal != nil {
		return refusal
	}
	view := s.decoded(v)
	if text := migratedAway(view); text != "" {
		return pageSaying(http.StatusServiceUnavailable, text)
	}
	current := view.Config
	if remembered := s.agent.Snapshot().Recall(view); remembered != nil {
		current.Raw = remembered // it is in effect, and is written back with the change
	} else if current.Version == 0 {
		return page(http.StatusServiceUnavailable)
	}
	var next json.RawMessage
	var changed bool
	var err error
	s.inTurn(func() {
		if next, changed, err = dcs.PatchConfig(current.Raw, body); err == nil {
			next = dcs.KeepMove(view.Move, next)
		}
	})
	if err != nil {
		return badRequest("The patch can't be merged: " + err.Error())
	}
	if !changed {
		return s.configReply(current.Raw)
	}
	if refusal := s.checkConfig(current.Raw, next); refusal != nil {
		return refusal
	}
	err = s.commitConfig(ctx, next, dcs.Unchanged(dcs.KeyConfig, current.Version))
	switch {
	case err == nil:
		return s.configReply(next)
	case errors.Is(err, dcs.ErrRefused):
		return page(http.StatusConflict)
	case errors.Is(err, dcs.ErrBroken):
		return notTaken(next, err)
	case errors.Is(err, dcs.ErrUnavailable):
		return pageSaying(http.StatusServiceUnavailable, "DCS is not accessible")
	default:
		return pageSaying(http.StatusServiceUnavailable, "The store did not say whether it applied the change")
	}
}

// putConfig replaces the configuration.
func (s *Server) putConfig(ctx context.Context, r *request) *reply {
	body, refusal := r.configuration(s.agent.Snapshot().Store.View.Config.Raw)
	if refusal != nil {
		return refusal
	}
	next, err := dcs.CompactJSON(body)
	if err != nil {
		return badRequest("The body is not valid: " + err.Error())
	}
	// PUT replaces everything except the DCS migration marker. To preserve that marker, the write is guarded by the
	// version that was read, and is retried after a concurrent change.
	for range putTries {
		v, refusal := s.read(ctx)
		if refusal != nil {
			return refusal
		}
		view := s.decoded(v)
		if text := migratedAway(view); text != "" {
			return pageSaying(http.StatusServiceUnavailable, text)
		}
		current, ok := v.Get(dcs.KeyConfig)
		next = dcs.KeepMove(view.Move, next)
		if ok && string(current.Value) == string(next) {
			return s.configReply(next)
		}
		if refusal := s.checkConfig(current.Value, next); refusal != nil {
			return refusal
		}
		err := s.commitConfig(ctx, next, dcs.Guard{Key: dcs.KeyConfig, Absent: !ok, Version: current.Version})
		switch {
		case err == nil:
			return s.configReply(next)
		case errors.Is(err, dcs.ErrBroken):
			return notTaken(next, err)
		case !errors.Is(err, dcs.ErrRefused):
			return page(http.StatusBadGateway)
		}
	}
	return page(http.StatusBadGateway)
}

// putTries bounds how often a configuration is written again because it was changed between
// reading and writing.
const putTries = 5

func (s *Server) checkConfig(current, next json.RawMessage) (refusal *reply) {
	s.inTurn(func() { refusal = s.refuseConfig(current, next) })
	return refusal
}

func (s *Server) refuseConfig(current, next json.RawMessage) *reply {
	if err := config.Meaningless(current, next); err != nil {
		return inText(http.StatusBadRequest, err.Error())
	}
	if s.opt.CheckConfig != nil {
		if err := s.opt.CheckConfig(current, next); err != nil {
			return inText(http.StatusUnprocessableEntity, err.Error())
		}
	}
	return nil
}

// notTaken returns the reply if the store has rejected the configuration without changing anything, and a retry won't
// help. Either the value is too long, or the agent has no write permission.
func notTaken(config json.RawMessage, err error) *reply {
	const long = 128 << 10 // the smallest limit of any store is a few times this
	code := http.StatusServiceUnavailable
	if len(config) > long {
		code = http.StatusRequestEntityTooLarge
	}
	return inText(code, fmt.Sprintf("nothing was changed: the store refuses the configuration of %d bytes: %v", len(config), err))
}

// commitConfig writes the configuration. If the outcome is unknown, it reads the key back. If the new value isn't
// there, the outcome stays unknown, because the write may still arrive.
func (s *Server) commitConfig(ctx context.Context, config json.RawMessage, guards ...dcs.Guard) error {
	within, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	_, err := s.opt.Store.Commit(within, dcs.Txn{Guards: guards, Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, config)}})
	if err == nil {
		s.log.Info("the dynamic configuration was changed by a request")
		return nil
	}
	s.log.Warn("the dynamic configuration could not be written", "err", err)
	if dcs.ClassOf(err) != events.Unknown {
		return err
	}
	if v, refusal := s.read(ctx); refusal == nil {
		if now, ok := v.Get(dcs.KeyConfig); ok && string(now.Value) == string(config) {
			return nil
		}
	}
	return err
}
