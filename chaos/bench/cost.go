package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
)

// The names of the values of Cost. CPU times are in milliseconds a second, and memory is in MiB.
const (
	// AgentCPU is that of the leader's agent, its keeper and the programs that they run.
	AgentCPU = "agent"
	// ServerCPU is what PostgreSQL does for that agent, and OtherCPU all else that it does.
	ServerCPU, OtherCPU = "PostgreSQL for the agent", "the rest of PostgreSQL"
	// RoundCPU is the part of AgentCPU and ServerCPU that is due to the readiness check.
	RoundCPU = "readiness check"
	// StandbyCPU is AgentCPU plus ServerCPU of the standby that uses most.
	StandbyCPU          = "standby"
	Resident, Anonymous = "resident memory", "anonymous memory"
	TempFiles           = "temporary files"
	Requests            = "requests a minute"
)

const (
	commitsASecond = 5
	// application is the name of the sessions whose work is not the agent's.
	application = "application"
	// roundEvery is the period of Regent's readiness check.
	roundEvery = 5 * time.Minute
	// calmAfter lets the agents finish what the set-up has caused.
	calmAfter = 3 * time.Second
)

// connect opens a session of the application, which ends with ctx.
func connect(ctx context.Context, n *sandbox.Node) (*pgx.Conn, error) {
	conn, err := pgx.Connect(ctx, n.DSN()+"&application_name="+application)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", n.Name(), err)
	}
	socket := conn.PgConn().Conn()
	context.AfterFunc(ctx, func() { _ = socket.Close() }) // the server may be gone
	return conn, nil
}

func checkHealth(ctx context.Context, leader *sandbox.Node) error {
	code, _, err := leader.Get(ctx, "/primary")
	if err == nil && code != http.StatusOK {
		return fmt.Errorf("%s answers %d to a health check", leader.Name(), code)
	}
	return err
}

// Cost measures what the agents of a healthy cluster use, with five commits and one health check a second. Logical slots advance
// once a second. stores is nil for the embedded store.
func Cost(ctx context.Context, c *sandbox.Cluster, stores *sandbox.Stores, window time.Duration) (map[string]float64, error) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	leader, err := c.AwaitPrimary(ctx)
	if err != nil {
		return nil, err
	}
	// The benchmark's own looks at thousands of sessions must not write a temporary file.
	if err := leader.Look(ctx, new(string), "SELECT set_config('work_mem', '256MB', false)"); err != nil {
		return nil, err
	}
	if _, err := leader.Ask(ctx, "CREATE TABLE IF NOT EXISTS ticks ()"); err != nil {
		return nil, err
	}
	for sql, period := range map[string]time.Duration{
		"INSERT INTO ticks DEFAULT VALUES": time.Second / commitsASecond,
		"SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) " + logicalSlots: time.Second,
	} {
		conn, err := connect(ctx, leader)
		if err != nil {
			return nil, err
		}
		clients.Go(func() { stop(repeat(ctx, period, func() error { _, err := conn.Exec(ctx, sql); return err })) })
	}
	clients.Go(func() { stop(repeat(ctx, time.Second, func() error { return checkHealth(ctx, leader) })) })
	m := meter{stores: stores, leader: leader, nodes: c.Nodes()}
	values, err := m.measure(ctx, window)
	// A check that the set-up has caused late would count as steady work. One that comes again is that.
	if err == nil && leader.Program() == sandbox.Regent && checkedSince(ctx, leader, time.Now().Add(-window)) {
		values, err = m.measure(ctx, window)
	}
	if err == nil {
		err = stillLeads(ctx, c, leader)
	}
	if err != nil {
		return nil, errors.Join(err, context.Cause(ctx))
	}
	return values, nil
}

// repeat calls do at a fixed rate, until it fails or ctx ends.
func repeat(ctx context.Context, period time.Duration, do func() error) (err error) {
	for next := time.Now().Add(period); err == nil; next = next.Add(period) {
		if err = do(); err == nil {
			err = sandbox.Pause(ctx, time.Until(next))
		}
	}
	return err
}

// meter reads a cluster's counters.
type meter struct {
	stores *sandbox.Stores
	leader *sandbox.Node
	nodes  []*sandbox.Node
	// others are PostgreSQL's processes that don't work for an agent.
	others []int
}

// cpu is a member's CPU time in milliseconds, or in milliseconds a second.
type cpu struct{ agent, server, other float64 }

// reading is a member's CPU time so far.
type reading struct {
	cpu
	at time.Time
}

func (m *meter) read(n *sandbox.Node) reading {
	all, servers := n.Find(sandbox.Whole), n.Find(sandbox.Server)
	r := reading{at: time.Now()}
	for _, pid := range all {
		used := 1000 * testbed.FamilyCPU([]int{pid}).Seconds()
		switch {
		case slices.Contains(m.others, pid):
			r.other += used
		case slices.Contains(servers, pid): // the postmaster's time includes the sessions that have ended
			r.server += used
		default:
			r.agent += used
		}
	}
	return r
}

func (r reading) rateSince(before reading) cpu {
	s := r.at.Sub(before.at).Seconds()
	return cpu{(r.agent - before.agent) / s, (r.server - before.server) / s, (r.other - before.other) / s}
}

// cpuValues spreads over roundEvery what was used above the steady rate between the first two readings.
func cpuValues(beforeRound, afterRound, end reading) map[string]float64 {
	round, steady := afterRound.rateSince(beforeRound), end.rateSince(afterRound)
	var agent, server float64
	if share := afterRound.at.Sub(beforeRound.at).Seconds() / roundEvery.Seconds(); share > 0 {
		agent, server = share*max(round.agent-steady.agent, 0), share*max(round.server-steady.server, 0)
	}
	return map[string]float64{
		AgentCPU: steady.agent + agent, ServerCPU: steady.server + server, OtherCPU: steady.other, RoundCPU: agent + server,
	}
}

func (m *meter) findOthers(ctx context.Context) (err error) {
	const sql = "SELECT array_agg(pid) FROM pg_stat_activity WHERE backend_type <> 'client backend' OR application_name = $1"
	for _, n := range m.nodes {
		var pids []int
		err = errors.Join(err, n.Look(ctx, &pids, sql+" OR pid = pg_backend_pid()", application))
		m.others = append(m.others, pids...)
	}
	return err
}

// counts returns the leader's temporary files and etcd's requests so far.
func (m *meter) counts(ctx context.Context) (files, requests float64, err error) {
	if m.stores != nil {
		requests, err = m.stores.Members[0].Calls(ctx)
	}
	err = errors.Join(err, m.leader.Look(ctx, &files, "SELECT sum(temp_files)::float8 FROM pg_stat_database"))
	return files, requests, err
}

func (m *meter) measure(ctx context.Context, window time.Duration) (map[string]float64, error) {
	if err := m.findOthers(ctx); err != nil {
		return nil, err
	}
	beforeRound := m.read(m.leader)
	if err := m.settle(ctx); err != nil {
		return nil, err
	}
	begin := map[*sandbox.Node]reading{}
	for _, n := range m.nodes {
		begin[n] = m.read(n)
	}
	if m.leader.Program() == sandbox.Patroni {
		beforeRound = begin[m.leader]
	}
	_, requestsBefore, err := m.counts(ctx)
	if err = errors.Join(err, sandbox.Pause(ctx, window)); err != nil {
		return nil, err
	}
	files, requests, err := m.counts(ctx)
	values := cpuValues(beforeRound, begin[m.leader], m.read(m.leader))
	values[TempFiles], values[Requests] = files, (requests-requestsBefore)/window.Minutes()
	for _, n := range m.nodes {
		if n != m.leader {
			rate := m.read(n).rateSince(begin[n])
			values[StandbyCPU] = max(values[StandbyCPU], rate.agent+rate.server)
		}
	}
	for _, pid := range append(m.leader.Find(sandbox.Agent), m.leader.Find(sandbox.Keeper)...) {
		resident, anonymous, _, failed := testbed.ProcessUsage(pid)
		values[Resident], values[Anonymous], err = values[Resident]+resident, values[Anonymous]+anonymous, errors.Join(err, failed)
	}
	return values, err
}

// settle returns when the set-up is over. Regent's members then have each made a readiness check, which a changed file causes.
func (m *meter) settle(ctx context.Context) (err error) {
	if m.leader.Program() == sandbox.Patroni {
		return sandbox.Pause(ctx, calmAfter)
	}
	now := time.Now()
	for _, n := range m.nodes {
		err = errors.Join(err, os.Chtimes(filepath.Join(n.DataDir(), "postgresql.auto.conf"), now, now))
	}
	if err = errors.Join(err, sandbox.Pause(ctx, calmAfter)); err != nil {
		return err
	}
	return awaitChecks(ctx, m.nodes, now)
}

// awaitChecks returns when each member has ended a readiness check since that time.
func awaitChecks(ctx context.Context, nodes []*sandbox.Node, since time.Time) (err error) {
	for _, n := range nodes {
		for err == nil && !checkedSince(ctx, n, since) {
			err = sandbox.Pause(ctx, time.Second) // each question adds to the cost
		}
	}
	if err != nil {
		return fmt.Errorf("wait for a readiness check: %w", err)
	}
	return nil
}

func checkedSince(ctx context.Context, n *sandbox.Node, since time.Time) bool {
	var r health.Report
	_, body, err := n.Get(ctx, "/report")
	return err == nil && json.Unmarshal(body, &r) == nil && r.Readiness != nil && r.Readiness.Checked.After(since)
}
