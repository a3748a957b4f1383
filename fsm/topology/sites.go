package topology

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
)

// SiteUpstream returns the member of its own site from which me could stream, so that WAL crosses from the leader's site only
// once. It is empty if me is in the leader's site, or is itself the best member to stream from the leader. current is kept for
// as long as it can serve, and avoid is never chosen.
//
// All members of a site sort each other in the same way, and each chooses only one that comes before itself.
func SiteUpstream(v events.ClusterView, me events.Member, current, avoid events.NodeName) events.NodeName {
	leader, _ := v.Member(v.Leader.Name)
	if !me.Site.Apart(leader.Site) {
		return ""
	}
	best := me
	for _, m := range v.Members {
		neighbour := m.Name != me.Name && m.Site.Same(me.Site)
		switch {
		case !neighbour || m.Name == avoid || !passesOn(m, leader, current):
		case m.Tags.NoFailover && !me.Tags.NoFailover:
			// It has no slot copies, and so need not send the feedback that protects those of the members behind it.
		case neverSynchronous(m) && !neverSynchronous(me):
			// The primary would have no standby in this site to replace a synchronous one with, and strict mode would block.
		case m.Name == current:
			return current
		case compareUpstreams(v, m, best) < 0:
			best = m
		}
	}
	if best.Name == me.Name {
		return ""
	}
	return best.Name
}

func neverSynchronous(m events.Member) bool {
	return m.Tags.NoSync || events.WhyNeverSync(m.Name) != ""
}

// passesOn reports whether the member gets its WAL directly from the leader. While the leader's server is down the current
// upstream still counts, because it alone can send the last WAL. A switchover waits for that.
func passesOn(m, leader events.Member, current events.NodeName) bool {
	streams := m.ReplicationState == "streaming" && m.Timeline == leader.Timeline
	direct := m.State == "running" && m.Tags.ReplicateFrom == "" && m.Stranded == ""
	hasLastWAL := m.Name == current && !serves(leader)
	return direct && (streams || hasLastWAL)
}

// compareUpstreams puts first the member that has to stream from the leader anyway, or whose followers would have to move.
func compareUpstreams(v events.ClusterView, a, b events.Member) int {
	rank := func(m events.Member) int {
		switch {
		case slices.Contains(v.Sync.Standbys, m.Name):
			return 0
		case slices.ContainsFunc(v.Members, func(x events.Member) bool { return x.Tags.ReplicateFrom == m.Name }):
			return 1
		case m.Tags.NoFailover && neverSynchronous(m):
			return 4
		case m.Tags.NoFailover || neverSynchronous(m):
			return 3
		default:
			return 2
		}
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
}
