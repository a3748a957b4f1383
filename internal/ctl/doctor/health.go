package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/survey"
)

// topics says under which check a problem of the assessment is shown, so that --skip of that check silences it. All
// others are shown under health. No check has a threshold or a severity of its own for any of them.
var topics = map[health.Code]string{
	health.NoPrimary: "members", health.LeaderUnreachable: "members", health.MemberUnreachable: "members", health.Suspended: "members",
	health.MemberNotReady: "members", health.NotStreaming: "members", health.Lagging: "members",
	health.RestartPending: "parameters", health.ParameterRejected: "parameters", health.WouldNotStart: "parameters",
	health.SlotLostChanges: "slots", health.SlotWouldBeLost: "slots", health.SlotUnread: "slots", health.SlotRetainsWAL: "slots",
	health.ArchiveFailing: "archiving", health.ArchiveBacklog: "archiving", health.ArchiveGap: "archiving",
	health.StoreUnreachable: "store", health.StoreDegraded: "store",
	health.WatchdogBroken: "watchdog", health.MaintenanceMode: "fencing", health.FencingOff: "fencing",
	health.DiskFull: "disks", health.DiskReadOnly: "disks", health.JournalFailing: "disks",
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
func askVerdict(ctx context.Context, client *http.Client, api string) (verdict health.Assessment) {
	u, err := url.Parse(api)
	if err != nil {
		return verdict
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answer, err := client.Do((&http.Request{URL: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/assessment"}}).WithContext(ctx))
	if err != nil {
		return verdict
	}
	defer answer.Body.Close()
	if json.NewDecoder(io.LimitReader(answer.Body, 1<<20)).Decode(&verdict) != nil {
		return health.Assessment{}
	}
	return verdict
}

// assessed adds the assessment's problems that belong to a check.
func (e *exam) assessed(check string) {
	for _, p := range e.verdict.Problems {
		if cmp.Or(topics[p.Code], "health") == check {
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
				if m.Name == p.Member && p.Title == health.UnreadTitle(s.Name) {
					p.Remedy = e.release(m, s)
				}
			}
		}
	}
	e.say(Level(p.Severity), "[%s] %s", p.Code, p.Finding()).then("%s", p.Remedy)
}

// told reports whether the assessment has one of these problems for a member, or for the cluster if the name is empty.
// A check that can see the same fault by other means says nothing then.
func (f *facts) told(member events.NodeName, codes ...health.Code) bool {
	return slices.ContainsFunc(f.verdict.Problems, func(p health.Problem) bool {
		return (p.Member == member || member == "") && slices.Contains(codes, p.Code)
	})
}

func (e *exam) health() string {
	switch {
	case e.verdict.Headline == "":
		e.clusterKnown()
		return ""
	case e.verdict.TellsOutlook() || e.verdict.Leader == "":
		return "there is no problem besides those of the other checks"
	}
	return "if the leader died now: " + e.verdict.Outlook()
}
