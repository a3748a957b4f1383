package embedded

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
)

// Servers implements dcs.Surveyor.
func (c *Client) Servers(ctx context.Context) ([]dcs.Server, error) {
	members, err := c.Members(ctx)
	return surveyed(members), err
}

// Servers implements dcs.Surveyor, for the servers that this node knows of.
func (s *Store) Servers(ctx context.Context) ([]dcs.Server, error) {
	if _, err := s.Status(ctx); err != nil {
		return nil, err
	}
	return surveyed(s.askMembers(ctx)), nil
}

// askMembers asks the other servers for their state, and remembers their sites.
func (s *Store) askMembers(ctx context.Context) []Member {
	own := s.status()
	isSelf := func(server Server) bool { return server.ID == own.ID }
	members := s.peers.statuses(ctx, slices.DeleteFunc(slices.Clone(own.Servers), isSelf))
	if i := slices.IndexFunc(own.Servers, isSelf); i >= 0 {
		members = append(members, Member{Server: own.Servers[i], Status: &own})
	}
	s.sites.remember(members)
	return members
}

func surveyed(members []Member) []dcs.Server {
	out := make([]dcs.Server, len(members))
	for i, m := range members {
		out[i] = dcs.Server{Name: m.Name, Addr: m.Addr, Voter: m.Voter}
		switch {
		case m.Error != nil:
			out[i].Down = m.Error.Error()
		case m.Status.Trouble != "":
			out[i].Down = m.Status.Trouble
		case m.Status.Slow:
			out[i].Flaw = "its disk takes " + m.Status.Write.Round(time.Millisecond).String() + " for a write"
		}
	}
	return out
}

// KnownServers returns the servers that this one's own log names. It asks nobody, so it works without a majority.
func (s *Store) KnownServers() (known []dcs.Server) {
	for _, server := range s.status().Servers {
		known = append(known, dcs.Server{Name: server.Name, Addr: server.Addr, Voter: server.Voter})
	}
	return known
}
