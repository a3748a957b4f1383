// Package topology computes who streams from whom, and who is copied from. It is pure, and both ends of a stream ask it, so
// that they agree.
package topology

import "github.com/pgregent/regent/events"

// Follows is whom a member is to stream from: the member of its replicatefrom tag unless that is Bypassed, else the leader.
// Empty: nobody.
func Follows(v events.ClusterView, m events.Member, leader events.NodeName) events.NodeName {
	if m.Tags.NoStream || m.Name == leader {
		return ""
	}
	if from := m.Tags.ReplicateFrom; from != "" && Bypassed(v, m, leader) == "" {
		return from
	}
	return leader
}

// Feeds reports whether the member is to stream from self. One that names self does so whatever the store says of
// self's state, which may be old.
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

// Source is whom a new replica is copied from: a running member tagged clonefrom, unless it has to be the leader, else
// the leader's primary. Nil: nobody is ready.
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
