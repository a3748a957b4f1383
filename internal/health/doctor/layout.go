package doctor

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/health"
)

// part is a working member, or a working voter of the store.
type part struct {
	name, host string
	member     *events.Member // nil: a voter
}

func (f *facts) parts() (out []part) {
	for _, m := range f.view.Members {
		has := func(codes ...health.Code) bool { // whichever checks are skipped
			return slices.ContainsFunc(f.verdict.Problems, health.FaultOf(m.Name, codes...).Matches)
		}
		unreachable := slices.ContainsFunc(f.members, func(x *member) bool { return x.Name == m.Name && x.agentErr != nil }) &&
			!has(health.TLSFailed)
		works := m.State == "running" && m.Barred == "" && !has(health.NotStreaming, health.Lagging, health.MemberNotReady)
		if at, ok := m.Upstream(); ok && !unreachable && works {
			out = append(out, part{string(m.Name), cmp.Or(f.hosts[m.Name].Machine, at.Host), &m})
		}
	}
	for _, s := range f.servers {
		host, _, _ := net.SplitHostPort(s.Addr) // without an address, its name identifies it
		if m, ok := f.view.Member(events.NodeName(s.Name)); ok && f.Config.Store == "raft" {
			at, _ := m.Upstream() // the voter runs in that member's agent, whatever its network
			host = cmp.Or(at.Host, host)
		}
		if s.Voter && s.Down == "" {
			out = append(out, part{name: s.Name, host: cmp.Or(host, s.Name)})
		}
	}
	return out
}

// machine is the parts on one host, which fail together.
type machine []part

func (m machine) String() string {
	var names []string
	for _, p := range m {
		names = append(names, p.name)
	}
	slices.Sort(names)
	return m[0].host + " (" + strings.Join(slices.Compact(names), ", ") + ")"
}

func (f *facts) machines() (out []machine) {
	for _, p := range f.parts() {
		if i := slices.IndexFunc(out, func(m machine) bool { return f.sameHost(m[0].host, p.host) }); i >= 0 {
			out[i] = append(out[i], p)
		} else {
			out = append(out, machine{p})
		}
	}
	return out
}

func (f *facts) sameHost(a, b string) bool {
	return a == b || slices.ContainsFunc(f.addresses[a], func(x string) bool {
		return slices.ContainsFunc(f.addresses[b], func(y string) bool {
			return x == y || net.ParseIP(x).IsLoopback() && net.ParseIP(y).IsLoopback()
		})
	})
}

// without says why writes would not resume by themselves if these hosts were lost at once. why is empty if they would.
func (f *facts) without(all []machine, lost ...int) (why, advice string) {
	var left []events.Member
	votes := 0
	for i, m := range all {
		for _, p := range m {
			switch {
			case slices.Contains(lost, i):
			case p.member == nil:
				votes++
			default:
				left = append(left, *p.member)
			}
		}
	}
	sync, key := f.synchronous(), f.view.Sync
	named := func(m events.Member) bool { return quorum.Has(key.Standbys, m.Name) }
	able := func(m events.Member) bool { return !m.Tags.NoFailover && m.Barred == "" }
	stays := slices.ContainsFunc(left, func(m events.Member) bool { return m.Name == f.view.Leader.Name })
	switch {
	case !stays && !slices.ContainsFunc(left, able):
		return "no member is left that may take over", "have a streaming member without the tag nofailover on another host"
	case !f.onKubernetes() && votes <= f.voters()/2 && !(f.shared.FailsafeMode && len(left) == len(f.view.Members)):
		return fmt.Sprintf("the store is left with %d of %d voters, and the primary stops", votes, f.voters()),
			fmt.Sprintf("have %d working voters, each on its own host (docs/stores.md)", 2*len(lost)+1)
	case !stays && sync && (count(left, named) <= key.Quorum || count(left, func(m events.Member) bool { return able(m) && named(m) }) == 0):
		return "no remaining member is known to have every commit", "have more synchronous standbys on other hosts: synchronous_node_count"
	case sync && f.shared.SynchronousModeStrict && !f.standbyLeft(left, stays, named):
		return "commits wait for a standby, and none is left", "add a member, or turn synchronous_mode_strict off"
	}
	return "", ""
}

// standbyLeft reports whether a member is left, besides the leader or its successor, that commits can wait for. Any
// member that is synchronous now may be the successor.
func (f *facts) standbyLeft(left []events.Member, leaderStays bool, synchronous func(events.Member) bool) bool {
	standby := func(m events.Member) bool { return m.Name != f.view.Leader.Name && !m.Tags.NoSync }
	served := func(primary events.Member) bool {
		return slices.ContainsFunc(left, func(m events.Member) bool {
			return standby(m) && m.Name != primary.Name && f.shared.CrossSite.Allows(primary.Site, m.Site)
		})
	}
	if leaderStays {
		leader, _ := f.view.Member(f.view.Leader.Name)
		return served(leader)
	}
	return count(left, standby) > 1 && !slices.ContainsFunc(left, func(m events.Member) bool { return synchronous(m) && !served(m) })
}

func (f *facts) synchronous() bool {
	return f.shared.SynchronousMode != "off" && !events.SaysStandby(f.view.Config.Raw)
}

// layout simulates the loss of each host, and of each pair of hosts, in the cluster's current state. Hosts are told
// apart by their addresses, or by the nodes of their pods.
func (e *exam) layout() string {
	switch {
	case !e.clusterKnown():
		return ""
	case e.voters() == 0 && !e.onKubernetes() || !slices.ContainsFunc(e.parts(), func(p part) bool {
		return p.member != nil && p.member.Name == e.view.Leader.Name
	}):
		e.say(Warning, "not checked: it needs a running leader, and the list of the store's voters").then("see the checks members and store")
		return ""
	case e.shared.Pause && e.shows(health.FaultOf("", health.MaintenanceMode)):
		e.say(Note, "not checked in maintenance mode").then("see the check fencing")
		return ""
	case e.shared.Pause:
		e.say(Warning, "in maintenance mode you don't survive the loss of the primary").then("regent resume")
		return ""
	}
	all := e.machines()
	var spare []string
	for i, m := range all {
		var fault health.Fault
		if !slices.ContainsFunc(m, func(p part) bool { return p.member != nil && p.member.Name != e.view.Leader.Name }) &&
			slices.ContainsFunc(m, func(p part) bool { return p.member != nil }) { // the leader is the only member there
			fault = health.FaultOf("", health.NoSuccessor)
		}
		if why, advice := e.without(all, i); why == "" {
			spare = append(spare, m.String())
		} else {
			e.report(fault, Warning, "you don't survive the loss of %s: %s", m, why).then("%s", advice)
		}
	}
	if len(spare) == len(all) {
		e.pairs(all)
	} else if len(spare) > 0 {
		e.say(OK, "you survive the loss of %s", strings.Join(spare, " or "))
	}
	switch {
	case events.SaysStandby(e.view.Config.Raw):
	case !e.synchronous():
		e.say(Note, "replication is asynchronous: the death of the primary's host may cost the last commits, and stops writes for up to %s",
			e.timings.TTL).
			then("to avoid that: regent edit-config -s synchronous_mode=on")
	case len(e.view.Sync.Standbys) == 0 && !e.shows(health.FaultOf("", health.NotSynchronous)):
		e.say(Warning, "synchronous mode is on, and no standby is synchronous").then("regent why --member %s", e.view.Leader.Name)
	}
	e.failsafeMode()
	return ""
}

// failsafeMode suggests that mode, and says what it does to early failover.
func (e *exam) failsafeMode() {
	const (
		setting = "-s regent.takeover_in_failsafe=true"
		price   = "an isolated former primary then accepts connections until its lease ends"
	)
	early := e.synchronous() && e.shared.TakeoverAfter != 0
	lacks := slices.IndexFunc(e.view.Members, func(m events.Member) bool { return !m.TakeoverInFailsafe })
	switch {
	case !e.shared.FailsafeMode && e.Config.Store != "raft":
		advice := "regent edit-config -s failsafe_mode=true"
		if early && !e.shared.TakeoverInFailsafe {
			advice += " " + setting + " (the first alone turns early failover off; the second keeps it, but " + price + ")"
		}
		e.say(Note, "you don't survive an outage of the store: the primary stops").then("%s", advice)
	case !e.shared.FailsafeMode || !early:
	case !e.shared.TakeoverInFailsafe:
		e.say(Note, "failsafe mode turns early failover off: the death of the primary's host stops writes for up to %s", e.timings.TTL).
			then("to have both: regent edit-config %s (%s)", setting, price)
	case lacks >= 0:
		e.say(Note, "%s has not applied regent.takeover_in_failsafe: the death of the primary's host stops writes for up to %s",
			e.view.Members[lacks].Name, e.timings.TTL).then("run Regent on all members")
	}
}

func (e *exam) pairs(all []machine) {
	for i := range all {
		for j := range i {
			if why, advice := e.without(all, i, j); why != "" {
				e.say(Note, "you survive the loss of any one of %d hosts, not of %s and %s together: %s", len(all), all[j], all[i], why).
					then("if you have to: %s", advice)
				return
			}
		}
	}
	e.say(OK, "you survive the loss of any two of %d hosts", len(all))
}
