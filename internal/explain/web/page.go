package web

import (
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
	State *fsm.State
	// Health is the assessment of Cluster. Whatever the page shows as current comes from the reports in that, because the keys in
	// the store outlast what they say.
	Health  health.Assessment
	Cluster health.Cluster
	Window  Window
	Refused Refusals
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
		if overall := p.Health.Overall(); !strings.HasPrefix(h.What, overall) && !p.standbyCluster() {
			h.What = overall + " " + h.What
		}
	}
	return h
}

func (p page) standbyCluster() bool { return p.State.Settings.Standby != nil }

// Further returns the warnings and critical groups after the headline's. Notes are shown on the members' cards.
func (p page) Further() []health.Group {
	all := slices.DeleteFunc(slices.Clone(p.Health.Groups), func(g health.Group) bool { return g.Severity < health.Warning })
	return all[min(len(all), 1):]
}

// report returns what a member has just said of itself. Answers is false in it if the member, or its PostgreSQL, has not.
func (p page) report(name events.NodeName) health.Report {
	i := slices.IndexFunc(p.Cluster.Reports, func(r health.Report) bool { return r.Member == name && r.Unreachable == "" })
	if i < 0 || p.hasProblem(func(found health.Problem) bool { // another cluster may answer at its address
		return found.Member == name && (found.Code == health.MemberUnreachable || found.Code == health.LeaderUnreachable)
	}) {
		return health.Report{}
	}
	return p.Cluster.Reports[i]
}

func (p page) leader() health.Report { return p.report(p.Health.Leader) }

// leaderRuns reports whether the leader has just answered as the primary, or as the standby leader.
func (p page) leaderRuns() bool {
	return p.leader().Primary || p.leader().Answers && p.standbyCluster()
}

// Scheduled returns the time of a scheduled switchover, unless the store can't confirm that it still stands.
func (p page) Scheduled() string {
	if p.State.Store.DownSince != 0 {
		return ""
	}
	return p.View.Failover.ScheduledAt
}

// Serving reports whether there is a leader that answers, and reaches the store. A past loss of WAL doesn't affect it.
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

// Commits says which standbys commits wait for, unless the outlook or a problem says that, or no primary is known to commit.
func (p page) Commits() string {
	switch k := p.View.Sync; {
	case !p.State.Settings.Sync && p.Outlook() != "" && p.Health.Failover.SaysAsynchronous(),
		slices.ContainsFunc(p.Health.Problems, func(found health.Problem) bool { return found.Code == health.NotSynchronous }):
		return ""
	case !p.State.Settings.Sync:
		return "Replication is asynchronous."
	case !p.leader().Primary:
		return ""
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
