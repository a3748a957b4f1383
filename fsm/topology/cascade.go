package topology

import (
	"strings"

	"github.com/pgregent/regent/events"
)

// Bypassed says why the member streams from the leader although its replicatefrom tag names another; empty: the tag is
// heeded, or has no say.
func Bypassed(v events.ClusterView, m events.Member, leader events.NodeName) string {
	name := m.Tags.ReplicateFrom
	if name == "" || name == leader || m.Name == leader || m.Tags.NoStream {
		return ""
	}
	if names := ring(v, m, leader); names != nil {
		return "the tags form a ring (" + strings.Join(names, ", ") + ")"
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

// ring are the members by whose tags m would get its WAL from itself, m first and last; nil: it wouldn't. Whether they
// run plays no part, so that none of them goes back and forth with another's restart.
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
