package restclient

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// timeout is generous: a report needs neither the store nor the journal, and waits only briefly for PostgreSQL.
	timeout   = 2 * time.Second
	maxAnswer = 1 << 20 // bytes
)

// SurveyWithAbsent is Ask for a caller that knows only the store's keys. It also asks the members that the others report
// as missing, because one that is cut off from the store can still say so. It returns no report for those that don't
// answer.
func SurveyWithAbsent(ctx context.Context, client *http.Client, members []events.Member) []health.Report {
	reports := Survey(ctx, client, members)
	known := slices.Clone(members)
	for _, r := range reports {
		for _, m := range r.Missing {
			if !slices.ContainsFunc(known, func(k events.Member) bool { return k.Name == m.Name }) {
				known = append(known, events.Member{Name: m.Name, APIURL: m.APIURL})
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout/2) // most of them are down
	defer cancel()
	return append(reports,
		slices.DeleteFunc(Survey(ctx, client, known[len(members):]), func(r health.Report) bool { return r.Unreachable != "" })...)
}

// Survey asks all members at once. The report of one that doesn't answer says why.
func Survey(ctx context.Context, client *http.Client, members []events.Member) []health.Report {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reports := make([]health.Report, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			var err error
			if reports[i], err = ask(ctx, client, m); err != nil {
				reports[i] = health.Report{Member: m.Name, Unreachable: chronicle.Silence(err)}
				if failure, is := errors.AsType[*TLSError](err); is {
					reports[i].TLS = &health.TLSFailure{Cause: failure.Cause, Remedy: failure.Remedy}
				}
			}
		})
	}
	asking.Wait()
	return reports
}

// Surveyed combines reports with a view of the store. The view's dynamic configuration supplies the rules if no member
// reports them.
func Surveyed(scope string, view events.ClusterView, reports []health.Report) health.Cluster {
	shared, _ := config.ParseDynamic(view.Config.Raw) // invalid values get their defaults
	timings, _ := shared.Timings(config.TimingRule{Patroni: true})
	standby := events.SaysStandby(view.Config.Raw)
	return health.Cluster{Scope: scope, View: view, Reports: reports, Rules: health.Rules{
		TTL: timings.TTL, MaximumLag: shared.MaximumLagOnFailover, Synchronous: view.Sync.Leader != "" && !standby, Paused: shared.Pause,
		Standby: standby, CrossSite: shared.CrossSite, Failsafe: shared.FailsafeMode, CheckTimeline: shared.CheckTimeline,
		StartTimeout: shared.PrimaryStartTimeout,
	}}
}

// RefusedParameters returns the parameters of a dynamic configuration that the agents refuse before PostgreSQL sees them.
func RefusedParameters(raw []byte) (all []health.Rejection) {
	_, problems := config.ParseDynamic(raw)
	for _, p := range problems {
		name, is := strings.CutPrefix(p.Path, "postgresql.parameters.")
		if is && p.Refusal != "" {
			defaults := map[string]string{}
			pgconf.ApplyDefaults(defaults, 130000)
			r := health.Rejection{Name: name, Value: strings.Trim(p.Value, `"`), Reason: p.Refusal}
			if value, has := defaults[name]; has {
				r.Instead = &value
			}
			all = append(all, r)
		}
	}
	return all
}

// BootstrapRemote returns what the section bootstrap.dcs of a member's file, as JSON, says of a standby cluster.
func BootstrapRemote(bootstrap []byte) *health.Remote {
	var dynamic struct {
		Section json.RawMessage `json:"standby_cluster"`
	}
	r := &health.Remote{Named: events.SaysStandby(bootstrap) && json.Unmarshal(bootstrap, &dynamic) == nil}
	if up := config.RemoteOf(dynamic.Section); up.Host != "" {
		for _, server := range up.Each() {
			r.Servers = append(r.Servers, server.Addr())
		}
	}
	return r
}

func ask(ctx context.Context, client *http.Client, m events.Member) (health.Report, error) {
	ctx = ToMember(ctx, m.Name)
	body, err := Get(ctx, client, m.APIURL, "/report", "")
	if err == nil {
		status, _ := ParseStatus(body) // which Patroni sends in place of a report
		err = status.CheckSender(ctx)
	}
	if err != nil {
		return health.Report{}, err
	}
	return health.ReadReport(m, body)
}

// Get returns what a member's REST API answers on a path, whatever the status.
func Get(ctx context.Context, client *http.Client, apiURL, path, query string) ([]byte, error) {
	u, err := url.Parse(apiURL)
	if err != nil || u.Host == "" {
		return nil, errors.New("it publishes no address")
	}
	answer, err := client.Do((&http.Request{URL: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: path, RawQuery: query}}).WithContext(ctx))
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	return io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
}
