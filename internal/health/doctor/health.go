package doctor

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/health"
)

// topics says under which check a problem of the assessment is shown, unless that is health.
var topics = map[health.Code]string{
	health.NoPrimary: "members", health.LeaderUnreachable: "members", health.MemberUnreachable: "members", health.Suspended: "members",
	health.MemberNotReady: "members", health.NotStreaming: "members", health.Lagging: "members", health.TLSFailed: "members",
	health.RestartPending: "parameters", health.ParameterRejected: "parameters", health.WouldNotStart: "parameters",
	health.WALSendersExhausted: "parameters", health.SlotsExhausted: "parameters", health.StandbyClusterIgnored: "configuration",
	health.SlotLostChanges: "slots", health.SlotWouldBeLost: "slots", health.SlotUnread: "slots", health.SlotRetainsWAL: "slots",
	health.ArchiveFailing: "archiving", health.ArchiveBacklog: "archiving", health.ArchiveGap: "archiving",
	health.ArchiveShared: "archiving",
	health.BackupFailed:  "backups", health.BackupOverdue: "backups", health.BackupMissing: "backups", health.BackupUnknown: "backups",
	health.VerificationFailed: "backups", health.VerificationOverdue: "backups",
	health.DataDamaged: "backups", health.StoreUnreachable: "store", health.StoreDegraded: "store",
	health.PoolerMissing: "poolers", health.PoolerFailing: "poolers", health.CertificateExpiring: "tls", health.CertificateExpired: "tls",
	health.WatchdogBroken: "watchdog", health.MaintenanceMode: "fencing", health.FencingOff: "fencing",
	health.PlanOutdated: "configuration", health.DiskFull: "disks", health.DiskReadOnly: "disks", health.JournalFailing: "disks",
}

// silenced are the problems that --skip of their check silences. The others are then shown under health.
var silenced = []health.Code{
	health.StoreUnreachable, health.MaintenanceMode, health.Suspended, health.FencingOff, health.WatchdogBroken, health.MemberUnreachable,
	health.BackupFailed, health.BackupOverdue, health.BackupMissing, health.BackupUnknown, health.VerificationFailed,
	health.VerificationOverdue, health.ArchiveShared,
	health.SlotLostChanges, health.SlotWouldBeLost, health.SlotUnread, health.SlotRetainsWAL,
	health.ArchiveFailing, health.ArchiveBacklog, health.ArchiveGap, health.RestartPending, health.ParameterRejected,
	health.PoolerMissing, health.PoolerFailing, health.CertificateExpiring, health.CertificateExpired, health.PlanOutdated,
	health.WALSendersExhausted, health.SlotsExhausted, health.StandbyClusterIgnored,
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
			m.server.Complete(&reports[i])
		}
	}
	c := restclient.Surveyed(f.Config.Scope, f.view, reports)
	c.Change = f.change
	return health.Assess(c)
}

// askVerdict returns the zero value if the agent gives no assessment. The members check reports that.
func askVerdict(ctx context.Context, client *http.Client, api string) health.Assessment {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, err := restclient.Get(ctx, client, api, "/assessment", "")
	var verdict health.Assessment
	if err != nil || json.Unmarshal(body, &verdict) != nil {
		return health.Assessment{}
	}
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
			d := p.Diagnosis()
			e.problems = append(e.problems, p)
			e.say(d.Severity, "%s", d.Text).then("%s", e.remedy(p))
		}
	}
}

// remedy returns a problem's remedy, which doctor's facts can make more exact.
func (e *exam) remedy(p health.Problem) string {
	switch p.Code {
	case health.RestartPending:
		return e.restartAdvice(e.members)
	case health.SlotUnread:
		for _, m := range e.members {
			if m.Name == p.Member && slices.ContainsFunc(m.server.Slots, func(s health.ServerSlot) bool { return s.Name == p.Subject }) {
				return e.release(m.Name, p.Subject)
			}
		}
	}
	return p.Remedy
}

// shows reports whether the assessment has a problem for the fault, and that is not skipped.
func (e *exam) shows(f health.Fault) bool { return slices.ContainsFunc(e.problems, f.Matches) }

// report is say for a fault that the assessment may show already. Then the assessment's finding becomes this check's, at
// the higher of the two levels. It keeps its words and its advice.
func (e *exam) report(f health.Fault, l Level, format string, args ...any) *Finding {
	i := slices.IndexFunc(e.problems, f.Matches)
	if i < 0 {
		return e.say(l, format, args...)
	}
	e.found[i].Check, e.found[i].Level = e.running, max(e.found[i].Level, l)
	return new(Finding)
}

// add reports a diagnosis.
func (e *exam) add(d health.Diagnosis) {
	e.report(d.Fault, d.Severity, "%s", d.Text).then("%s", d.Advice)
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

// backups adds to the assessment's problems only what the assessment can't see.
func (e *exam) backups() string {
	b := e.verdict.Backups
	switch expected := e.Config.Regent.Backup.MaxAge > 0; {
	case b == nil && expected:
		e.say(Warning, "not checked: this file has regent.backup, but no agent reports on backups").
			then("reload or upgrade the agents; see also the check members")
		return ""
	case b == nil:
		return "not watched: no agent reports the section regent.backup (docs/backup.md)"
	case b.MaxAge == 0:
		return "none are expected; " + sentencePart(b.Summary)
	default:
		return sentencePart(b.Summary)
	}
}

func sentencePart(sentence string) string {
	first := min(len(sentence), 1)
	return strings.ToLower(sentence[:first]) + strings.TrimSuffix(sentence[first:], ".")
}
