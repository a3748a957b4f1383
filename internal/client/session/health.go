package session

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
)

// Survey asks the members for their reports. If it can't ask, it returns none, so no member counts as healthy.
func (a *App) Survey(ctx context.Context, c *config.Config, members []events.Member) []health.Report {
	if a.Env.Client == nil {
		return nil
	}
	client, err := a.Env.Client(c.Ctl)
	if err != nil {
		a.Env.Log.Warn("the members can't be asked for their health: " + err.Error())
		return nil
	}
	return restclient.SurveyWithAbsent(ctx, client, members)
}

// Surveyed is a view with its members' reports.
func (s *Session) Surveyed(ctx context.Context, c Cluster) health.Cluster {
	return c.With(s.Survey(s.ToCluster(ctx), s.Config, c.Members))
}

// With combines the view with the members' reports.
func (c Cluster) With(reports []health.Report) health.Cluster {
	out := restclient.Surveyed(c.Name, c.ClusterView, reports)
	out.Change = c.Record.Change
	return out
}

// AskOwn asks the agent of the configuration file, which also knows what isn't in its journal yet. It fails if
// that agent isn't running or has no such API. The caller can then read the journal.
func (a *App) AskOwn(ctx context.Context, at *time.Time) (story.Answer, error) {
	c, err := a.Load()
	if err != nil || c.REST.ConnectAddress.String() == "" {
		return story.Answer{}, cmp.Or(err, errors.New("the file has no restapi.connect_address"))
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // it may wait for other members, and for a postmaster that hangs
	defer cancel()
	answer, err := a.AskMember(ctx, c, c.REST.URL(), at)
	if err == nil && answer.Member != c.Name {
		err = fmt.Errorf("%s answers at the address of %s", answer.Member, c.Name)
	}
	return answer, err
}

// AskMember asks one member's REST API to explain its decision at a time; nil means now.
func (a *App) AskMember(ctx context.Context, c *config.Config, api string, at *time.Time) (story.Answer, error) {
	target, err := Endpoint(api, "why")
	if err != nil {
		return story.Answer{}, err
	}
	if at != nil {
		target += "?at=" + url.QueryEscape(at.UTC().Format(time.RFC3339Nano))
	}
	caller, err := a.Env.Dial(c.Ctl)
	if err != nil {
		return story.Answer{}, err
	}
	status, reply, err := caller.Call(ctx, http.MethodGet, target, nil)
	if err != nil {
		return story.Answer{}, err
	}
	answer := story.Answer{}
	if status != http.StatusOK {
		return answer, fmt.Errorf("it answered %d: %.200s", status, reply)
	}
	if err := json.Unmarshal(reply, &answer); err != nil || answer.At.IsZero() {
		return answer, errors.New("it doesn't give reasons: it is a Patroni, or an older Regent")
	}
	return answer, nil
}
