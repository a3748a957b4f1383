package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// check is what a health check asks for.
type check int

const (
	checkNothing check = iota // never true
	checkStandbyLeader
	checkLeader
	checkPrimary
	checkReplica
	checkReadOnly
	checkHealth
	checkSync
	checkQuorum
	checkAsync
	checkReadOnlySync
	checkReadOnlyQuorum
)

// lagRecheck is how old a replica's position may be if it fails a lag check. The leader's position may be newer, so an older
// one could raise a false alarm. A flood of such checks still costs only one query in this time.
const lagRecheck = 20 * time.Millisecond

// checkOf returns the check that a path asks for. Most names match anywhere in the path, because clients send //leader,
// /primary/ and the like. The first match in this order wins.
func checkOf(path string) check {
	has := func(part string) bool { return strings.Contains(path, part) }
	switch {
	case path == "/":
		return checkPrimary
	case has("standby_leader"), has("standby-leader"):
		return checkStandbyLeader
	case has("leader"):
		return checkLeader
	case has("master"), has("primary"), has("read-write"):
		return checkPrimary
	case has("replica"):
		return checkReplica
	case has("read-only") && !has("sync") && !has("quorum"):
		return checkReadOnly
	case has("health"):
		return checkHealth
	}
	switch path {
	case "/sync", "/synchronous":
		return checkSync
	case "/quorum":
		return checkQuorum
	case "/async", "/asynchronous":
		return checkAsync
	case "/read-only-sync", "/read-only-synchronous":
		return checkReadOnlySync
	case "/read-only-quorum":
		return checkReadOnlyQuorum
	default:
		return checkNothing
	}
}

// byLease reports whether the check depends on the leader lease. Such a check takes no parameters.
func (k check) byLease() bool {
	return k == checkStandbyLeader || k == checkLeader || k == checkPrimary
}

// takesLag reports whether the parameter lag can fail the check.
func (k check) takesLag() bool { return !k.byLease() && k != checkNothing && k != checkHealth }

// health answers a health check with the member's document.
func (s *Server) health(ctx context.Context, r *request) *reply {
	c, ok := s.examine(ctx, r)
	return inJSON(statusOf(ok), s.document(&c))
}

// healthStatus answers a health check with the status code only.
func (s *Server) healthStatus(ctx context.Context, r *request) *reply {
	_, ok := s.examine(ctx, r)
	return verdict(ok)
}

// examine decides a health check from the state machine's state, because load balancers send hundreds and must not wait
// for PostgreSQL. It probes PostgreSQL only if that state is not enough. All waiting requests share one probe.
func (s *Server) examine(ctx context.Context, r *request) (c condition, ok bool) {
	k := checkOf(r.path)
	if _, closed := s.opt.Closed(); closed && k != checkHealth {
		return s.recall(), false
	}
	if k != checkNothing && k != checkLeader && s.opt.Vitals.Fails(ctx) {
		c = s.fromSnapshot()
		c.unknownIfRunning()
		return c, false
	}
	c = s.recall()
	byLag := k.takesLag() && c.measuresLag(r)
	if byLag {
		c.takeIfNewer(s.opt.Vitals.Last())
	}
	ok = c.passes(k, r)
	byLease := k.byLease() && !c.goesByRole()
	if k == checkNothing || byLease || !(c.stale || byLag && c.oldForLag(ok)) {
		return c, ok
	}
	c = s.look(ctx)
	return c, c.passes(k, r)
}

// measuresLag reports whether the request has a lag limit, and this is a running replica.
func (c *condition) measuresLag(r *request) bool {
	_, asked := r.param("lag")
	return asked && c.word == "running" && c.role == "replica"
}

// oldForLag reports whether the replica's position is too old to decide that a lag check has passed, or that it has failed.
func (c *condition) oldForLag(passed bool) bool {
	age := c.now.Sub(c.state.Postgres.At)
	return age >= sensors.AnswerMaxAge || !passed && age >= lagRecheck
}

// passes decides a check.
func (c *condition) passes(k check, r *request) bool {
	if !k.byLease() && !c.tagsMatch(r) {
		return false
	}
	switch k {
	case checkStandbyLeader, checkLeader, checkPrimary:
		return c.passesByLease(k)
	case checkReplica:
		return c.servesReads(r)
	case checkReadOnly:
		return c.holdsEither() || c.servesReads(r)
	case checkHealth:
		return c.word == "running"
	case checkSync:
		return c.mode.sync && c.inSync() && c.servesReads(r)
	case checkQuorum:
		return c.mode.quorum && c.inSync() && c.servesReads(r)
	case checkAsync:
		return c.known && !((c.mode.sync || c.mode.quorum) && c.inSync()) && c.servesReads(r)
	case checkReadOnlySync:
		return c.holdsEither() || (c.mode.sync && c.inSync() && c.servesReads(r))
	case checkReadOnlyQuorum:
		return c.holdsEither() || (c.mode.quorum && c.inSync() && c.servesReads(r))
	default:
		return false
	}
}

// goesByRole reports whether PostgreSQL's role decides instead of the lease. In maintenance mode a primary keeps
// running when the store is unreachable and its lease has expired. No member takes over, so clients must still be sent
// there.
func (c *condition) goesByRole() bool {
	held := c.state.Store.DownSince != 0 && c.view.Leader.Name == c.state.Self
	return c.mode.paused && !c.leads() && (!c.known || held)
}

// passesByLease decides a check by the lease. It ignores PostgreSQL's role, unless goesByRole is true.
func (c *condition) passesByLease(k check) bool {
	if c.goesByRole() {
		switch k {
		case checkStandbyLeader:
			return c.role == "standby_leader"
		case checkPrimary:
			return c.role == "primary"
		default:
			return c.role == "primary" || c.role == "standby_leader"
		}
	}
	switch k {
	case checkStandbyLeader:
		return c.leads() && c.mode.standby && (c.role == "replica" || c.role == "standby_leader")
	case checkPrimary:
		return c.leads() && !c.mode.standby && (!c.state.ReadOnly() || c.role == "primary") && !c.longClosed()
	default:
		return c.leads()
	}
}

// longClosed reports whether the leader's server has accepted no writes for too long to send clients to it. That
// happens in crash recovery, or in the replay before a promotion. A short restart or promotion doesn't count, because
// load balancers are slow to mark a server as up again.
func (c *condition) longClosed() bool {
	s := &c.state
	p := s.Postgres.State
	switch s.Phase {
	case fsm.Promoting, fsm.Reviving, fsm.Restarting:
		return (!p.Ready || p.InRecovery) && c.now.Sub(s.Since) >= sensors.HangsAfter
	case fsm.Joining, fsm.Cloning, fsm.Starting, fsm.Following, fsm.Rejoining: // it has the leader key, and can't make use of it
		return c.role != "primary" || !p.Running
	default:
		return p.Advancing && c.now.Sub(s.Postgres.Silent) >= sensors.HangsAfter
	}
}

func (c *condition) holdsEither() bool {
	return c.passesByLease(checkPrimary) || c.passesByLease(checkStandbyLeader)
}

// servesReads reports whether this is a running replica that may get clients, and is within the request's lag limit.
func (c *condition) servesReads(r *request) bool {
	if c.word != "running" || c.role != "replica" || c.state.Settings.Tags.NoLoadBalance {
		return false
	}
	p := c.state.Postgres.State
	if p.Outgrown != "" {
		return false // its data gets more stale until it is restarted
	}
	if want, ok := r.param("replication_state"); ok && want != c.state.ReplicationState() {
		return false
	}
	text, ok := r.param("lag")
	if ok && p.ApplyDelay > 0 {
		return false // on a quiet cluster it lacks few bytes, but they are hours old
	}
	if !ok || !c.known || c.view.Status.Optime == 0 {
		return true
	}
	limit, ok := pgconf.ParseBytes(text)
	if !ok {
		return true
	}
	return int64(c.view.Status.Optime)-int64(p.Replayed) <= limit
}

// tagsMatch compares the member's tags with the tag_ parameters.
func (c *condition) tagsMatch(r *request) bool {
	var tags map[string]json.RawMessage
	for name := range r.query {
		key, isTag := strings.CutPrefix(name, "tag_")
		want, ok := r.param(name)
		if !isTag || !ok {
			continue
		}
		if tags == nil {
			tags = map[string]json.RawMessage{}
			_ = json.Unmarshal(c.tags(), &tags) // without tags there is nothing to match
		}
		if have, ok := tags[key]; !ok || tagText(have) != want {
			return false
		}
	}
	return true
}

// tagText returns a tag's value for comparison: a string as it is, anything else in lower case.
func tagText(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil && string(raw) != "null" {
		return text
	}
	if string(raw) == "null" {
		return "none"
	}
	return strings.ToLower(string(raw))
}

// liveness answers GET /liveness: whether the state machine still gets its periodic ticks. A member that doesn't run a
// primary gets twice the time, because restarting its agent is not urgent.
func (s *Server) liveness(context.Context, *request) *reply {
	st := s.agent.Snapshot()
	grace := st.Settings.TTL
	if p := st.Postgres.State; !p.Running || p.InRecovery {
		grace *= 2
	}
	due := st.NextTick
	if due == 0 { // the loop has not started yet
		due, grace = s.born, max(grace, time.Minute)
	}
	return verdict(st.Settings.Pause || s.mono().Before(due.Add(grace)))
}

// readiness answers GET /readiness. The member is ready if it is the leader, or if it works, streams and is close enough
// to the primary.
func (s *Server) readiness(ctx context.Context, r *request) *reply {
	if _, closed := s.opt.Closed(); closed {
		return verdict(false)
	}
	c := s.recall()
	if !c.leads() && s.opt.Vitals.Fails(ctx) { // its stream may go on all the same
		return verdict(false)
	}
	c = s.recall() // that may have taken seconds
	byLag := !c.leads() && c.measuresLag(r)
	if byLag {
		c.takeIfNewer(s.opt.Vitals.Last())
	}
	ok := c.leads() || c.readyToRead(r)
	if byLag && c.oldForLag(ok) || !byLag && !ok && (c.stale || c.word == "running") {
		c = s.look(ctx) // streaming may have started, or the lag may have gone, since the last probe
		ok = c.leads() || c.readyToRead(r)
	}
	return verdict(ok)
}

// readyToRead reports whether this is a streaming replica that is close enough to the primary.
func (c *condition) readyToRead(r *request) bool {
	p := c.state.Postgres.State
	if c.word != "running" || c.state.ReplicationState() != "streaming" || !c.known && !c.state.FailsafeActive(c.now) {
		return false
	}
	limit := c.state.Settings.MaximumLagOnFailover
	if text, ok := r.param("lag"); ok {
		if n, ok := pgconf.ParseBytes(text); ok {
			limit = n
		}
	}
	location := p.Replayed
	if how, _ := r.param("mode"); how == "write" {
		location = p.Received
	}
	return int64(c.view.Status.Optime)-int64(location) <= limit
}

// notImplemented answers an unsupported request with the 501 page. Clients recognize it and fall back to another
// method.
func notImplemented(r *request) *reply {
	return pageSaying(http.StatusNotImplemented, "Unsupported method ('"+r.method+"')")
}
