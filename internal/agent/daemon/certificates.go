package daemon

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

// witnesses returns the voters of the embedded store that are no members, if this member is the leader. They have no REST
// API, so the leader reports their certificates.
func (d *daemon) witnesses(s *fsm.State) []health.StoreVoter {
	return slices.DeleteFunc(d.servers.Voters(), func(v health.StoreVoter) bool {
		_, member := s.Store.View.Member(events.NodeName(v.Name))
		return member || !v.Embedded || s.Store.View.Leader.Name != s.Self ||
			slices.ContainsFunc(d.servers.Down(), func(down health.StoreServer) bool { return down.Name == v.Name })
	})
}
