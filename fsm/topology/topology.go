// Package topology computes who streams from whom, and who is copied from. It is pure, and both ends of a stream ask it, so
// that they agree.
package topology

import "github.com/pgregent/regent/events"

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
	if _, known := v.Member(self); known && m.Tags.ReplicateFrom == self && m.Name != leader && !m.Tags.NoStream && ring(v, m, leader) == nil {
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

// Source returns the server from which a new replica is copied: a running member tagged clonefrom, or else the leader.
// fromLeader allows only the leader. The result is nil if no server is ready.
func Source(v events.ClusterView, self events.NodeName, fromLeader bool) *events.Upstream {
	if !v.Initialize.SystemID.Valid() {
		return nil // still being created
	}
	for _, m := range v.Members {
		if fromLeader || !m.Tags.CloneFrom || m.State != "running" || m.Name == self || m.Name == v.Leader.Name {
			continue
		}
		if at := Address(v, m.Name); at != nil {
			return at
		}
	}
	if m, ok := v.Member(v.Leader.Name); !ok || !m.IsPrimary() && m.Role != events.RoleStandbyLeader || m.State != "running" {
		return nil
	}
	return Address(v, v.Leader.Name)
}
