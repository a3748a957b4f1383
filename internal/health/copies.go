package health

import (
	"slices"
	"strings"
)

// withoutCopies returns the reports, with no answer in place of each that comes from a copy of this cluster (S71).
func (c Cluster) withoutCopies() []Report {
	reports := slices.Clone(c.Reports)
	for i, r := range reports {
		if why := c.foreign(r); why != "" {
			reports[i] = Report{Member: r.Member, Unreachable: why, Foreign: true}
		}
	}
	return reports
}

// besideCopies corrects the advice to start a member that runs in another cluster. A member that may not race asks nobody, and
// so can't know that.
func besideCopies(remedy string, reports []Report) string {
	first, rest, _ := strings.Cut(remedy, ". ")
	names, starts := strings.CutPrefix(first, "Start ")
	for _, r := range reports {
		if starts && r.Foreign && slices.Contains(strings.Split(names, " and "), string(r.Member)) {
			return string(r.Member) + " runs under another DCS or namespace, so a failover here makes two clusters. " +
				"If that is a mistake, correct the members' files. " + rest
		}
	}
	return remedy
}

// foreign says why the report of a member without a key is another cluster's, by the reports of those that have one.
func (c Cluster) foreign(r Report) string {
	if _, registered := c.View.Member(r.Member); registered {
		return ""
	}
	hasOwnLock := r.Leads && !r.Failsafe && r.Trouble.Code != StoreUnreachable || r.Partial && r.Primary
	for _, witness := range c.Reports {
		retired := slices.ContainsFunc(witness.Missing, func(m Absent) bool { return m.Name == r.Member && m.Retired })
		switch _, registered := c.View.Member(witness.Member); {
		case !registered:
		case r.Path != "" && witness.Path != "" && r.Path != witness.Path:
			return "it now belongs to the cluster " + r.Path
		case retired && hasOwnLock && c.StoreError == "" && witness.Trouble.Code != StoreUnreachable:
			return "it has left, and now leads a cluster that this DCS doesn't know"
		}
	}
	return ""
}
