package web

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
)

// Window is how far the page looks back.
type Window struct {
	Name   string
	Length time.Duration
}

var windows = []Window{{"1m", time.Minute}, {"15m", 15 * time.Minute}, {"2h", 2 * time.Hour}, {"1d", 24 * time.Hour},
	{"7d", 7 * 24 * time.Hour}}

// WindowOf returns the window with that name. The default is two hours, which covers the incident that an operator was
// paged for.
func WindowOf(name string) Window {
	if i := slices.IndexFunc(windows, func(w Window) bool { return w.Name == name }); i >= 0 {
		return windows[i]
	}
	return windows[2]
}

// Page is the cluster as one member sees it.
type Page struct {
	State  *fsm.State
	Health health.Assessment
	Window Window
	// Login and Certificate say whether requests that change something need credentials or a client certificate.
	Login, Certificate bool
}

// HTML renders the page.
func (p Page) HTML(h chronicle.History) ([]byte, error) {
	return render("page.html", page{Page: p, past: pastOf(h), View: p.State.Store.View, Windows: windows})
}

type page struct {
	Page
	past
	View    events.ClusterView
	Windows []Window
}

// card shows one member: its key in the store, and its own account.
type card struct {
	events.Member
	*chronicle.Present
	Title, Class, Lag, Link, Address, Seen, Why, Do string
	// Unwell is set if the member answers, and has a problem. Its badge then doesn't have the colour of its role.
	Unwell bool
}

// Cards returns a card for each member, including those that have just disappeared.
func (p page) Cards() (cards []card) {
	for _, a := range p.Accounts {
		m, there := p.View.Member(a.Member)
		c := card{Member: m, Present: a.Present, Why: a.Silent, Title: "replica", Class: "replica"}
		c.Name, c.State = a.Member, cmp.Or(m.ReplicationState, m.State)
		switch leads := a.Member == p.View.Leader.Name; {
		case a.Present == nil && slices.ContainsFunc(p.Health.Problems, func(found health.Problem) bool {
			return found.Code == health.TLSFailed && found.Member == a.Member
		}):
			c.Title, c.Class = "TLS error", "moving"
		case a.Present == nil && (!there || a.Silent != chronicle.ErrNone.Error()):
			c.Title, c.Class, c.Member = "no answer", "outage", events.Member{Name: a.Member}
		case a.Present != nil && classOf(a.Present.Phase) == "moving":
			c.Title, c.Class = string(a.Present.Phase), "moving"
		case leads && a.Present != nil && a.Present.Phase == fsm.Following: // the view is outdated
			c.State = ""
		case leads && m.Role == events.RoleStandbyLeader:
			c.Title = "standby leader"
		case leads && p.Health.Writable != health.Yes:
			c.Title, c.Class = "leader", "moving"
		case leads:
			c.Title, c.Class = "primary", "primary"
		case quorum.Has(p.View.Sync.Standbys, a.Member):
			c.Title = "synchronous standby"
		}
		c.Unwell = c.Class != "outage" && p.hasProblem(func(found health.Problem) bool { return found.Member == c.Name })
		if c.Name != p.View.Leader.Name && c.XLogLocation != 0 {
			c.Lag = events.Size(p.lag(m))
		}
		if u, err := url.Parse(m.APIURL); err == nil && c.Present != nil && c.Name != p.State.Self {
			c.Link = u.Scheme + "://" + u.Host + "/ui?last=" + p.Window.Name
		}
		c.Address = p.address(a.Member)
		if c.Class == "outage" {
			c.Seen = p.lastSeen(a.Member)
		}
		if c.Present != nil && (c.Brief.Trouble || c.Class != "primary") {
			c.Why = c.Brief.Why
		}
		if c.Present != nil && !c.Brief.NeedsNoAction() {
			c.Do = c.Brief.Do
		}
		for _, found := range p.Health.Problems { // the banner has said these
			if found.Severity < health.Warning {
				continue
			}
			ofCluster := c.Present != nil && found.Code == c.Brief.Code && found.Member == ""
			if found.Cause == c.Why || found.Code == health.StoreUnreachable && found.Member == c.Name || ofCluster {
				c.Why = ""
			}
			if found.Member == c.Name || found.Remedy == c.Do || ofCluster {
				c.Do = ""
			}
		}
		cards = append(cards, c)
	}
	return cards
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

// lag prefers the leader's own measurement, because the positions in the store are from different times.
func (p page) lag(m events.Member) int64 {
	if samples := p.Account(p.View.Leader.Name).Samples; len(samples) > 0 {
		if lag, ok := samples[len(samples)-1].Lag[m.Name]; ok {
			return lag
		}
	}
	return max(int64(p.View.LeaderPosition())-int64(m.XLogLocation), 0)
}

type headline struct {
	story.Brief
	Class string
	// Also and Effects are those of the worst group.
	Also    []health.Code
	Effects []health.Problem
}

// Headline is the cluster's worst problem, or that it has none.
func (p page) Headline() headline {
	h := headline{What: p.Health.Headline, Class: "primary"}
	if p.Health.Writable != health.Yes && !p.standbyCluster() { // a planned change
		h.Class = "moving"
	}
	if p.Health.Severity >= health.Warning {
		worst := p.Health.Groups[0]
		h.Also, h.Effects = worst.Also, worst.Effects
		h.Code, h.Why, h.Do, h.Class = worst.Code, worst.Cause, worst.Remedy, "moving"
	}
	if p.Health.Severity == health.Critical {
		h.Class = "outage"
	}
	return h
}

func (p page) standbyCluster() bool { return p.State.Settings.Standby != nil }

// Further returns the warnings and critical groups after the headline's. Notes are shown on the members' cards.
func (p page) Further() []health.Group {
	all := slices.DeleteFunc(slices.Clone(p.Health.Groups), func(g health.Group) bool { return g.Severity < health.Warning })
	return all[min(len(all), 1):]
}

// Serving reports whether there is a leader to switch over from, or to copy from. A past loss of WAL doesn't affect it.
func (p page) Serving() bool {
	return p.Health.Leader != "" && !slices.ContainsFunc(p.Health.Problems, func(found health.Problem) bool {
		return slices.Contains([]health.Code{health.NoPrimary, health.LeaderUnreachable, health.StoreUnreachable, health.Suspended}, found.Code)
	})
}

// Outlook says what a failure of the leader would lead to, unless a problem says that.
func (p page) Outlook() string {
	if !p.Serving() || p.Health.TellsOutlook() {
		return ""
	}
	return p.Health.Outlook()
}

// Commits says which standbys commits wait for, unless the outlook or a problem says that.
func (p page) Commits() string {
	switch k := p.View.Sync; {
	case !p.State.Settings.Sync && p.Outlook() != "" && p.Health.Failover.SaysAsynchronous(),
		slices.ContainsFunc(p.Health.Problems, func(found health.Problem) bool { return found.Code == health.NotSynchronous }):
		return ""
	case !p.State.Settings.Sync:
		return "Replication is asynchronous."
	case len(k.Standbys) == 0:
		return "Synchronous mode is on, and no standby is synchronous."
	default:
		return "Commits wait for " + strings.ReplaceAll(quorum.OfKey(k).String(), ",", ", ") + "."
	}
}

// Latest returns the history with the newest entries first, cut to a readable length.
func (p page) Latest() past {
	out := p.past
	out.Entries, out.Outages = slices.Clone(p.Entries[max(len(p.Entries)-150, 0):]), slices.Clone(p.Outages)
	slices.Reverse(out.Entries)
	slices.Reverse(out.Outages)
	return out
}
