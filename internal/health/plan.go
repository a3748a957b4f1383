package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Plan summarizes the plan of `regent init` with which a member runs. It has no value of a setting, because anybody can read a report.
//
// A bundle's time says which of two plans is the later one, but not that they differ. It also changes for a new certificate,
// for a new host, and for a setting of one host. So the members compare the parts that they must have in common.
type Plan struct {
	// Made is the time of the member's bundle. It is zero if that is not known.
	Made time.Time `json:"made,omitzero" yaml:"made"`
	// Parts has a digest for each part that is not empty. It is nil if a former release has joined the member.
	Parts map[string]string `json:"parts,omitempty" yaml:"parts,omitempty"`
	// Changed has, for each part that has changed on this member, the time of its last bundle without that change.
	Changed map[string]time.Time `json:"changed,omitempty" yaml:"changed,omitempty"`
	// Own are the settings for which the member has a value of its own, so that the common one doesn't concern it.
	Own []string `json:"own,omitempty" yaml:"-"`
}

// HostPart names the part of a plan that concerns only one member: its address and site.
func HostPart(member events.NodeName) string { return hostParts + string(member) }

const hostParts = "hosts."

// lacks returns the parts in which a later plan differs from this member's.
func (p *Plan) lacks(later *Plan, member events.NodeName) (parts []string) {
	if p == nil || p.Made.IsZero() || !p.Made.Before(later.Made) || later.Parts == nil {
		return nil
	}
	for _, part := range slices.Concat(slices.Collect(maps.Keys(later.Parts)), slices.Collect(maps.Keys(p.Parts)),
		slices.Collect(maps.Keys(later.Changed))) {
		differs := p.Parts[part] != later.Parts[part]
		if p.Parts == nil {
			differs = !p.Made.After(later.Changed[part])
		}
		ofAnother := strings.HasPrefix(part, hostParts) && part != HostPart(member)
		if differs && !ofAnother && !slices.Contains(p.Own, part) {
			parts = append(parts, part)
		}
	}
	slices.Sort(parts)
	return slices.Compact(parts)
}

// OutdatedPlans returns a problem for each member that lacks a change of the latest plan that any member has.
func OutdatedPlans(scope string, reports []Report) (problems []Problem) {
	latest := Report{Plan: &Plan{}}
	for _, r := range reports {
		if r.Plan != nil && r.Plan.Parts != nil && r.Plan.Made.After(latest.Plan.Made) {
			latest = r
		}
	}
	for _, r := range reports {
		parts := r.Plan.lacks(latest.Plan, r.Member)
		if len(parts) == 0 {
			continue
		}
		if len(parts) > 5 {
			parts = append(parts[:4], fmt.Sprintf("%d more", len(parts)-4))
		}
		p := Problem{
			Code: PlanOutdated, Severity: Warning, Member: r.Member, Title: fmt.Sprintf("%s has an older plan than %s.", r.Member, latest.Member),
			Cause:  "it lacks the changes of " + strings.Join(parts, ", "),
			Remedy: fmt.Sprintf("Run `regent apply %s`, or `regent join` on %s with its current bundle.", scope, r.Member),
		}
		if latest.Plan.Parts[HostPart(r.Member)] == "" {
			p.Cause = "the later plan doesn't have this host"
			p.Remedy = fmt.Sprintf("Stop and disable its agent, and run `regent remove --member %s`. "+
				"If it is to stay, add it to cluster.yml, and run `regent apply %s`.", r.Member, scope)
		}
		problems = append(problems, p)
	}
	return problems
}

// UpToDateCandidate returns the member that a switchover should name, so that the leader doesn't choose one with an older plan.
// It is empty if the leader can't choose such a member, or if the site that it would choose has no better one.
func UpToDateCandidate(c Cluster, dropSlots bool) events.NodeName {
	a := assess(c)
	able, _ := a.switchoverCandidates(a.leader.Successors, dropSlots)
	outdated := func(name events.NodeName) bool { return a.has(PlanOutdated, name) }
	// Also if the first is up to date, because the leader's order changes with the WAL positions.
	if slices.ContainsFunc(able, outdated) {
		for _, name := range able {
			if !outdated(name) && !a.siteOf(name).Apart(a.siteOf(able[0])) {
				return name
			}
		}
	}
	return ""
}

// CandidateWarning words an outdated plan for a command that may make the member the primary.
func (p Problem) CandidateWarning() string {
	return fmt.Sprintf("Warning: %s As the primary, %s may lock out applications or members.", p.Finding(), p.Member)
}
