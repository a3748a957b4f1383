package dcs

import "context"

// Server is one of those that a store consists of.
type Server struct {
	Name string
	// Addr is host:port.
	Addr  string
	Voter bool
	// Down says why it is of no use now; empty: it works, or is Unasked.
	Down string
	// Unasked says why nothing is known of its health.
	Unasked string
	// Flaw is what is wrong with it although it works.
	Flaw string
}

// Surveyor is a store that tells of its servers. That is for people: no decision rests on it.
type Surveyor interface {
	Servers(ctx context.Context) ([]Server, error)
}
