package patronictl

import (
	"context"
	"net/http"

	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// warnOfPoolers names the poolers that may stay on the former primary.
func warnOfPoolers(s *session.Session, surveyed health.Cluster) {
	for _, p := range health.Assess(surveyed).Problems {
		if p.Code == health.PoolerMissing || p.Code == health.PoolerFailing {
			s.Errorf("Warning: %s After the switchover, writes through it may fail.\n  -> %s\n",
				session.Printable(p.Finding()), session.Printable(p.Remedy))
		}
	}
}

// removePooler has the members stop expecting a pooler. One of them is enough, because the latest record counts.
func removePooler(ctx context.Context, s *session.Session, name string) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	body := pyjson.Object()
	body.SetText("name", name)
	removed := false
	failure := session.Fail("No member knows the pooler '%s'. `regent doctor` lists the names", session.Printable(name))
	for _, m := range c.LeaderFirst() {
		switch r := s.Call(ctx, caller, m, http.MethodPost, "remove-pooler", []byte(body.JSON()), session.ReplyTimeout); r.Status {
		case http.StatusOK:
			removed = true
		case http.StatusNotFound, http.StatusNotImplemented:
		case http.StatusConflict:
			return session.Fail("%s refuses: %s", m.Name, r.Text)
		default:
			s.Errorf("Warning: %s was not told: %s\n", m.Name, r)
			failure = session.Fail("The pooler was not removed")
		}
	}
	if !removed {
		return failure
	}
	s.Printf("Success: the pooler '%s' is removed from cluster %s\n", session.Printable(name), s.Name)
	return nil
}
