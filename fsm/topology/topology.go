// Package topology computes who streams from whom, and who is copied from. It is pure, and both ends of a stream ask it, so
// that they agree.
package topology

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// Follows returns the member that m should stream from: the one in its replicatefrom tag, or the leader if that is
// Bypassed. It is empty if m should not stream.
func Follows(v events.ClusterView, m events.Member, leader events.NodeName) events.NodeName {
	if m.Tags.NoStream || m.Name == leader {
		return ""
	}
	if from := m.Tags.ReplicateFrom; from != "" && Bypassed(v, m, leader) == "" {
		return from
	}
	return leader
}

// Feeds reports whether the member should stream from self. If its replicatefrom tag names self, the state of self in
// the store is ignored, since that may be stale.
func Feeds(v events.ClusterView, self events.NodeName, m events.Member, leader events.NodeName) bool {
	_, known := v.Member(self)
	named := known && m.Tags.ReplicateFrom == self
	streams := m.Name != leader && !m.Tags.NoStream
	if named && streams && ring(v, m, leader) == nil {
		return true
	}
	return self != "" && Follows(v, m, leader) == self
}

// Address is where the member's PostgreSQL is; nil: the store doesn't say.
func Address(v events.ClusterView, n events.NodeName) *events.Upstream {
	m, ok := v.Member(n)
	if at, told := m.Upstream(); ok && told {
		return &at
	}
	return nil
}

// Source is SourceFor a member without a site.
func Source(v events.ClusterView, self events.NodeName, fromLeader bool) *events.Upstream {
	return SourceFor(v, events.Member{Name: self}, fromLeader)
}

// SourceFor returns the server from which a new replica is copied. In order of preference that is a running member of its site
// that is tagged clonefrom, the leader if it is in that site, any such member, and the leader. fromLeader allows only the
// leader. The result is nil if no server is ready.
func SourceFor(v events.ClusterView, me events.Member, fromLeader bool) *events.Upstream {
	if !v.Initialize.SystemID.Valid() {
		return nil // still being created
	}
	leader, _ := v.Member(v.Leader.Name)
	var distant *events.Upstream
	for _, m := range v.Members {
		offers := m.Tags.CloneFrom && m.State == "running"
		otherStandby := m.Name != me.Name && m.Name != v.Leader.Name
		if fromLeader || !offers || !otherStandby {
			continue
		}
		at := Address(v, m.Name)
		if at != nil && me.Site.Same(m.Site) {
			return at
		}
		distant = cmp.Or(distant, at)
	}
	switch {
	case distant != nil && !me.Site.Same(leader.Site):
		return distant
	case !serves(leader):
		return nil
	default:
		return Address(v, v.Leader.Name)
	}
}

// serves reports whether the leader's server is up in its role.
func serves(leader events.Member) bool {
	return leader.State == "running" && (leader.IsPrimary() || leader.Role == events.RoleStandbyLeader)
}
