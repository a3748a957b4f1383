package succession

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Rules are the relevant settings of the dynamic configuration.
type Rules struct {
	Sync   bool // synchronous mode: only members in the sync key have all acknowledged commits
	Paused bool // maintenance mode
}

// Refusal is why a request can't be carried out. The REST API and the commands each have their own wording, which
// scripts rely on.
type Refusal string

const (
	// WrongLeader means that the request names a member that is not the leader.
	WrongLeader Refusal = "the request names a member that is not the leader"
	// LeadsAlready means that the candidate is the leader.
	LeadsAlready Refusal = "the candidate is already the leader"
	// Unnamed means that a candidate has to be named.
	Unnamed Refusal = "the request has to name a candidate"
	// NotSynchronous means that the candidate may lack acknowledged commits. A failover skips this check.
	NotSynchronous Refusal = "the candidate is not a synchronous standby"
	// UnknownCandidate means that no member has that name.
	UnknownCandidate Refusal = "there is no such member"
	// NobodySynchronous means that no candidate is known to have all commits.
	NobodySynchronous Refusal = "there is no synchronous standby"
	// NobodyElse means that there is no candidate at all.
	NobodyElse Refusal = "there is no other member"
	// NobodyInSite means that the requested site has no member other than the leader.
	NobodyInSite Refusal = "there is no other member in that site"
	// NobodySynchronousInSite means that no member of the requested site is known to have all commits.
	NobodySynchronousInSite Refusal = "there is no synchronous standby in that site"
	// LeaderWithoutSite means that a site is requested, and the leader publishes none. It may be a version that ignores the site.
	LeaderWithoutSite Refusal = "the leader has no site"
)

// Judge checks a request (S56). It returns the members that may be asked whether they can take over, or why the request
// is refused. A request that names the leader is a switchover, which loses nothing. One that doesn't is a failover.
func Judge(v events.ClusterView, r Rules, f events.FailoverRequest) (able []events.Member, no Refusal) {
	switchoverToNamed := f.Candidate != "" && f.Leader != ""
	switch {
	case f.Leader != "" && f.Leader != v.Leader.Name:
		return nil, WrongLeader
	case f.Candidate != "" && f.Candidate == v.Leader.Name:
		return nil, LeadsAlready
	case f.Candidate == "" && (f.Leader == "" || r.Paused):
		return nil, Unnamed
	case switchoverToNamed && r.Sync && !quorum.Has(v.Sync.Standbys, f.Candidate):
		return nil, NotSynchronous
	case f.Candidate == "" && f.Site != "":
		return judgeSite(v, r, f)
	}
	for _, m := range v.Members {
		named := m.Name == f.Candidate
		mayLead := !r.Sync || quorum.Has(v.Sync.Standbys, m.Name)
		anyone := f.Candidate == "" && m.APIURL != "" && mayLead
		if m.Name != v.Leader.Name && (named || anyone) {
			able = append(able, m)
		}
	}
	switch {
	case len(able) > 0:
		return able, ""
	case f.Candidate != "":
		return nil, UnknownCandidate
	case r.Sync:
		return nil, NobodySynchronous
	default:
		return nil, NobodyElse
	}
}

// judgeSite is Judge for a switchover to any member of a site.
func judgeSite(v events.ClusterView, r Rules, f events.FailoverRequest) (able []events.Member, no Refusal) {
	no = NobodyInSite
	for _, m := range v.Members {
		switch {
		case m.Name == v.Leader.Name && m.Site == "":
			return nil, LeaderWithoutSite
		case m.Name == v.Leader.Name || !m.Site.Same(f.Site) || m.APIURL == "":
		case r.Sync && !quorum.Has(v.Sync.Standbys, m.Name):
			no = NobodySynchronousInSite
		default:
			able = append(able, m)
		}
	}
	if len(able) == 0 {
		return nil, no
	}
	return able, ""
}

// Answer is what a candidate's REST API says of it.
type Answer struct {
	// HasPosition is set if its PostgreSQL has told a WAL position.
	HasPosition    bool
	NoFailover     bool
	WatchdogFailed bool
}

// flaws make the REST API refuse a request for a candidate before the leader sees it.
var flaws = []row[func(Answer) (bool, string)]{
	{"no PostgreSQL", "S54", func(a Answer) (bool, string) { return !a.HasPosition, "has no PostgreSQL that answers" }},
	{"nofailover", "S53", func(a Answer) (bool, string) { return a.NoFailover, "is tagged nofailover" }},
	{"watchdog", "S54", func(a Answer) (bool, string) { return a.WatchdogFailed, "needs a watchdog, which doesn't work" }},
}

// Flaw says what keeps the candidate from taking over; empty: nothing.
func (a Answer) Flaw() string {
	for _, flaw := range flaws {
		if applies, why := flaw.check(a); applies {
			return why
		}
	}
	return ""
}
