package topology

import (
	"strings"

	"github.com/pgregent/regent/events"
)

// Bypassed returns why the member streams from the leader although its replicatefrom tag names another member. It is
// empty if the tag is obeyed, or does not apply.
func Bypassed(v events.ClusterView, m events.Member, leader events.NodeName) string {
	name := m.Tags.ReplicateFrom
	cascades := name != "" && name != leader
	streams := m.Name != leader && !m.Tags.NoStream
	if !cascades || !streams {
		return ""
	}
	if names := ring(v, m, leader); names != nil {
		return "the replicatefrom tags form a cycle (" + strings.Join(names, ", ") + ")"
	}
	switch from, ok := v.Member(name); {
	case !ok:
		return string(name) + " is not in the cluster"
	case from.State != "running" || Address(v, name) == nil:
		return string(name) + " isn't running"
	case from.IsPrimary():
		return string(name) + " is a primary that doesn't lead"
	case from.Stranded != "":
		return string(name) + " gets no WAL itself"
	default:
		return ""
	}
}

// ring returns the cycle of replicatefrom tags through m, with m first and last, or nil if there is none. It ignores
// whether the members run, so that a restart of one doesn't make the others switch upstreams.
func ring(v events.ClusterView, m events.Member, leader events.NodeName) []string {
	names, at := []string{string(m.Name)}, m
	for range len(v.Members) + 1 { // a chain may lead into a ring of others
		if at.Name == leader || at.Tags.NoStream || at.Tags.ReplicateFrom == "" {
			return nil
		}
		names = append(names, string(at.Tags.ReplicateFrom))
		if at.Tags.ReplicateFrom == m.Name {
			return names
		}
		at, _ = v.Member(at.Tags.ReplicateFrom)
	}
	return nil
}
