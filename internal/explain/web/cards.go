package web

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
)

// card shows one member as it is now.
type card struct {
	events.Member
	*chronicle.Present
	Title, Class, Lag, Link, Address, Seen, Why, Do string
	// Unwell is set if the member answers, and has a problem. Its badge then doesn't have the colour of its role.
	Unwell bool
	// Leader is set for the leader if Title doesn't say that.
	Leader  bool
	Buttons []button
}

// Cards returns a card for each member, including those that have just disappeared.
func (p page) Cards() (cards []card) {
	for _, a := range p.Accounts {
		c := p.card(a)
		c.Unwell = c.Class != "outage" && p.hasProblem(func(found health.Problem) bool { return found.Member == c.Name })
		if lag, known := p.lag(c.Name); known {
			c.Lag = events.Size(lag)
		}
		for _, peer := range p.State.Peers() {
			if u, err := url.Parse(peer.APIURL); err == nil && peer.Name == c.Name && c.Present != nil {
				c.Link = u.Scheme + "://" + u.Host + "/ui?last=" + p.Window.Name
			}
		}
		c.Address = p.address(a.Member)
		if c.Class == "outage" {
			c.Seen = p.lastSeen(a.Member)
		}
		p.advise(&c)
		c.Buttons = p.buttons(c)
		cards = append(cards, c)
	}
	return cards
}

// card returns a member's role and state.
func (p page) card(a chronicle.Account) card {
	r, leads := p.report(a.Member), a.Member == p.Health.Leader
	c := card{Member: r.Key, Present: a.Present, Why: a.Silent, Title: "replica", Class: "replica"}
	c.Name, c.State = a.Member, stateOf(r)
	switch {
	case a.Present == nil && p.hasProblem(func(found health.Problem) bool { return found.Code == health.TLSFailed && found.Member == c.Name }):
		c.Title, c.Class, c.Leader = "TLS error", "moving", leads
	case a.Present == nil && r.Member == "":
		c.Title, c.Class, c.Leader = "no answer", "outage", leads
	case a.Present != nil && classOf(a.Present.Phase) == "moving":
		c.Title, c.Class = string(a.Present.Phase), "moving"
	case leads && a.Present != nil && a.Present.Phase == fsm.Following: // it has stepped down, and its key remains
	case leads && c.Role == events.RoleStandbyLeader:
		c.Title = "standby leader"
	case leads && p.Health.Writable != health.Yes:
		c.Title, c.Class = "leader", "moving"
	case leads:
		c.Title, c.Class = "primary", "primary"
	case r.Primary:
		c.Title, c.Class = "primary, not the leader", "moving"
	case quorum.Has(p.View.Sync.Standbys, c.Name) && p.leader().Primary && (r.Streaming || r.Partial):
		c.Title = "synchronous standby"
	}
	return c
}

// stateOf returns the state of a member's PostgreSQL, or "" if that is not known.
func stateOf(r health.Report) string {
	switch {
	case !r.Answers && r.Key.State == "running":
		return "no answer"
	case !r.Answers:
		return r.Key.State
	case r.Streaming:
		return "streaming"
	case r.Primary, r.Partial: // an older Patroni doesn't say whether it streams
		return "running"
	}
	return "not streaming"
}

// advise adds the member's own reason and advice, unless the banner has said them.
func (p page) advise(c *card) {
	if c.Present != nil && (c.Brief.Trouble || c.Class != "primary") {
		c.Why = c.Brief.Why
	}
	if c.Present != nil && !c.Brief.NeedsNoAction() {
		c.Do = c.Brief.Do
	}
	for _, found := range p.Health.Problems {
		if found.Severity < health.Warning {
			continue
		}
		ofCluster := c.Present != nil && found.Code == c.Brief.Code && (found.Member == "" || found.Code == health.StoreUnreachable)
		if found.Cause == c.Why || found.Code == health.StoreUnreachable && found.Member == c.Name || ofCluster {
			c.Why = ""
		}
		if found.Member == c.Name || found.Remedy == c.Do || ofCluster {
			c.Do = ""
		}
	}
}

// address returns that of a member's PostgreSQL. It is remembered after the member's key has gone.
func (p page) address(name events.NodeName) string {
	for _, m := range slices.Concat(p.View.Members, p.State.Peers()) {
		if up, known := m.Upstream(); known && m.Name == name {
			return up.Addr()
		}
	}
	return ""
}

// lastSeen says when the key of a member that doesn't answer was last in the store. A key outlasts a dead host by up to a ttl.
func (p page) lastSeen(name events.NodeName) string {
	s := p.State
	_, there := p.View.Member(name)
	left := slices.IndexFunc(s.Memory.Departures, func(d fsm.Departure) bool { return d.Name == name })
	var at time.Time
	switch {
	case there && s.Store.DownSince == 0:
		return "its key is still in the DCS"
	case there:
		at = time.Unix(0, s.Wall).Add(-s.Now.Sub(s.Store.DownSince))
	case left >= 0:
		at = time.Unix(0, s.Memory.Departures[left].Wall)
	case s.Memory.Leader == name && s.Memory.FreeWall != 0:
		at = time.Unix(0, s.Memory.FreeWall)
	default:
		return "not known"
	}
	return fmt.Sprintf("before %s (%s ago)", p.Clock(at), max(p.Until.Sub(at), time.Second).Round(time.Second))
}

// lag returns how much of the leader's WAL a standby has yet to replay. That is known only while both answer.
func (p page) lag(name events.NodeName) (bytes int64, known bool) {
	leader, r := p.leader(), p.report(name)
	known = name != leader.Member && p.leaderRuns() && r.Answers && !r.Primary
	return max(int64(leader.Position)-int64(cmp.Or(r.Replayed, r.Position)), 0), known
}
