package rolling

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// recheckWithin is how long an agent takes to notice that the operator has just repaired something.
const recheckWithin = 20 * time.Second

// awaitStartable fails if a member keeps saying that its PostgreSQL would not start again. One that can't say, such as a Patroni, passes.
func (r *roll) awaitStartable(ctx context.Context, members []session.Member) error {
	return r.retry(ctx, min(recheckWithin, r.timeout), func() (string, error) {
		for _, m := range members {
			report := r.reportOf(ctx, m)
			if report.Readiness == nil {
				continue
			}
			for _, f := range report.Readiness.Findings {
				if f.Code == health.WouldNotStart {
					return f.Cause + ". " + f.Remedy, nil
				}
			}
		}
		return "", nil
	})
}

// reportOf returns the zero value for a member that gives no report.
func (r *roll) reportOf(ctx context.Context, m session.Member) (report health.Report) {
	reply := r.Call(ctx, r.caller, m, http.MethodGet, "report", nil, session.ViewTimeout)
	if json.Unmarshal([]byte(reply.Text), &report) != nil {
		return health.Report{}
	}
	return report
}
