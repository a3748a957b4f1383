package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// observer fills a walk's ledger: with the promotions that the watcher sees, and with how far the standbys have flushed.
type observer struct {
	r *run

	mu     sync.Mutex // guards what follows
	ledger *ledger
	// leader is the primary, or nil. last is the latest primary, and lostAt is when that one was gone.
	leader, last *sandbox.Node
	lostAt       time.Duration
	// streamed lists the standbys that were streaming at the latest poll of a primary.
	streamed []string
	// since is when the walk last started an agent. told means that it last went down by SIGTERM, and was not killed.
	since map[*sandbox.Node]time.Duration
	told  map[*sandbox.Node]bool
}

// observe starts an observer, which ends with the script.
func observe(r *run) *observer {
	o := &observer{
		r: r, ledger: newLedger(max(r.Cluster.TTL(), 5*time.Second)), lostAt: r.now(),
		since: map[*sandbox.Node]time.Duration{}, told: map[*sandbox.Node]bool{},
	}
	r.work.Go(func() {
		for sandbox.Pause(r.over, workload.Every) == nil {
			o.primary()
		}
	})
	r.work.Go(func() {
		for sandbox.Pause(r.over, streamEvery) == nil {
			if primary := o.primary(); primary != nil {
				o.pollStandbys(r.over, primary)
			}
		}
	})
	return o
}

// inLedger calls use under the observer's lock.
func (o *observer) inLedger(use func(*ledger)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	use(o.ledger)
}

// stopping records that these agents are about to be stopped (told) or killed.
func (o *observer) stopping(who []*sandbox.Node, told bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range who {
		o.told[n] = told && (n.On() || o.told[n])
	}
}

// primary returns the member that the watcher sees out of recovery, or nil. It records a new term for one that has just become so.
func (o *observer) primary() *sandbox.Node {
	o.mu.Lock()
	defer o.mu.Unlock()
	roles := o.r.load.Watcher.Roles()
	if o.leader != nil && roles[o.leader.Name()] != workload.Primary {
		o.leader, o.lostAt = nil, o.r.now()
	}
	for _, n := range o.r.Cluster.Nodes() {
		if o.leader == nil && roles[n.Name()] == workload.Primary {
			o.ledger.terms = append(o.ledger.terms, o.newTerm(n))
			o.leader, o.last, o.ledger.asked = n, n, ""
		}
	}
	return o.leader
}

// newTerm needs mu.
func (o *observer) newTerm(primary *sandbox.Node) term {
	t := term{
		who: primary.Name(), at: o.r.now(), free: o.lostAt, up: map[string]time.Duration{}, asked: o.ledger.asked == primary.Name(),
		followed: slices.Contains(o.streamed, primary.Name()), cleanStop: o.last != primary && o.told[o.last] && !o.last.On(),
	}
	for _, s := range o.r.load.Watcher.Spans() {
		if s.Node == t.who && s.Role != workload.Primary {
			t.lag = t.at - s.LastSent
		}
	}
	for _, n := range o.r.Cluster.Nodes() {
		if _, lives := n.AgentPID(); lives || n.On() {
			t.up[n.Name()] = o.since[n]
		}
	}
	return t
}

func (o *observer) termOf(primary *sandbox.Node) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ledger.currentTerm(primary.Name())
}

// standby says how far a standby has flushed.
type standby struct {
	Name    string
	Streams bool
	LSN     int64
}

// pollStandbys enters in the ledger what a primary says of its standbys, and returns that. It returns nil if there is no answer.
func (o *observer) pollStandbys(ctx context.Context, primary *sandbox.Node) (all []standby) {
	const sql = `SELECT coalesce(json_agg(s), '[]') FROM (
		SELECT application_name AS name, state = 'streaming' AS streams, (flush_lsn - '0/0')::bigint AS lsn
		FROM pg_stat_replication WHERE flush_lsn IS NOT NULL) s HAVING NOT pg_is_in_recovery()`
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	term := o.termOf(primary)
	if primary.Look(ctx, &all, sql) != nil {
		return nil
	}
	all = slices.DeleteFunc(all, func(s standby) bool { return o.r.Cluster.Node(s.Name) == nil }) // a base backup
	o.mu.Lock()
	defer o.mu.Unlock()
	o.streamed = nil
	for _, s := range all {
		o.ledger.flushed(term, s.Name, s.LSN)
		if s.Streams {
			o.streamed = append(o.streamed, s.Name)
		}
	}
	return all
}
