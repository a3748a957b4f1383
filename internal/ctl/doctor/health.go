package doctor

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/survey"
)

// topics says under which check a problem of the assessment is shown, unless that is health.
var topics = map[health.Code]string{
	health.NoPrimary: "members", health.LeaderUnreachable: "members", health.MemberUnreachable: "members", health.Suspended: "members",
	health.MemberNotReady: "members", health.NotStreaming: "members", health.Lagging: "members", health.TLSFailed: "members",
	health.RestartPending: "parameters", health.ParameterRejected: "parameters", health.WouldNotStart: "parameters",
	health.SlotLostChanges: "slots", health.SlotWouldBeLost: "slots", health.SlotUnread: "slots", health.SlotRetainsWAL: "slots",
	health.ArchiveFailing: "archiving", health.ArchiveBacklog: "archiving", health.ArchiveGap: "archiving",
	health.BackupFailed: "backups", health.BackupOverdue: "backups", health.BackupMissing: "backups", health.BackupUnknown: "backups",
	health.StoreUnreachable: "store", health.StoreDegraded: "store",
	health.PoolerMissing: "poolers", health.PoolerFailing: "poolers", health.CertificateExpiring: "tls", health.CertificateExpired: "tls",
	health.WatchdogBroken: "watchdog", health.MaintenanceMode: "fencing", health.FencingOff: "fencing",
	health.DiskFull: "disks", health.DiskReadOnly: "disks", health.JournalFailing: "disks",
}

// silenced are the problems that --skip of their check silences. The others are then shown under health.
var silenced = []health.Code{
	health.StoreUnreachable, health.MaintenanceMode, health.Suspended, health.FencingOff, health.WatchdogBroken, health.MemberUnreachable,
	health.BackupFailed, health.BackupOverdue, health.BackupMissing, health.BackupUnknown,
	health.SlotLostChanges, health.SlotWouldBeLost, health.SlotUnread, health.SlotRetainsWAL,
	health.ArchiveFailing, health.ArchiveBacklog, health.ArchiveGap, health.RestartPending, health.ParameterRejected,
	health.PoolerMissing, health.PoolerFailing, health.CertificateExpiring, health.CertificateExpired,
}

// graver are the problems that have a higher level here than in the assessment. The exit code for them is promised.
var graver = map[health.Code]Level{
	health.FencingOff: Critical, health.WatchdogBroken: Critical, health.SlotLostChanges: Critical, health.RestartPending: Warning,
}

// assess makes the assessment that `regent list` and the web page show. Without the store it is that of this host's
// agent, if that answers.
func (f *facts) assess() health.Assessment {
	if f.StoreErr != nil {
		return f.agentsVerdict
	}
	reports := slices.Clone(f.reports)
	for _, m := range f.members {
		i := slices.IndexFunc(reports, func(r health.Report) bool { return r.Member == m.Name && r.Partial })
		if i >= 0 && m.serverErr == nil {
			m.server.complete(&reports[i])
		}
	}
	c := survey.Cluster(f.Config.Scope, f.view, reports)
	c.Change = f.change
	return health.Assess(c)
}

// complete adds what PostgreSQL says to the report of a member that runs Patroni.
func (s serverReport) complete(r *health.Report) {
	for _, slot := range s.Slots {
		if !slot.Lost {
			r.AddSlot(slot.Name, slot.Active, slot.Kept)
		}
	}
	if s.archives() && s.Waiting > 0 {
		r.Key.Archive.Waiting, r.ArchiveWait = int(s.Waiting), time.Duration(s.Oldest)*time.Second
		if s.Failing != "" {
			r.Key.Archive.Failing = "archive " + s.Failing + ": the error is in PostgreSQL's log on that host"
		}
	}
}

// askVerdict returns the zero value if the agent gives no assessment. The members check reports that.
func askVerdict(ctx context.Context, client *http.Client, api string) health.Assessment {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, err := survey.Get(ctx, client, api, "/assessment", "")
	if err != nil {
		return health.Assessment{}
	}
	verdict, _ := health.ReadAssessment(body) // the zero value on an error
	return verdict
}

// assessed adds the assessment's problems, each under its check.
func (e *exam) assessed() {
	for _, p := range e.verdict.Problems {
		e.running = topics[p.Code]
		if e.running == "" || slices.Contains(e.skipped, e.running) && !slices.Contains(silenced, p.Code) {
			e.running = "health"
		}
		if !slices.Contains(e.skipped, e.running) {
			e.problems = append(e.problems, p)
			e.problem(p)
		}
	}
}

// problem adds a problem in the assessment's words. Only the advice may be more exact.
func (e *exam) problem(p health.Problem) {
	switch p.Code {
	case health.RestartPending:
		p.Remedy = e.restartAdvice(e.members)
	case health.SlotUnread:
		for _, m := range e.members {
			for _, s := range m.server.Slots {
				if m.Name == p.Member && p.Subject == s.Name {
					p.Remedy = e.release(m, s)
				}
			}
		}
	}
	e.say(max(p.Severity, graver[p.Code]), "[%s] %s", p.Code, p.Finding()).then("%s", p.Remedy)
}

// told reports whether the assessment has one of these problems for a member, or for the cluster if the name is empty.
func (f *facts) told(member events.NodeName, codes ...health.Code) bool {
	return slices.ContainsFunc(f.verdict.Problems, func(p health.Problem) bool {
		return (p.Member == member || member == "") && slices.Contains(codes, p.Code)
	})
}

// shown returns the finding for one of these problems of a member, or of anybody if the name is empty. It returns nil if
// there is none, or if its check is skipped.
func (e *exam) shown(member events.NodeName, codes ...health.Code) *Finding {
	return e.shownIf(func(p health.Problem) bool {
		return (p.Member == member || member == "") && slices.Contains(codes, p.Code)
	})
}

func (e *exam) shownIf(match func(health.Problem) bool) *Finding {
	if i := slices.IndexFunc(e.problems, match); i >= 0 {
		return &e.found[i]
	}
	return nil
}

// adopt is for a check that has seen a fault by its own means. If the assessment has a finding for it, that becomes the
// check's, at no lower level than the check would give it. If not, adopt returns false, and the check says it itself.
func (e *exam) adopt(f *Finding, l Level) bool {
	if f != nil {
		f.Check, f.Level = e.running, max(f.Level, l)
	}
	return f != nil
}

func (e *exam) health() string {
	switch {
	case e.verdict.Headline == "":
		e.clusterKnown()
		return ""
	case e.verdict.TellsOutlook() || e.verdict.Leader == "":
		return "there is no problem besides those of the other checks"
	}
	text := "if the leader died now: " + e.verdict.Outlook()
	for _, l := range e.verdict.Sites {
		text += " Loss of the site " + string(l.Site) + ": " + l.Verdict() + "."
	}
	return text
}
