package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/fsm/quorum"
)

// Cluster is all that an assessment is made from.
type Cluster struct {
	Scope string
	// View is the store's keys. With StoreError they are the last that were seen, if any.
	View       events.ClusterView
	StoreError string
	// StoreWaited is how long a command has waited for the store in vain, without an error.
	StoreWaited time.Duration
	// Change is the store's record of an upgrade or restore, during which members may have no key.
	Change cutover.Change
	// Rules apply if no member reports its own.
	Rules Rules
	// LeaderMissed is how long the leader is known to have been unreachable.
	LeaderMissed time.Duration
	// Reports has one for each member that was asked. A member of the view without one counts as unreachable.
	Reports []Report
}

// Answer is yes, no, or unknown.
type Answer string

// The answers.
const (
	Yes     Answer = "yes"
	No      Answer = "no"
	Unknown Answer = "unknown"
)

// Assessment is the verdict on a cluster. It is the answer to GET /assessment.
type Assessment struct {
	// Severity is that of the worst problem. Headline summarizes it in one line.
	Severity Severity        `json:"severity"`
	Headline string          `json:"headline"`
	Leader   events.NodeName `json:"leader,omitempty"`
	// Writable says whether clients can write now. In a standby cluster they never can, and that is not a problem.
	Writable Answer   `json:"writable"`
	Failover Failover `json:"failover"`
	// Sites is empty if the cluster has none, or has no working leader.
	Sites []SiteLoss `json:"sites,omitempty"`
	// Backups is nil if no member that answers expects backups, or knows of one.
	Backups *Backups `json:"backups,omitempty"`
	// Import is nil unless the primary reports an open import.
	Import *Import `json:"import,omitempty"`
	// Poolers are the PgBouncers that Regent manages.
	Poolers []PoolerState `json:"poolers,omitempty"`
	// Problems are sorted worst first. They are for programs, and Groups has the same for people.
	Problems []Problem `json:"problems"`
	Groups   []Group   `json:"groups,omitempty"`
}

// assessor builds an Assessment.
type assessor struct {
	Cluster
	Assessment
	// leader is the report of the member that holds the leader lock; the zero value: none does.
	leader Report
	// excused are the problems that follow from the planned change.
	excused []Problem
	planned Planned
}

// Assess evaluates a cluster's health.
func Assess(c Cluster) Assessment { return assess(c).Assessment }

func assess(c Cluster) *assessor {
	a := &assessor{Cluster: c, Problems: []Problem{}}
	a.complete()
	for _, r := range a.Reports {
		a.checkDisks(r)
	}
	a.checkWrites()
	a.checkWraparound()
	a.checkStore()
	a.checkStoreServers()
	for _, r := range a.Reports {
		a.checkMember(r)
		a.checkSessions(r)
	}
	a.Problems = append(a.Problems, RejectedParameters(a.Scope, a.Reports)...)
	a.checkConsumers()
	a.checkSites()
	a.checkFailover()
	a.checkBackups()
	a.checkImport()
	a.checkPoolers()
	a.checkCertificates()
	a.Problems = append(a.Problems, OutdatedPlans(a.Scope, a.Reports)...)
	a.excusePlanned()
	fitToPlan(a.Scope, a.Reports, a.Problems)
	slices.SortStableFunc(a.Problems, func(x, y Problem) int { return cmp.Compare(y.Severity, x.Severity) })
	if len(a.Problems) > 0 {
		a.Severity = a.Problems[0].Severity
	}
	a.group()
	a.Headline = a.headline()
	return a
}

// complete gives each known member a report, and finds the leader and the rules.
func (a *assessor) complete() {
	a.Reports = a.withoutCopies()
	for i, r := range a.Reports {
		a.Reports[i].Misaddressed = a.misaddressed(r)
		a.Reports[i].Trouble.Cause = strings.ReplaceAll(r.Trouble.Cause, "this member", string(r.Member))
		if r.TLS != nil && hasPlan(a.Reports) { // its reason ends with the remedy
			a.Reports[i].Unreachable = AdviceForPlan(a.Scope, r.Unreachable)
			a.Reports[i].TLS = &TLSFailure{Cause: r.TLS.Cause, Remedy: AdviceForPlan(a.Scope, r.TLS.Remedy)}
		}
	}
	expect := func(name events.NodeName, why string) {
		if name != "" && a.report(name).Member == "" {
			a.Reports = append(a.Reports, Report{Member: name, Unreachable: why})
		}
	}
	for _, m := range a.View.Members {
		expect(m.Name, "it was not asked")
	}
	a.Leader = a.View.Leader.Name
	for _, r := range slices.Clone(a.Reports) {
		if r.Leads && !a.report(a.Leader).Leads { // its report is newer than the view
			a.Leader = r.Member
		}
		for _, m := range r.Missing {
			expect(m.Name, "it has no key in the store")
		}
	}
	expect(a.Leader, "it has no key in the store")
	slices.SortFunc(a.Reports, func(x, y Report) int { return cmp.Compare(x.Member, y.Member) })
	a.leader = a.report(a.Leader)
	for _, r := range append(slices.Clone(a.Reports), a.leader) {
		if a.leader.Answers && len(a.leader.StoreVoters) == 0 { // the leader may not have asked the store yet
			a.leader.StoreVoters = r.StoreVoters
		}
		if r.Rules.TTL != 0 {
			a.Rules = r.Rules
		}
	}
}

func (a *assessor) report(name events.NodeName) Report {
	if i := slices.IndexFunc(a.Reports, func(r Report) bool { return r.Member == name }); i >= 0 {
		return a.Reports[i]
	}
	return Report{}
}

func (a *assessor) members(which func(Report) bool) (names []events.NodeName) {
	for _, r := range a.Reports {
		if which(r) {
			names = append(names, r.Member)
		}
	}
	return names
}

// troubled is the first member that reports one of the codes, which are tried in their order.
func (a *assessor) troubled(codes ...Code) (Report, bool) {
	for _, code := range codes {
		if names := a.members(func(r Report) bool { return r.Trouble.Code == code }); len(names) > 0 {
			return a.report(names[0]), true
		}
	}
	return Report{}, false
}

// add records a problem without a subject.
func (a *assessor) add(code Code, severity Severity, member events.NodeName, title, cause, remedy string) {
	a.record(Problem{Code: code, Severity: severity, Member: member, Title: title, Cause: cause, Remedy: remedy})
}

// addAbout records a problem with its subject.
func (a *assessor) addAbout(subject string, code Code, severity Severity, member events.NodeName, title, cause, remedy string) {
	a.record(Problem{Code: code, Severity: severity, Member: member, Subject: subject, Title: title, Cause: cause, Remedy: remedy})
}

// record records a problem, unless one with the same code, member and title exists.
func (a *assessor) record(p Problem) {
	if !slices.ContainsFunc(a.Problems, func(q Problem) bool { return q.Code == p.Code && q.Member == p.Member && q.Title == p.Title }) {
		a.Problems = append(a.Problems, p)
	}
}

// has reports whether there is a problem with that code and member.
func (a *assessor) has(code Code, member events.NodeName) bool {
	return slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Code == code && p.Member == member })
}

func (a *assessor) headline() string {
	leads := fmt.Sprintf("%s is the primary", a.Leader)
	if a.Rules.Standby {
		leads = fmt.Sprintf("%s is the standby leader", a.Leader)
	}
	fatal := slices.IndexFunc(a.Sites, func(l SiteLoss) bool { return l.Survives == No })
	planned := slices.IndexFunc(a.Groups, func(g Group) bool { return g.Code == PlannedChange })
	switch {
	case planned >= 0 && a.Writable != Yes && a.Severity < Critical && !a.Rules.Standby:
		return a.Groups[planned].Title + " Writes pause meanwhile."
	case planned >= 0 && a.Severity < Warning:
		return a.Groups[planned].Title
	case a.Severity < Warning && len(a.Sites) > 1 && fatal >= 0:
		return fmt.Sprintf("%s. The loss of the site %s would be an outage.", leads, a.Sites[fatal].Site)
	case a.Severity < Warning && a.has(BackupMissing, ""):
		return leads + ". The present data has no backup of its own yet."
	case a.Severity < Warning && a.has(SiteStoreUnknown, ""):
		return leads + ", and no problem is known."
	case a.Severity < Warning:
		return leads + ", and all is well."
	case a.Severity == Warning:
		return leads + ". " + a.Groups[0].Title
	case a.Writable == No && !a.Rules.Standby:
		return "Clients cannot write. " + a.Groups[0].Title
	default:
		return a.Groups[0].Title
	}
}

func join(names []events.NodeName) string { return quorum.Join(names, ", ") }
