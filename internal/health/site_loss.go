package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/topology"
)

// SiteLoss is what would happen if a whole site were lost now.
type SiteLoss struct {
	Site    events.Site       `json:"site"`
	Members []events.NodeName `json:"members,omitempty"`
	// Voters are the store's voters that are known to be in the site.
	Voters []string `json:"voters,omitempty"`
	// Survives says whether the cluster would serve its clients afterwards, without an operator.
	Survives Answer `json:"survives"`
	// Store says whether the store would keep its majority.
	Store Answer `json:"store_survives"`
	Aftermath
	// Unplaced are the members without a site, if the outcome depends on them. Aftermath assumes that they are lost too.
	Unplaced []events.NodeName `json:"members_without_site,omitempty"`
	// Outlook says all that in sentences.
	Outlook string `json:"outlook"`
}

// Aftermath is what the members do after a loss, provided that the store works.
type Aftermath struct {
	// Leader is the present leader or its most likely successor. If there would be none, Obstacle says why.
	Leader   events.NodeName `json:"leader,omitempty"`
	Obstacle string          `json:"obstacle,omitempty"`
	// KeepsCommits is set if the remaining members have every acknowledged commit.
	KeepsCommits bool `json:"keeps_commits"`
	// Commits is empty without a leader, and in a standby cluster.
	Commits CommitMode `json:"commits,omitempty"`
}

// CommitMode is how a primary acknowledges commits.
type CommitMode string

// The commit modes.
const (
	CommitsSynchronous  CommitMode = "synchronous"
	CommitsAsynchronous CommitMode = "asynchronous"
	// CommitsWait means that strict mode is on, and that no standby may be synchronous.
	CommitsWait CommitMode = "wait"
)

func (a *assessor) siteLoss(site events.Site) SiteLoss {
	there := func(r Report) bool { return site.Same(a.siteOf(r.Member)) }
	perhaps := func(r Report) bool { return there(r) || a.siteOf(r.Member) == "" }
	l := SiteLoss{
		Site: site, Members: a.members(there), Voters: a.votersIn(site), Store: a.storeSurvives(site, true),
		Aftermath: a.without(perhaps),
	}
	best := a.without(there)
	if best.Leader != l.Leader || best.KeepsCommits != l.KeepsCommits || best.Commits != l.Commits {
		l.Unplaced = a.members(func(r Report) bool { return a.siteOf(r.Member) == "" })
	}
	switch {
	case l.Store == No || !best.serves() && !l.serves():
		l.Survives = No
	case l.Store == Yes && best.serves() && l.serves():
		l.Survives = Yes
	default:
		l.Survives = Unknown
	}
	l.Outlook = a.describeLoss(l)
	return l
}

func (m Aftermath) serves() bool { return m.Leader != "" && m.Commits != CommitsWait }

// without predicts the loss of some members.
func (a *assessor) without(lost func(Report) bool) Aftermath {
	m := Aftermath{Leader: a.Leader, KeepsCommits: true}
	if lost(a.leader) {
		elected := quorum.Elects(a.View.Sync, a.members(func(r Report) bool { return r.Answers && !lost(r) }))
		m.KeepsCommits = a.Rules.Standby || a.Rules.Synchronous && elected && !a.leader.LocalCommit
		m.Leader, m.Obstacle = a.successorWithout(lost)
	}
	switch {
	case m.Leader == "" || a.Rules.Standby:
	case !a.Rules.Synchronous || a.leader.LocalCommit:
		m.Commits = CommitsAsynchronous
	case slices.ContainsFunc(a.Reports, func(r Report) bool { return a.wouldConfirm(r, m.Leader, lost) }):
		m.Commits = CommitsSynchronous
	case a.Rules.Strict:
		m.Commits = CommitsWait
	default:
		m.Commits = CommitsAsynchronous
	}
	return m
}

// wouldConfirm reports whether a member could be a synchronous standby of that primary after the loss. That takes a direct stream.
func (a *assessor) wouldConfirm(r Report, primary events.NodeName, lost func(Report) bool) bool {
	upstream := a.report(r.ReplicateFrom)
	cascades := upstream.Answers && !lost(upstream) && upstream.Member != primary && topology.Bypassed(a.View, r.Key, a.Leader) == ""
	return !lost(r) && !cascades && r.Key.Stranded == "" && a.couldConfirm(r, primary) && a.allows(primary, r)
}

// couldConfirm reports whether a member could be a synchronous standby of that primary, whatever their sites.
func (a *assessor) couldConfirm(r Report, primary events.NodeName) bool {
	return r.Member != primary && r.Answers && !r.Key.Tags.NoSync && !r.Key.Tags.NoStream && r.Key.ApplyDelay == 0
}

func (a *assessor) allows(primary events.NodeName, standby Report) bool {
	return a.Rules.CrossSite.Allows(a.siteOf(primary), a.siteOf(standby.Member))
}

// successorWithout returns who takes over among the remaining members, or why nobody does.
func (a *assessor) successorWithout(lost func(Report) bool) (events.NodeName, string) {
	switch e := a.elect(lost); {
	case e.winner.Member != "":
		return e.winner.Member, ""
	case len(e.obstacles) == 0:
		return "", "no member is left"
	case a.Rules.Paused:
		return "", "maintenance mode is on"
	default:
		return "", strings.Join(e.obstacles, "; ")
	}
}

func (a *assessor) describeLoss(l SiteLoss) string {
	var text []string
	say := func(format string, args ...any) { text = append(text, fmt.Sprintf(format, args...)) }
	switch l.Store {
	case No:
		say("The store would lose its majority.")
	case Unknown:
		say("It is not known whether the store would keep its majority. If it does:")
	case Yes:
	}
	if len(l.Unplaced) > 0 {
		say("Suppose that the members without a site (%s) are lost too.", join(l.Unplaced))
	}
	switch {
	case l.Store == No && l.Leader != a.Leader:
		say("Nobody would take over.")
	case l.Store == No && len(l.Members) == 0:
		say("%s would stop leading, unless failsafe mode is on.", a.Leader)
	case l.Store == No:
		say("%s would stop leading.", a.Leader)
	case l.Leader == "":
		say("Nobody would take over: %s.", l.Obstacle)
	case l.Leader == a.Leader:
		say("%s would remain the leader.", l.Leader)
	default:
		say("%s would take over.", l.Leader)
	}
	switch {
	case l.Leader == a.Leader || a.Rules.Standby:
	case l.KeepsCommits:
		say("No acknowledged commit would be lost.")
	case len(l.Members) == len(a.Reports):
		say("The data would be lost.")
	default:
		say("The last commits could be lost.")
	}
	switch {
	case l.Store == No || !a.Rules.Synchronous || a.leader.LocalCommit:
	case l.Commits == CommitsWait:
		say("Commits would then wait, because no standby could be synchronous and synchronous_mode_strict is on.")
	case l.Commits == CommitsAsynchronous && a.leader.Needed == 0 && !a.leader.Partial:
		say("Replication would remain asynchronous.")
	case l.Commits == CommitsAsynchronous:
		say("Replication would then be asynchronous.")
	}
	return strings.Join(text, " ")
}

// Verdict says in a few words whether the cluster would survive.
func (l SiteLoss) Verdict() string {
	switch {
	case l.Survives == No:
		return "outage"
	case l.Survives != Yes:
		return "not known"
	case !l.KeepsCommits:
		return "survives, may lose commits"
	default:
		return "survives"
	}
}
