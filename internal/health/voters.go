package health

import (
	"net/url"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// StoreVoter is a server of the store that has a vote.
type StoreVoter struct {
	Name string `json:"name"`
	// Addr is host:port.
	Addr string `json:"addr"`
	// Embedded is set for a voter of the embedded store. Only those publish their Site.
	Embedded bool        `json:"embedded,omitempty"`
	Site     events.Site `json:"site,omitempty"`
}

func (v StoreVoter) among(servers []StoreServer) bool {
	return slices.ContainsFunc(servers, func(s StoreServer) bool { return s.Name == v.Name })
}

// membersBeside returns the members on a voter's host, as far as their addresses show it.
func (a *assessor) membersBeside(v StoreVoter) (members []events.Member) {
	host := (&url.URL{Host: v.Addr}).Hostname()
	if host == "" {
		return nil
	}
	for _, m := range a.View.Members {
		postgres, _ := m.Upstream()
		if api, err := url.Parse(m.APIURL); strings.EqualFold(postgres.Host, host) || err == nil && strings.EqualFold(api.Hostname(), host) {
			members = append(members, m)
		}
	}
	return members
}

// diesWithLeader reports whether a voter is the leader's agent, or runs on the leader's host. A host with several
// members doesn't count, because its loss is more than the loss of the leader.
func (a *assessor) diesWithLeader(v StoreVoter) bool {
	if v.Embedded {
		return events.NodeName(v.Name) == a.Leader
	}
	beside := a.membersBeside(v)
	return len(beside) == 1 && beside[0].Name == a.Leader
}

// foundDown reports whether the leader has found a server down, and no standby knows better. A standby with a site checks the
// servers too. Its silence counts only for the embedded store, whose servers can always be asked.
func (a *assessor) foundDown(name string) bool {
	v := StoreVoter{Name: name}
	return v.among(a.leader.StoreDown) && !slices.ContainsFunc(a.Reports, func(r Report) bool {
		listed := slices.ContainsFunc(r.StoreVoters, func(its StoreVoter) bool { return its.Embedded && its.Name == name })
		return r.Key.Site != "" && listed && !v.among(r.StoreDown)
	})
}

// isDown is foundDown. That takes some seconds, so a voter also counts if it is the agent of a member that doesn't answer.
func (a *assessor) isDown(v StoreVoter) bool {
	return a.foundDown(v.Name) || v.Embedded && a.report(events.NodeName(v.Name)).down()
}

// misses reports whether one voter is known not to reach another. The members on its host speak for a server of etcd.
func (a *assessor) misses(from, to StoreVoter) bool {
	if from.Embedded {
		return to.among(a.report(events.NodeName(from.Name)).StoreDown)
	}
	return slices.ContainsFunc(a.membersBeside(from), func(m events.Member) bool { return to.among(a.report(m.Name).StoreDown) })
}

// mostVotes returns how many votes the best connected of these voters could get from them.
func (a *assessor) mostVotes(voters []StoreVoter) (most int) {
	for _, candidate := range voters {
		votes := 0
		for _, v := range voters {
			if !a.misses(candidate, v) && !a.misses(v, candidate) {
				votes++
			}
		}
		most = max(most, votes)
	}
	return most
}

// majorityNeedsLeader reports whether the store would have no majority without the leader's host. repair says what to do
// about voters or links that are down, and is empty if none is.
func (a *assessor) majorityNeedsLeader() (repair string, needs bool) {
	var left []StoreVoter
	lost := false
	for _, v := range a.leader.StoreVoters {
		switch {
		case a.isDown(v):
			repair = "Bring back the store's voters that are down."
		case a.diesWithLeader(v):
			lost = true
		default:
			left = append(left, v)
		}
	}
	votes := a.mostVotes(left)
	if repair == "" && votes < len(left) {
		repair = "Repair the network between the store's voters."
	}
	return repair, lost && votes <= len(a.leader.StoreVoters)/2
}
