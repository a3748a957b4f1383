package rolling

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
)

func (n round) dynamic() config.Dynamic {
	d, _ := config.ParseDynamic(n.Config.Raw) // it is usable in any case
	return d
}

// siteAllows is false if synchronous_cross_site keeps the member from ever becoming a synchronous standby of this leader.
// A switchover to it would be refused for ever.
func (n round) siteAllows(m session.Member) bool {
	leader, _ := n.Find(n.Leader.Name)
	return !n.Synchronous() || n.dynamic().CrossSite.Allows(leader.Site, m.Site)
}

// soleStandbyWarning says what happens to commits if synchronous_cross_site leaves only one healthy standby, and that one
// is to be restarted. It is empty otherwise.
func (n round) soleStandbyWarning(left []session.Member) string {
	var allowed []session.Member
	limited := false
	for _, m := range n.All {
		switch {
		case m.Name == n.Leader.Name || m.Tags.NoSync || m.Tags.NoStream || n.problem(m.Name, 0) != "":
		case n.siteAllows(m):
			allowed = append(allowed, m)
		default:
			limited = true
		}
	}
	if !limited || len(allowed) != 1 || !slices.ContainsFunc(left, func(m session.Member) bool { return m.Name == allowed[0].Name }) {
		return ""
	}
	d, meanwhile := n.dynamic(), "commits wait for no standby"
	if d.SynchronousModeStrict {
		meanwhile = "commits block"
	}
	return fmt.Sprintf("Warning: with synchronous_cross_site: %s, only %s can be a synchronous standby. While it restarts, %s.",
		d.CrossSite, allowed[0].Name, meanwhile)
}
