package health

import (
	"fmt"
	"slices"
	"strings"
)

// Lines formats a problem for a terminal: what and why, then the remedy.
func (p Problem) Lines() []string {
	lines := []string{fmt.Sprintf("%s [%s] %s", strings.ToUpper(p.Severity.String()), p.Code, p.Finding())}
	if p.Remedy != "" {
		lines = append(lines, "  -> "+p.Remedy)
	}
	return lines
}

// Lines formats a group for a terminal: the cause with its remedy, and below them the effects.
func (g Group) Lines() []string {
	lines := g.Problem.Lines()
	lines[0] = strings.Replace(lines[0], "["+string(g.Code)+"]", g.Codes(), 1)
	if len(g.Effects) > 0 {
		lines = append(lines, "  As a result:")
	}
	for _, p := range g.Effects {
		for _, line := range p.Lines() {
			lines = append(lines, "    "+line)
		}
	}
	return lines
}

// Codes returns the codes of the group's cause, each in brackets.
func (g Group) Codes() string {
	text := "[" + string(g.Code) + "]"
	for _, code := range g.Also {
		text += " [" + string(code) + "]"
	}
	return text
}

// Finding is the title with its cause.
func (p Problem) Finding() string {
	if p.Cause == "" {
		return p.Title
	}
	return fmt.Sprintf("%s Cause: %s.", p.Title, strings.TrimSuffix(p.Cause, "."))
}

// Overall is the headline without the worst problem's title, for a text that goes on to list the problems.
func (a Assessment) Overall() string {
	switch {
	case a.Severity < Warning:
		return a.Headline
	case a.Severity == Warning && a.Writable != Yes && slices.ContainsFunc(a.Groups, func(g Group) bool { return g.Code == PlannedChange }):
		return a.Headline
	case a.Writable == Unknown:
		return "It is not known whether clients can write."
	case a.Writable == Yes && slices.ContainsFunc(a.Problems, FaultOf(a.Leader, LockQueue).Matches):
		return fmt.Sprintf("%s is the primary, but a lock holds up some clients.", a.Leader)
	case a.Writable == Yes:
		return fmt.Sprintf("%s is the primary, and clients can write.", a.Leader)
	case a.Severity == Warning:
		return fmt.Sprintf("%s is the standby leader.", a.Leader)
	default:
		return "Clients cannot write."
	}
}

// TellsOutlook reports whether a problem already says that nobody would take over, and why.
func (a Assessment) TellsOutlook() bool {
	return a.Failover.Successor == "" && slices.ContainsFunc(a.Problems, func(p Problem) bool {
		return slices.Contains([]Code{NoSuccessor, LeaderUnreachable, MaintenanceMode, Suspended}, p.Code) ||
			p.Code == StoreUnreachable && a.Writable == No && p.Severity == Critical
	})
}

// Lines formats the verdict for a terminal, with the groups that show selects by their cause.
func (a Assessment) Lines(show func(Problem) bool) []string {
	lines := []string{"Health: " + a.Overall()}
	for _, g := range a.Groups {
		if show(g.Problem) {
			lines = append(lines, g.Lines()...)
		}
	}
	if summary := a.BackupSummary(); summary != "" {
		lines = append(lines, "Backup: "+summary)
	}
	if a.Import != nil {
		lines = append(lines, "Import: "+a.Import.Summary())
	}
	if outlook := a.Outlook(); outlook != "" && !a.TellsOutlook() {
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
