package health

import (
	"fmt"
	"slices"
	"strings"
)

// Lines formats a problem for a terminal: what and why, then the remedy.
func (p Problem) Lines() []string {
	return []string{fmt.Sprintf("%s [%s] %s", strings.ToUpper(p.Severity.String()), p.Code, p.Finding()), "  -> " + p.Remedy}
}

// Finding is the title with its cause.
func (p Problem) Finding() string {
	if p.Cause == "" {
		return p.Title
	}
	return fmt.Sprintf("%s Cause: %s.", p.Title, strings.TrimSuffix(p.Cause, "."))
}

// Lines formats the verdict for a terminal, with the problems that show selects.
func (a Assessment) Lines(show func(Problem) bool) []string {
	lines := []string{"Health: " + a.Headline}
	for _, p := range a.Problems {
		if show(p) {
			lines = append(lines, p.Lines()...)
		}
	}
	told := slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Code == NoSuccessor || p.Code == LeaderUnreachable })
	if outlook := a.Outlook(); outlook != "" && (!told || a.Failover.Successor != "") {
		lines = append(lines, "If the leader died now: "+outlook)
	}
	for _, l := range a.Sites {
		lines = append(lines, fmt.Sprintf("If the site %s were lost (%s): %s", l.Site, l.Verdict(), l.Outlook))
	}
	return lines
}

// Outlook says what a failure of the leader would lead to. It returns "" if there is no leader.
func (a Assessment) Outlook() string {
	if a.Leader == "" {
		return ""
	}
	return a.Failover.String()
}
