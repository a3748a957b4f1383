package doctor

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// clusterKnown reports whether the store could be read, and adds a finding if not.
func (e *exam) clusterKnown() bool {
	if e.StoreErr != nil {
		level := Note // the check store is critical
		if slices.Contains(e.skipped, "store") {
			level = Warning
		}
		e.say(level, "not checked for the cluster: the store can't be read").then("see the check store")
	}
	return e.StoreErr == nil
}

func (e *exam) membership() string {
	if e.change.Halts() {
		return ""
	}
	for _, m := range e.members {
		_, listed := e.view.Member(m.Name)
		missing := health.FaultOf(m.Name, health.MemberUnreachable, health.LeaderUnreachable, health.TLSFailed)
		switch failure, isTLS := errors.AsType[*restclient.TLSError](m.agentErr); {
		case isTLS:
			e.report(missing, Critical, "a TLS error keeps the agent of %s from being asked: %s", m.Name, failure.Cause).then("%s", failure.Remedy)
		case m.agentErr != nil:
			e.report(missing, Critical, "the agent of %s can't be asked: %v", m.Name, m.agentErr).
				then("`systemctl status regent` there; members need each other's REST API to choose a leader")
		case !listed && e.StoreErr == nil:
			e.report(missing, Critical, "%s has no key in the store", m.Name).then("`regent why` says what it waits for")
		}
		if e.shows(missing) {
			continue
		}
		if m.serverErr != nil && slices.ContainsFunc(e.reports, func(r health.Report) bool { return r.Planned.From == m.Name }) {
			e.say(Note, "PostgreSQL on %s can't be asked during a planned change", m.Name).then("run this again in a few seconds")
		} else if m.serverErr != nil && m.local {
			e.say(Warning, "PostgreSQL here can't be asked: %v", m.serverErr).then("if it runs, run this as %s; if not, `regent why` says why",
				e.host.user.name)
		} else if m.serverErr != nil {
			e.say(Note, "PostgreSQL on %s can't be asked from here: %v", m.Name, m.serverErr).then("run `regent doctor` there too")
		}
		if m.Impostors != "" {
			e.say(Warning, "another replication client uses the name %s, so that member can't be a synchronous standby", m.Impostors).
				then("find it in pg_stat_replication on %s, and give it another application_name", m.Name)
		}
	}
	if !e.clusterKnown() {
		return ""
	}
	for _, slot := range e.view.Status.RetainSlots {
		if !slices.ContainsFunc(e.members, func(m *member) bool { return events.SlotName(m.Name) == slot }) &&
			!slices.ContainsFunc(e.problems, func(p health.Problem) bool { return events.SlotName(p.Member) == slot && p.Severity >= Warning }) {
			e.say(Warning, "the member with the slot %s is down, and WAL is retained for it", slot).
				then("start it; if it is gone for good: regent remove --member NAME")
		}
	}
	if slices.ContainsFunc(e.reports, func(r health.Report) bool { return r.Member != e.verdict.Leader && !r.Streaming }) {
		return string(e.view.Leader.Name) + " leads, and all agents answer"
	}
	return string(e.view.Leader.Name) + " leads, and all others follow"
}

// poolers names those that have no problem in the assessment.
func (e *exam) poolers() string {
	if !slices.ContainsFunc(e.members, func(m *member) bool { return m.Name == e.view.Leader.Name && m.agentErr == nil }) {
		e.say(Note, "not checked: no leader can be asked").then("see the check members")
		return ""
	}
	for _, p := range e.verdict.Poolers {
		if p.Follows {
			e.say(OK, "%s follows the primary", health.PoolerTitle(p.Name))
		}
	}
	return "no PgBouncer or router is known to the members"
}

func (e *exam) storeHealth() string {
	try := (events.Belief(e.timings.TTL) / 8).Round(time.Millisecond) // the timeout of a renewal (safety rule S7)
	took := e.latency.Round(10 * time.Microsecond)
	const faster = "give the store faster disks or a faster network, or raise ttl"
	unreachable := health.FaultOf("", health.StoreUnreachable)
	switch {
	case e.StoreErr != nil && e.onKubernetes():
		e.report(unreachable, Critical, "the store can't be read: %v", e.StoreErr).
			then("check the API server and the service account (docs/stores.md#kubernetes-as-the-dcs)")
	case e.StoreErr != nil:
		e.report(unreachable, Critical, "the store can't be read: %v", e.StoreErr).
			then("start a majority of its servers; check address, password and certificates (docs/troubleshoot.md)")
	case e.view.Move.Is(events.MoveTarget):
		e.say(Critical, "the cluster has been moved to another store, %s", e.view.Move.To).then("name that one in the file")
	case e.latency > try:
		e.say(Critical, "a read takes %s, and a renewal of the lease times out after %s", took, try).then(faster)
	case e.latency > try/4:
		e.say(Warning, "a read takes %s, and a renewal of the lease times out after %s", took, try).then(faster)
	case e.onKubernetes():
		e.say(OK, "a read takes %s; the servers behind the Kubernetes API are not checked", took)
	default:
		e.say(OK, "a read takes %s; %d of its %d voters are known to work", took,
			count(e.servers, func(s dcs.Server) bool { return s.Voter && s.Down+s.Unasked == "" }), e.voters())
	}
	if e.serversErr != nil && e.StoreErr == nil {
		e.say(Warning, "its servers are not known: %v", e.serversErr).then("look at them with the store's own tools")
	}
	e.consulSessions()
	e.consulElections()
	gone, fix := "replace it as the store's manual says", "upgrade it (docs/stores.md)"
	if e.Config.Store == "raft" {
		gone, fix = "regent remove --member NAME", "move raft.data_dir to a faster disk"
	}
	for _, s := range e.servers {
		switch itsMember := health.FaultOf(events.NodeName(s.Name), health.MemberUnreachable, health.LeaderUnreachable); {
		case s.Down != "" && e.Config.Store == "raft" && e.shows(itsMember):
		case s.Down != "":
			e.report(health.Fault{Codes: []health.Code{health.StoreDegraded}, Subject: s.Name}, Warning,
				"its server %s at %s doesn't work: %s", s.Name, s.Addr, s.Down).then("start or fix it; if it is gone for good: %s", gone)
		case s.Flaw != "":
			e.say(Warning, "its server %s: %s", s.Name, s.Flaw).then("%s", fix)
		case s.Unasked != "":
			e.say(Note, "its server %s was not checked: %s", s.Name, s.Unasked).then("look at it with the store's own tools")
		}
	}
	if n := e.voters(); n > 0 && n%2 == 0 {
		e.say(Note, "%d voters tolerate no more failures than %d would", n, n-1).then("add one, a witness for example (docs/stores.md)")
	}
	return ""
}

// consulSessions warns of what ends the primary's session while its host works.
func (e *exam) consulSessions() {
	if e.Config.Store != "consul" || e.StoreErr != nil {
		return
	}
	const stay = "set leave_on_terminate = false and skip_leave_on_interrupt = true in Consul's configuration, and never run " +
		"`consul leave` on the primary's host. Switch over before the restart of Consul that applies this (docs/stores.md)"
	cost, doubt := "Regent then stops a primary at once", Note
	if e.shared.PrimaryRaceBackoff > 0 {
		cost, doubt = cost+", despite primary_race_backoff", Warning
	}
	switch {
	case e.leaves:
		e.say(Warning, "a restart of the Consul agent ends this member's session. %s", cost).then(stay)
	case e.leavesErr != nil:
		e.say(doubt, "a restart of the Consul agent may end this member's session. %s (%v)", cost, e.leavesErr).
			then("%s. To have it checked, give the token agent:read", stay)
	}
	if checks := e.Config.Consul.Checks; len(checks) > 0 {
		e.say(Warning, "this member's session ends when %s fails, also during a restart of the Consul agent. %s",
			strings.Join(checks, " or "), cost).then("set consul.checks to []")
	}
}

// consulElections tells that Consul may need longer for a new leader than the primary's lease lasts. It is only a note,
// because the cluster is healthy, and monitoring goes by the exit code.
func (e *exam) consulElections() {
	if e.Config.Store != "consul" || e.StoreErr != nil || e.shared.FailsafeMode {
		return
	}
	const cure = "set raft_multiplier = 1 on all Consul servers, or turn on failsafe mode (docs/stores.md)"
	switch {
	case e.election == 0:
		e.say(Note, "if Consul's servers have the default timings, the loss of their leader is likely to stop the primary. "+
			"Their timings can be read only through an agent that is a server, with agent:read").then(cure)
	case e.election > time.Second:
		e.say(Note, "this Consul server has an election timeout of %s, so the loss of Consul's leader may stop the primary. "+
			"The other servers' timings can't be read from here", e.election).then(cure)
	}
}

func (f *facts) voters() int { return count(f.servers, func(s dcs.Server) bool { return s.Voter }) }

func count[T any](all []T, counts func(T) bool) (n int) {
	for _, one := range all {
		if counts(one) {
			n++
		}
	}
	return n
}

func (e *exam) clock() string {
	const advice = "run chrony or systemd-timesyncd on every host: " +
		"leases don't depend on it, but schedules, certificates and point-in-time recovery do"
	for _, m := range e.members {
		switch skew := m.agent.skew.Round(time.Second); {
		case m.local:
		case m.agentErr != nil:
			e.say(Note, "not compared with that of %s, whose agent can't be asked", m.Name).then("see the check members")
		case skew > 0:
			e.say(Warning, "the clock of %s is %s ahead of this host's", m.Name, skew).then(advice)
		case skew < 0:
			e.say(Warning, "the clock of %s is %s behind this host's", m.Name, -skew).then(advice)
		}
	}
	if e.host.unsynchronized {
		e.say(Note, "no time service synchronizes this host's clock").then(advice)
	}
	e.clusterKnown()
	return "the members' clocks are within two seconds of this host's"
}

func (e *exam) fencing() string {
	e.clusterKnown()
	for _, m := range e.members {
		switch word := m.agent.Regent.Fencing; {
		case e.shows(health.FaultOf(m.Name, health.FencingOff)):
		case word == "off" || m.local && e.shared.Fencing(e.Config) == config.FencingOff:
			e.say(Critical, "fencing is off on %s: if its agent dies while it leads, there will be two primaries", m.Name).
				then("remove regent.fencing from its file and from the dynamic configuration")
		case m.agentErr != nil:
			e.say(Note, "not checked on %s, whose agent can't be asked", m.Name).then("see the check members")
		case word == "":
			e.say(Warning, "%s runs Patroni: if that dies while it leads, only a watchdog stops its PostgreSQL",
				m.Name).then("move it to Regent (docs/from-patroni.md)")
		case word == "lost":
			e.say(Critical, "the agent of %s has no keeper", m.Name).then("`journalctl -u regent` there says why regent-keeper doesn't start")
		case word == "adopted":
			e.say(Note, "PostgreSQL on %s wasn't started by its keeper: it outlives agent and keeper if both are killed", m.Name).
				then("at a convenient time: regent restart %s %s", e.Config.Scope, m.Name)
		}
	}
	return "a keeper stops the primary before its lease ends, also without the agent"
}
