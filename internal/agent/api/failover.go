package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/client/restclient"
)

// failoverRequest is an operator's switchover or failover request.
type failoverRequest struct {
	action    string // switchover or failover
	leader    events.NodeName
	candidate events.NodeName
	site      events.Site // empty if there is a candidate
	scheduled string
	dropSlots bool
	by        string
}

// title is the action's name at the beginning of a sentence.
func (w failoverRequest) title() string {
	if w.action == "failover" {
		return "Failover"
	}
	return "Switchover"
}

func (s *Server) switchover(ctx context.Context, r *request) *reply {
	return s.changeLeader(ctx, r, "switchover")
}

func (s *Server) failover(ctx context.Context, r *request) *reply {
	return s.changeLeader(ctx, r, "failover")
}

const wrongTypes = "leader, candidate, member, site and scheduled_at must be strings, and drop_slots true or false"

// changeLeader checks a request, passes it to the state machine, and waits for the outcome.
func (s *Server) changeLeader(ctx context.Context, r *request, action string) *reply {
	body, _, refusal := r.mapping(false)
	if refusal != nil {
		return refusal
	}
	w, ok := readRequest(body, action)
	if !ok {
		return badRequest(wrongTypes)
	}
	w.by = clientOf(r)
	raw, refusal := s.read(ctx)
	if refusal != nil {
		return inText(http.StatusServiceUnavailable, "DCS is not accessible")
	}
	v := dcs.Decode(raw)
	if text := migratedAway(v); text != "" {
		return inText(http.StatusServiceUnavailable, text)
	}
	if !w.readSite(body, v) {
		return badRequest(wrongTypes)
	}
	log := s.log
	if w.site != "" {
		log = log.With("site", string(w.site))
	}
	log.Info("received a switchover or failover request", "action", w.action, "leader", string(w.leader),
		"candidate", string(w.candidate), "scheduled_at", w.scheduled, "client", r.conn.RemoteAddr().String())
	if refusal := s.checkForm(&w, modeOf(v.Config.Raw)); refusal != nil {
		s.refused(w, string(refusal.body))
		return refusal
	}
	text, why := w.checkLeaderHasSite(v)
	if text == "" && w.scheduled == "" {
		text, why = s.checkPossible(ctx, w, v)
	}
	if text != "" {
		s.refused(w, text)
		return inText(http.StatusPreconditionFailed, text).because(why)
	}
	if w.scheduled != "" {
		return s.schedule(ctx, w)
	}
	return s.carryOut(ctx, w, v)
}

// clientOf is the address that a request came from, and the name in the client's certificate if it has shown one.
func clientOf(r *request) string {
	host, _, _ := net.SplitHostPort(r.conn.RemoteAddr().String())
	if secure, ok := r.conn.(*tls.Conn); ok {
		if chain := secure.ConnectionState().PeerCertificates; len(chain) > 0 && chain[0].Subject.CommonName != "" {
			return chain[0].Subject.CommonName + " at " + host
		}
	}
	return host
}

// refused journals that a request was rejected before it was written to the store.
func (s *Server) refused(w failoverRequest, why string) {
	if s.opt.Tell != nil {
		s.opt.Tell(events.LeaderRequestRefused{From: w.leader, To: w.candidate, Why: why})
	}
}

// schedule writes a scheduled request to the failover key. The leader at the scheduled time checks it.
func (s *Server) schedule(ctx context.Context, w failoverRequest) *reply {
	id := requestID(w.action)
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout()+2*time.Second)
	defer cancel()
	if ok, text, err := s.opt.Ask(ctx, id, w.asSwitchover(id)); !ok || err != nil {
		s.log.Warn("the switchover or failover request was not confirmed", "reason", text, "err", err)
		return s.notWritten(w)
	}
	return inText(http.StatusAccepted, w.title()+" scheduled")
}

func (w failoverRequest) asSwitchover(id string) events.SwitchoverRequested {
	return events.SwitchoverRequested{
		ID: id, From: w.leader, To: w.candidate, Site: w.site, ScheduledAt: w.scheduled, DropSlots: w.dropSlots, By: w.by,
	}
}

func readRequest(body fields, action string) (failoverRequest, bool) {
	w, ok := failoverRequest{action: action}, true
	text := func(key string) string {
		value, isText := body.text(key)
		ok = ok && isText
		return value
	}
	w.leader, w.candidate = events.NodeName(text("leader")), events.NodeName(cmp.Or(text("candidate"), text("member")))
	w.scheduled = text("scheduled_at")
	for _, f := range body {
		if f.key == "drop_slots" {
			ok = ok && json.Unmarshal(f.value, &w.dropSlots) == nil
		}
	}
	return w, ok
}

// checkForm makes the checks that don't need the other members. A failover that names the leader is treated as a
// switchover.
func (s *Server) checkForm(w *failoverRequest, m mode) *reply {
	refuse := func(text string) *reply { return inText(http.StatusBadRequest, text) }
	switch {
	case w.action == "failover" && w.scheduled != "" && s.old():
		if w.leader == "" {
			return refuse("Scheduled failover is possible only from a specific leader")
		}
	case w.action == "failover" && w.candidate == "":
		return refuse("Failover could be performed only to a specific candidate")
	case w.action == "switchover" && w.leader == "":
		return refuse("Switchover could be performed only from a specific leader")
	case w.action == "failover" && w.scheduled != "":
		return refuse("Failover can't be scheduled")
	}
	if w.scheduled != "" {
		if m.paused {
			return refuse("Can't schedule " + w.action + " in the paused state")
		}
		at, refusal := s.readSchedule(w.scheduled, w.action)
		if refusal != nil {
			return refusal
		}
		w.scheduled = pyfmt.ISOTime(at)
	}
	if m.paused && w.candidate == "" {
		return refuse(w.title() + " is possible only to a specific candidate in a paused state")
	}
	if w.action == "failover" && w.leader != "" {
		s.log.Warn("a failover that names the leader is done as a switchover", "leader", string(w.leader))
		w.action = "switchover"
	}
	if w.leader == w.candidate && !s.old() {
		return refuse("Switchover target and source are the same")
	}
	return nil
}

// checkPossible returns Patroni's error text if the request is impossible in this cluster, and a more detailed reason.
// It returns "" if the request may succeed.
func (s *Server) checkPossible(ctx context.Context, w failoverRequest, v events.ClusterView) (text, why string) {
	m := modeOf(v.Config.Raw)
	// Beside a Patroni or a delayed replica the sync key names only a part of the quorum, and the leader adds the candidate.
	mayJoin := m.quorum && w.candidate != "" &&
		slices.ContainsFunc(v.Members, func(m events.Member) bool { return m.Regent == "" || m.ApplyDelay > 0 })
	able, no := succession.Judge(v, succession.Rules{Sync: m.sync && !mayJoin},
		events.FailoverRequest{Leader: w.leader, Candidate: w.candidate, Site: w.site})
	notSynchronous := func(site events.Site) string {
		return "commits wait for " + cmp.Or(quorum.Join(v.Sync.Standbys, ", "), "nobody") +
			quorum.HowToChoose(s.agent.Snapshot().Settings.CrossSite, siteOf(v.Leader.Name, v), site)
	}
	switch no {
	case succession.WrongLeader:
		return wrongLeader(v)
	case succession.NotSynchronous:
		return "candidate name does not match with sync_standby", notSynchronous(siteOf(w.candidate, v))
	case succession.UnknownCandidate:
		return "candidate does not exists", ""
	case succession.NobodySynchronous:
		return w.action + " is not possible: can not find sync_standby", ""
	case succession.NobodyElse:
		return w.action + " is not possible: cluster does not have members except leader", ""
	case succession.NobodyInSite:
		return fmt.Sprintf("%s is not possible: site %q does not have members except leader", w.action, w.site), sitesOf(v)
	case succession.NobodySynchronousInSite:
		return fmt.Sprintf("%s is not possible: can not find sync_standby in site %q", w.action, w.site), notSynchronous(w.site)
	case succession.LeaderWithoutSite:
		return w.checkLeaderHasSite(v)
	case succession.LeadsAlready: // the leader reports that itself
		return "", ""
	}
	if why := s.noneGood(ctx, able, w.action == "switchover"); why != "" {
		return w.action + " is not possible: no good candidates have been found", why
	}
	return "", ""
}

func wrongLeader(v events.ClusterView) (text, why string) {
	return "leader name does not match", cmp.Or(string(v.Leader.Name), "nobody") + " leads"
}

// carryOut submits the request and waits for its outcome.
func (s *Server) carryOut(ctx context.Context, w failoverRequest, before events.ClusterView) *reply {
	id := requestID(w.action)
	var ev events.Event = events.FailoverRequested{ID: id, To: w.candidate, By: w.by}
	if w.leader != "" {
		ev = w.asSwitchover(id)
	}
	asking, enough := context.WithTimeout(ctx, s.storeTimeout()+2*time.Second)
	defer enough()
	ok, text, err := s.opt.Ask(asking, id, ev)
	if ok && err == nil {
		return s.await(ctx, w, before)
	}
	s.log.Warn("the switchover or failover request was not confirmed", "action", w.action, "reason", text, "err", err)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		return s.notWritten(w) // the state machine did not accept it
	}
	// The request may have been written even though that was not confirmed.
	raw, refusal := s.read(ctx)
	if refusal != nil {
		return unknownOutcome(w)
	}
	v := dcs.Decode(raw)
	if out := w.outcome(before, v); out != nil && (out.code != http.StatusOK || takesWrites(v)) {
		return out
	}
	if f := v.Failover; w.outcome(before, v) != nil || f.Version > before.Failover.Version && f.Leader == w.leader &&
		f.Candidate == w.candidate && f.Site == w.site {
		return s.await(ctx, w, before)
	}
	if err != nil {
		return unknownOutcome(w) // the state machine may still be processing it
	}
	return s.notWritten(w)
}

func requestID(action string) string {
	var unique [8]byte
	_, _ = rand.Read(unique[:]) // it never fails
	return action + "-" + hex.EncodeToString(unique[:])
}

func (s *Server) notWritten(w failoverRequest) *reply {
	key := "failover"
	if s.old() {
		key = w.action
	}
	return inText(http.StatusServiceUnavailable, "failed to write "+key+" key into DCS")
}

func unknownOutcome(w failoverRequest) *reply {
	return inText(http.StatusServiceUnavailable, w.title()+restclient.ReplyStatusUnknown)
}

// await watches the state machine's view of the cluster until the request has succeeded or was rejected. It gives up if
// there is no progress for as long as Patroni would wait, or as a slow store needs.
func (s *Server) await(ctx context.Context, w failoverRequest, before events.ClusterView) *reply {
	var orphaned <-chan time.Time
	var replayed events.LSN
	waitLimit := 2 * max(10*time.Second, s.agent.Snapshot().Settings.LoopWait, s.storeTimeout())
	timeout := time.NewTimer(waitLimit)
	defer timeout.Stop()
	for {
		changed := s.agent.Changed()
		st := s.agent.Snapshot()
		v := st.Store.View
		successor, _ := v.Member(v.Leader.Name)
		promoting := successor.Name != before.Leader.Name && successor.ReplayLSN > replayed
		if promoting {
			replayed = successor.ReplayLSN
		}
		if promoting || stopsPrimary(st) {
			timeout.Reset(waitLimit)
		}
		if st.Store.Known && v.Revision > before.Revision {
			switch out := w.outcome(before, v); {
			case out != nil && out.code != http.StatusOK:
				return out.because(whyFailed(st, before))
			case out != nil && takesWrites(v):
				return out
			case out != nil || w.orphan(v) == "":
				orphaned = nil
			case orphaned == nil:
				orphaned = time.After(orphanFor)
			}
		}
		select {
		case <-changed:
		case <-orphaned:
			if out := s.withdraw(ctx, w, v); out != nil {
				return out
			}
			orphaned = nil
		case <-ctx.Done():
			return unknownOutcome(w)
		case <-timeout.C:
			return unknownOutcome(w).because(fmt.Sprintf("%s is %s: %s", st.Self, st.Phase, st.Last.Reason.Text))
		}
	}
}

// stopsPrimary reports whether this member is working on stopping its server. The state machine aborts that work if it
// makes no progress, so a caller that waits for it needs no timeout of its own.
func stopsPrimary(st *fsm.State) bool {
	preparing, _ := st.Preparing()
	working := st.Op != nil && st.Op.Kind == (fsm.Stop{}).Kind() && !st.Unkillable() && !st.Demote.Killed
	return preparing || working || st.InFlight(fsm.AskPosition{})
}

// takesWrites reports whether the leader's promotion is complete. It is always true for a Patroni leader, which
// publishes that too late to wait for.
func takesWrites(v events.ClusterView) bool {
	m, known := v.Member(v.Leader.Name)
	return !known || m.Regent == "" || m.IsPrimary() && m.State == "running" || m.Role == events.RoleStandbyLeader
}

// outcome returns the result of the request according to a later view, or nil while it is undecided. The leader rejects
// a request by clearing the failover key. While there is no leader, a cleared key proves nothing: the former leader may
// have cleared it before it stepped down. The result then depends on who leads next.
func (w failoverRequest) outcome(before, now events.ClusterView) *reply {
	leader := now.Leader.Name
	switch {
	case now.Leader.Locked() && leader != before.Leader.Name:
		return w.succeeded(leader, siteOf(leader, now, before))
	case now.Failover.Pending() || now.Failover.Version <= before.Failover.Version:
		return nil
	case now.Leader.Locked() || !before.Leader.Locked():
		return inText(http.StatusServiceUnavailable, w.title()+" failed")
	default:
		return nil
	}
}

func (w failoverRequest) succeeded(leader events.NodeName, site events.Site) *reply {
	done := "Switched"
	if w.action == "failover" {
		done = "Failed"
	}
	if w.candidate != "" && leader != w.candidate {
		return inText(http.StatusOK, fmt.Sprintf(`%s over to "%s" instead of "%s"`, done, leader, w.candidate))
	}
	if w.site != "" && !site.Same(w.site) {
		return inText(http.StatusOK, fmt.Sprintf(`%s over to "%s" instead of a member of site %q`, done, leader, w.site))
	}
	return inText(http.StatusOK, fmt.Sprintf(`Successfully %s over to "%s"`, strings.ToLower(done), leader))
}

// unschedule answers DELETE /switchover. It clears a scheduled request, no matter who wrote it.
func (s *Server) unschedule(ctx context.Context, _ *request) *reply {
	raw, refusal := s.read(ctx)
	if refusal != nil {
		return refusal
	}
	v := dcs.Decode(raw)
	if text := migratedAway(v); text != "" {
		return pageSaying(http.StatusServiceUnavailable, text)
	}
	f := v.Failover
	if !f.Pending() || f.ScheduledAt == "" {
		return inText(http.StatusNotFound, "no switchover is scheduled")
	}
	within, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	_, err := s.opt.Store.Commit(within, dcs.Txn{
		Guards: []dcs.Guard{{Key: dcs.KeyFailover, Version: f.Version}},
		Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{}))},
	})
	switch {
	case err == nil:
		return inText(http.StatusOK, "scheduled switchover deleted")
	case errors.Is(err, dcs.ErrRefused):
		return page(http.StatusConflict)
	default:
		s.log.Warn("the scheduled switchover could not be cleared", "err", err)
		return pageSaying(http.StatusServiceUnavailable, "The store did not confirm the change")
	}
}
