package health

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// Remote is the section bootstrap.dcs.standby_cluster of a member's file. It applies only if that member creates the cluster.
type Remote struct {
	// Named is set if the file has that section. Servers are the host:port in it.
	Named   bool     `json:"named,omitempty"`
	Servers []string `json:"servers,omitempty"`
}

// checkRemote reports a member that was meant to begin a standby cluster, and has joined its source instead. The files of a
// promoted standby cluster have that section too, but then the leader's has it, and it names none of the members.
func (a *assessor) checkRemote(r Report) {
	if r.Remote == nil || !r.Remote.Named || a.Rules.Standby || a.Leader == "" || hasPlan(a.Reports) { // a plan's cluster has its own store
		return
	}
	followsItself := slices.ContainsFunc(a.View.Members, func(m events.Member) bool {
		up, known := m.Upstream()
		return known && m.Name != r.Member && !a.report(m.Name).Remote.named() && slices.Contains(r.Remote.Servers, up.Addr())
	})
	if followsItself || a.leader.Remote != nil && !a.leader.Remote.Named {
		a.add(StandbyClusterIgnored, Warning, r.Member, fmt.Sprintf("standby_cluster is ignored on %s.", r.Member),
			fmt.Sprintf("bootstrap.dcs applies only to a new cluster, and the scope %s exists already, so it has joined that one", a.Scope),
			fmt.Sprintf("A standby cluster needs a scope of its own. Stop the agent, run `regent remove --member %s`, empty its data directory, "+
				"and change the scope. If it is meant to be an ordinary member, delete that section and reload.", r.Member))
	}
}

func (r *Remote) named() bool { return r != nil && r.Named }
