package doctor

import (
	"slices"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/survey"
)

// ownChecks are the problems that another check reports in more detail, so that --skip of that check silences them.
var ownChecks = []health.Code{
	health.StoreUnreachable, health.MaintenanceMode, health.Suspended, health.FencingOff, health.WatchdogBroken, health.MemberUnreachable,
	health.SlotLostChanges, health.SlotWouldBeLost, health.SlotUnread,
	health.ArchiveFailing, health.ArchiveBacklog, health.ArchiveGap, health.RestartPending,
}

// health reports the assessment that `regent list` and the web page show.
func (e *exam) health() string {
	if !e.clusterKnown() {
		return ""
	}
	verdict := health.Assess(survey.Cluster(e.Config.Scope, e.view, e.reports))
	for _, p := range verdict.Problems {
		if !slices.Contains(ownChecks, p.Code) {
			e.say(Level(p.Severity), "[%s] %s", p.Code, p.Finding()).then("%s", p.Remedy)
		}
	}
	if len(e.found) == 0 && verdict.Severity >= health.Warning {
		e.say(Note, "%s", verdict.Headline).then("see the other checks")
	}
	return "if the leader died now: " + verdict.Outlook()
}
