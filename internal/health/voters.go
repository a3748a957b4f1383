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

// isDown reports whether the leader has found a voter down. That takes some seconds, so a voter also counts if it is the
// agent of a member that doesn't answer.
func (a *assessor) isDown(v StoreVoter) bool {
	return v.among(a.leader.StoreDown) || v.Embedded && a.report(events.NodeName(v.Name)).Unreachable != ""
}

// majorityNeedsLeader reports whether a voter is down, and whether the store would have no majority without the leader's
// host.
func (a *assessor) majorityNeedsLeader() (someDown, needs bool) {
	down, lost, left := 0, 0, 0
	for _, v := range a.leader.StoreVoters {
		switch {
		case a.isDown(v):
			down++
		case a.diesWithLeader(v):
			lost++
		default:
			left++
		}
	}
	return down > 0, lost > 0 && left <= down+lost
}
