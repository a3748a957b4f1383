package dcs

import (
	"context"

	"github.com/pgregent/regent/events"
)

// Server is one of the servers that make up a store.
type Server struct {
	Name string
	// Addr is host:port.
	Addr  string
	Voter bool
	// Down says why the server is not usable now. It is empty if the server works, or if Unasked is set.
	Down string
	// Unasked says why nothing is known of its health.
	Unasked string
	// Flaw is what is wrong with it although it works.
	Flaw string
}

// Surveyor is a store that can list its servers. The list is only for operators, and no decision depends on it.
type Surveyor interface {
	Servers(ctx context.Context) ([]Server, error)
}

// InstanceOf returns what tells a member from an earlier or later one of the same name, such as the UID of its pod
// (safety rule S63). It is empty if the store doesn't know that.
func InstanceOf(s Store, member events.NodeName) string {
	if knows, ok := s.(interface{ Instance(events.NodeName) string }); ok {
		return knows.Instance(member)
	}
	return ""
}
