package doctor

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	agents "github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/internal/health"
)

// timeout limits each request.
const timeout = 5 * time.Second

// Patient is the host and cluster to examine, and the connections to them.
type Patient struct {
	// Config is that of a member, of a witness, or of the command line alone.
	Config *config.Config
	// Problems are the problems of the configuration file.
	Problems []config.Problem
	// Store is nil if it could not be opened, for the reason StoreErr.
	Store    dcs.Store
	StoreErr error
	// Client asks the members' REST APIs.
	Client *http.Client
	// Path is searched for binaries. Executable is the agent's binary.
	Path, Executable string
}

// facts holds everything that was gathered before the checks run.
type facts struct {
	Patient
	now time.Time
	// view and latency are valid only if StoreErr is nil.
	view       events.ClusterView
	hosts      map[events.NodeName]dcs.Host
	change     cutover.Change
	latency    time.Duration
	servers    []dcs.Server
	serversErr error
	// leaves is set if a stop of the Consul agent ends its sessions. leavesErr says why that isn't known.
	leaves    bool
	leavesErr error
	// election is the Raft election timeout of the Consul agent, or 0 if that is no server or does not tell.
	election time.Duration
	// addresses are what the names of hosts resolve to.
	addresses map[string][]string
	shared    config.Dynamic
	timings   config.Timings
	postgres  config.Postgres // in effect on this member
	// members are those of the view, and this host's in any case.
	members []*member
	reports []health.Report
	// verdict is the assessment. agentsVerdict is that of this host's agent, which is asked if the store can't be read.
	verdict, agentsVerdict health.Assessment
	host                   host
}

// consulAgent is a store that is reached through a Consul agent.
type consulAgent interface {
	LeavesOnStop(context.Context) (bool, error)
	ElectionTimeout(context.Context) (time.Duration, error)
}

type member struct {
	events.Member
	local     bool
	agent     agentReport
	agentErr  error
	server    serverReport
	serverErr error
	// files are those of `regent join`, by their paths.
	files    map[string]string
	filesErr error
}

// agentReport is what the answer to GET /patroni shows.
type agentReport struct {
	restclient.Answer
	// skew is the minimum by which the member's clock is ahead of this host's. It is negative if the clock is behind.
	skew time.Duration
}

func (f *facts) isMember() bool { return f.Config.Postgres.DataDir != "" }

// onKubernetes reports whether the members are pods. The store's voters are hidden behind the API server then.
func (f *facts) onKubernetes() bool { return f.Config.Store == "kubernetes" }

func gather(ctx context.Context, p Patient) *facts {
	ctx = restclient.ToCluster(ctx, p.Config.Scope, p.Store)
	f := &facts{Patient: p, now: time.Now()}
	var work sync.WaitGroup
	if s, ok := p.Store.(dcs.Surveyor); ok {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			f.servers, f.serversErr = s.Servers(ctx)
		})
	} else if !f.onKubernetes() {
		f.serversErr = errors.New("the store doesn't tell")
	}
	if s, ok := p.Store.(consulAgent); ok {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			if f.isMember() {
				f.leaves, f.leavesErr = s.LeavesOnStop(ctx)
			}
			f.election, _ = s.ElectionTimeout(ctx) // the finding says that it is not known
		})
	}
	if p.Store != nil {
		f.StoreErr = f.readStore(ctx)
	}
	f.derive()
	for _, m := range f.members {
		work.Go(func() { m.agent, m.agentErr = askAgent(restclient.ToMember(ctx, m.Name), p.Client, m.APIURL) })
		work.Go(func() { m.server, m.serverErr = f.askServer(ctx, m) })
		if f.isJoined() {
			work.Go(func() { m.files, m.filesErr = f.askFiles(ctx, m) })
		}
	}
	work.Go(func() { f.reports = restclient.SurveyWithAbsent(ctx, p.Client, f.view.Members) })
	if f.StoreErr != nil && f.isMember() {
		work.Go(func() { f.agentsVerdict = askVerdict(ctx, p.Client, p.Config.REST.URL()) })
	}
	f.host = f.inspectHost(ctx)
	work.Wait()
	f.resolve(ctx)
	return f
}

// readStore times several linearizable reads. The median excludes the first read's connection setup, and a single
// outlier.
func (f *facts) readStore(ctx context.Context) error {
	var took []time.Duration
	for first := time.Now(); len(took) < 5 && time.Since(first) < timeout; {
		within, cancel := context.WithTimeout(ctx, timeout)
		began := time.Now()
		v, err := f.Store.View(within, dcs.Linearizable)
		cancel()
		if err != nil {
			return err
		}
		took, f.view = append(took, time.Since(began)), dcs.Decode(v)
		record, _ := agents.Read(v) // the agents report an unreadable record
		f.change, f.hosts = record.Change, v.Hosts
	}
	slices.Sort(took)
	f.latency = took[len(took)/2]
	return nil
}

// derive computes the effective settings, and the members to ask.
func (f *facts) derive() {
	c, raw := f.Config, f.view.Config.Raw
	if len(raw) == 0 {
		raw = c.Bootstrap.DCS
	}
	var wrong, adjusted []config.Problem
	f.shared, wrong = config.ParseDynamic(raw)
	mixed := slices.ContainsFunc(f.view.Members, func(m events.Member) bool { return m.Regent == "" })
	f.timings, adjusted = f.shared.Timings(config.TimingRule{Patroni: mixed, Store: c.Store})
	if len(f.view.Config.Raw) > 0 {
		f.Problems = slices.Concat(slices.DeleteFunc(slices.Clone(f.Problems), config.Problem.OnlyNew), wrong, adjusted)
	}
	for _, m := range f.view.Members {
		f.members = append(f.members, &member{Member: m, local: f.isMember() && m.Name == c.Name})
	}
	f.postgres = c.Postgres
	if !f.isMember() {
		return
	}
	settings, _ := config.Effective(c, f.shared, 0) // its problems are reported with the file's and the dynamic configuration's
	f.postgres = settings.Postgres
	if _, listed := f.view.Member(c.Name); !listed {
		f.members = append(f.members, &member{Name: c.Name, APIURL: c.REST.URL(), local: true})
	}
}

// own is what this host's PostgreSQL has answered; empty if it hasn't.
func (f *facts) own() serverReport {
	for _, m := range f.members {
		if m.local {
			return m.server
		}
	}
	return serverReport{}
}

func askAgent(ctx context.Context, client *http.Client, url string) (r agentReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sent := time.Now()
	r.Answer, err = restclient.GetStatus(ctx, client, url)
	// The date was taken between the request and the response, and truncated to seconds. Only a difference beyond that is skew.
	if !r.Date.IsZero() {
		r.skew = max(time.Until(r.Date), 0) + min(r.Date.Add(time.Second).Sub(sent), 0)
	}
	return r, err
}

// resolve looks up host names, so that a host is recognized even if the members and the store name it differently.
func (f *facts) resolve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	f.addresses = map[string][]string{}
	for _, p := range f.parts() {
		if _, asked := f.addresses[p.host]; !asked {
			f.addresses[p.host], _ = net.DefaultResolver.LookupHost(ctx, p.host) // on an error its name identifies it
		}
	}
}
