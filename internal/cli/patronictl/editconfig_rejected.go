package patronictl

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// appliedWithin is how long edit-config waits for the members to apply a change.
const appliedWithin = 5 * time.Second

// warnOfRejections waits until the members have applied a newer configuration than that of the view, and prints the
// parameters that they reject. Only their PostgreSQL can tell: its version and its extensions decide.
func warnOfRejections(ctx context.Context, s *session.Session, before session.Cluster) {
	a := s.App
	if a.Env.Client == nil {
		return
	}
	client, err := a.Env.Client(s.Config.Ctl)
	if err != nil {
		a.Env.Log.Warn("the members can't be asked whether PostgreSQL accepts the change: " + err.Error())
		return
	}
	applied := func(r health.Report) bool {
		return r.Applied != nil && *r.Applied != 0 && *r.Applied != before.Config.Version
	}
	applying := func(r health.Report) bool { return r.Applied != nil && r.Answers && !applied(r) }
	ctx = s.ToCluster(ctx)
	reports := restclient.Survey(ctx, client, before.Members)
	for until := time.Now().Add(appliedWithin); slices.ContainsFunc(reports, applying) && time.Now().Before(until); {
		if routines.Wait(ctx, 100*time.Millisecond) != nil {
			return
		}
		for i, r := range reports {
			if applying(r) {
				reports[i] = restclient.Survey(ctx, client, before.Members[i:i+1])[0]
			}
		}
	}
	if slices.ContainsFunc(reports, applying) && !slices.ContainsFunc(reports, applied) {
		a.Env.Log.Warn("No member has applied the change yet. `regent list` will show if PostgreSQL rejects a parameter")
	}
	for _, p := range health.RejectedParameters(s.Name, slices.DeleteFunc(reports, func(r health.Report) bool { return !applied(r) })) {
		for _, line := range p.Lines() {
			a.Errorf("%s\n", session.Printable(line))
		}
	}
}
