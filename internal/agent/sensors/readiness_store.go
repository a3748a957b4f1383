package sensors

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
)

const (
	// serversEvery is the time between two checks of the store's servers while all of them work.
	serversEvery = 10 * time.Second
	// serversTimeout bounds one check.
	serversTimeout = 5 * time.Second
	// eagerChecks is how many checks follow each other quickly when a member has come or gone. It may be a voter, or become one.
	eagerChecks = 5
)

// StoreChecker finds servers of the store that are down while a majority still works. Normal requests to the store
// don't reveal that. Every member checks, because the leader can't see a failed link between two other hosts.
type StoreChecker struct {
	store    dcs.Surveyor
	snapshot func() *fsm.State
	latest   atomic.Pointer[[]health.StoreServer]
	voters   atomic.Pointer[[]health.StoreVoter]
	// suspects were down at the last check. They belong to the loop.
	suspects []string
	// members is how many the cluster had at the last check, and eager how many quick checks are left.
	members, eager int
	leader         events.NodeName
}

// NewStoreChecker returns a checker without findings. It never finds anything if the store can't list its servers.
func NewStoreChecker(store dcs.Store, snapshot func() *fsm.State) *StoreChecker {
	c := &StoreChecker{snapshot: snapshot}
	c.store, _ = store.(dcs.Surveyor)
	c.latest.Store(new([]health.StoreServer))
	c.voters.Store(new([]health.StoreVoter))
	return c
}

// Down are the servers that were down at the last two checks. It never blocks.
func (c *StoreChecker) Down() []health.StoreServer { return slices.Clone(*c.latest.Load()) }

// Voters are the store's voters at the last check. It never blocks.
func (c *StoreChecker) Voters() []health.StoreVoter { return slices.Clone(*c.voters.Load()) }

// siteTeller is a store whose servers tell their sites: the embedded one.
type siteTeller interface {
	Sites() map[string]events.Site
}

// selfAware is a store that knows its servers without a majority: the embedded one.
type selfAware interface {
	KnownServers() []dcs.Server
}

func (c *StoreChecker) noteVoters(servers []dcs.Server) {
	var sites map[string]events.Site
	teller, embedded := c.store.(siteTeller)
	if embedded {
		sites = teller.Sites()
	}
	var voters []health.StoreVoter
	for _, s := range servers {
		if s.Voter {
			voters = append(voters, health.StoreVoter{Name: s.Name, Addr: s.Addr, Embedded: embedded, Site: sites[s.Name]})
		}
	}
	c.voters.Store(&voters)
}

// Run checks until ctx ends.
func (c *StoreChecker) Run(ctx context.Context) {
	for wait := settle; c.store != nil && routines.Tick(ctx, routines.Period); {
		if wait -= routines.Period; c.membersChanged() || wait <= 0 {
			wait = c.check(ctx)
		}
	}
}

// membersChanged reports whether a member has come, gone or become the leader within the last few calls.
func (c *StoreChecker) membersChanged() bool {
	if s := c.snapshot(); s != nil && (len(s.Store.View.Members) != c.members || s.Store.View.Leader.Name != c.leader) {
		c.members, c.leader, c.eager = len(s.Store.View.Members), s.Store.View.Leader.Name, eagerChecks+1
	}
	c.eager = max(c.eager-1, 0)
	return c.eager > 0
}

// check runs one check, and returns the time until the next.
func (c *StoreChecker) check(ctx context.Context) time.Duration {
	if s := c.snapshot(); s == nil || s.Store.DownSince != 0 {
		c.suspects = nil
		c.latest.Store(new([]health.StoreServer))
		if embedded, is := c.store.(selfAware); is { // the voters then show whose absence is the cause
			c.noteVoters(embedded.KnownServers())
		}
		return idlePoll
	}
	ctx, cancel := context.WithTimeout(ctx, serversTimeout)
	defer cancel()
	servers, err := c.store.Servers(ctx)
	if err != nil {
		return serversEvery // keep the previous findings
	}
	c.noteVoters(servers)
	var suspects []string
	var down []health.StoreServer
	for _, s := range servers {
		if s.Down == "" {
			continue
		}
		if suspects = append(suspects, s.Name); slices.Contains(c.suspects, s.Name) {
			down = append(down, health.StoreServer{Name: s.Name, Addr: s.Addr, Why: s.Down})
		}
	}
	c.suspects = suspects
	c.latest.Store(&down)
	switch {
	case len(suspects) > 0:
		return settle
	case !slices.ContainsFunc(servers, func(s dcs.Server) bool { return s.Unasked == "" }):
		return every // the store refuses the request, and may log each refusal
	default:
		return serversEvery
	}
}
