package embedded

import (
	"encoding/json"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// With sites, raft's leader also stays out of the lock holder's site. It prefers a site without members, such as a
// witness's. The loss of a site with members then costs no election, the link between two such sites may fail, and
// the leader need not move after a switchover.
//
// Each of these moves goes to a site with a strictly better rank, so leadership cannot go back and forth.

// siteRank says how good a site is for raft's leader. Higher is better.
type siteRank int

const (
	// withHolder is the lock holder's site, or one that may be.
	withHolder siteRank = iota
	withMembers
	withoutMembers
)

// layout is where the cluster's members are, according to their keys. The zero value has no sites.
type layout struct {
	holder events.NodeName
	sites  map[events.NodeName]events.Site
}

func layoutOf(v dcs.View) layout {
	l := layout{sites: map[events.NodeName]events.Site{}}
	for _, kv := range v.KVs {
		if name, ok := dcs.MemberName(kv.Key); ok {
			var member struct {
				Site events.Site `json:"site"`
			}
			_ = json.Unmarshal(kv.Value, &member) // an unreadable key names no site
			l.sites[name] = member.Site
		} else if kv.Key == dcs.KeyLeader {
			l.holder = events.NodeName(kv.Value)
		}
	}
	return l
}

// layout is the zero value for a node without a site, which cannot tell whether another site is better.
func (s *Store) layout() layout {
	if s.site() == "" {
		return layout{}
	}
	return layoutOf(s.replica.content())
}

// rank rates the node of that name in that site.
func (l layout) rank(name events.NodeName, site events.Site) siteRank {
	if name == l.holder || !l.sites[l.holder].Apart(site) {
		return withHolder
	}
	for member, its := range l.sites {
		if member == name || its.Same(site) {
			return withMembers
		}
	}
	return withoutMembers
}

// misplaced returns the kind of node that leadership should leave for its site's sake, or "".
func (l layout) misplaced(self events.NodeName, site events.Site, others []raft.Server) string {
	mayBeWitness := func(voter raft.Server) bool {
		_, isMember := l.sites[events.NodeName(nameOf(voter.ID))]
		return !isMember
	}
	switch {
	case l.sites[l.holder].Same(site):
		return lockHoldersSite
	case l.rank(self, site) == withMembers && slices.ContainsFunc(others, mayBeWitness):
		return standbysSite
	}
	return ""
}

// fittestAbove is fittest for the voters whose sites have the best rank, if that is above the given one. The voter must
// reach the lock holder's node. So the leader also stays where it is while a dead primary is being replaced.
func (l layout) fittestAbove(rank siteRank, voters []raft.Server, answers []*Status, h health) (best raft.Server, found bool) {
	for wanted := withoutMembers; wanted > rank && !found; wanted-- {
		there := only(answers, func(st *Status) bool {
			return !st.misses(string(l.holder)) && l.rank(events.NodeName(st.Name), st.Site) == wanted
		})
		best, found = fittest(voters, there, h)
	}
	return best, found
}
