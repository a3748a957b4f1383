package figures

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/internal/reporting"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// The events that measure what a healthy cluster costs.
const requests, idle, idleSync = "overhead-requests", "overhead-idle", "overhead-idle-sync"

// The names of their values. A member's CPU time is in milliseconds a second, and includes PostgreSQL's.
const (
	perMinute                 = "requests a minute"
	leaderCPU, standbyCPU     = "leader", "standby"
	leaderAgent, standbyAgent = "leader's agent", "standby's agent"
)

const (
	// calmAfter lets the cluster's last WAL be written and published.
	calmAfter = 35 * time.Second
	// window is a multiple of every period that an agent or autovacuum has.
	window = time.Minute
	// overheadWithin limits a trial, with the creation of its cluster.
	overheadWithin = 4 * time.Minute
)

// overheads are in the order in which one cluster can go through them.
func overheads() []event {
	return []event{
		{name: requests, probe: countRequests},
		{name: idle, probe: measureIdle},
		{name: idleSync, probe: func(ctx context.Context, s *live.Session) (map[string]float64, error) {
			if err := s.Cluster().Nodes()[0].PatchConfig(ctx, `{"synchronous_mode":true}`); err != nil {
				return nil, err
			}
			if _, err := s.Cluster().AwaitSyncStandby(ctx); err != nil {
				return nil, err
			}
			return measureIdle(ctx, s)
		}},
	}
}

// countRequests counts what etcd receives while the benchmark's writer runs.
func countRequests(ctx context.Context, s *live.Session) (_ map[string]float64, err error) {
	var counts [2]float64
	for i, wait := range []time.Duration{calmAfter / 2, window} {
		if err := sandbox.Pause(ctx, wait); err != nil {
			return nil, err
		}
		if counts[i], err = s.Stores().Members[0].Calls(ctx); err != nil {
			return nil, err
		}
	}
	return map[string]float64{perMinute: (counts[1] - counts[0]) / window.Minutes()}, nil
}

// measureIdle measures the leader, and the standby that uses most.
func measureIdle(ctx context.Context, s *live.Session) (map[string]float64, error) {
	s.StopClients()
	leader, err := s.Cluster().AwaitStreaming(ctx)
	if err != nil {
		return nil, err
	}
	if err := vacuum(ctx, leader); err != nil {
		return nil, err
	}
	type usage struct{ whole, agent time.Duration }
	used := map[*sandbox.Node]usage{}
	for _, wait := range []time.Duration{calmAfter, window} {
		if err := sandbox.Pause(ctx, wait); err != nil {
			return nil, err
		}
		for _, n := range s.Cluster().Nodes() {
			pid, _ := n.AgentPID()
			_, _, agent, err := reporting.ProcessUsage(pid)
			if err != nil {
				return nil, err
			}
			used[n] = usage{reporting.FamilyCPU(n.Find(sandbox.Whole)) - used[n].whole, agent - used[n].agent}
		}
	}
	if now, err := s.Cluster().StreamingNow(ctx); err != nil || now != leader {
		return nil, errors.Join(errors.New("the cluster has changed while it was measured"), err)
	}
	values := map[string]float64{}
	for n, u := range used {
		whole, agent := standbyCPU, standbyAgent
		if n == leader {
			whole, agent = leaderCPU, leaderAgent
		}
		if rate := 1000 * u.whole.Seconds() / window.Seconds(); rate > values[whole] {
			values[whole], values[agent] = rate, 1000*u.agent.Seconds()/window.Seconds()
		}
	}
	return values, nil
}

// vacuum does now what autovacuum would spread over the first minutes of a new cluster.
func vacuum(ctx context.Context, primary *sandbox.Node) error {
	cfg, err := pgx.ParseConfig(primary.DSN())
	if err != nil {
		return fmt.Errorf("vacuum: %w", err)
	}
	for _, cfg.Database = range []string{"postgres", "template1"} {
		conn, err := pgx.ConnectConfig(ctx, cfg)
		if err != nil {
			return fmt.Errorf("vacuum %s: %w", cfg.Database, err)
		}
		_, analyzed := conn.Exec(ctx, "ANALYZE")
		_, vacuumed := conn.Exec(ctx, "VACUUM") // also the statistics that ANALYZE has replaced
		if err := errors.Join(analyzed, vacuumed, conn.Close(ctx)); err != nil {
			return fmt.Errorf("vacuum %s: %w", cfg.Database, err)
		}
	}
	return nil
}

// overheadTable compares the two agents, and says whether Regent meets its goals.
func (r Results) overheadTable() []byte {
	var w bytes.Buffer
	reporting.Printf(&w, "| What | Regent | %s | Goal | Measured | Verdict |\n|---|---|---|---|---|---|\n", r.Patroni)
	for _, row := range []struct {
		what, event, value, agent string
		goal                      float64
	}{
		{"An idle leader's CPU time, in ms a second", idle, leaderCPU, leaderAgent, 2},
		{"An idle standby's", idle, standbyCPU, standbyAgent, 2},
		{"An idle leader's in synchronous mode", idleSync, leaderCPU, leaderAgent, 3},
		{"An idle standby's in synchronous mode", idleSync, standbyCPU, standbyAgent, 2},
		{"Requests of three members to etcd in a minute, under writes", requests, perMinute, "", 2},
	} {
		cells := []Cell{r.cell(regent, empty, row.event), r.cell(patroni, empty, row.event)}
		what := row.what
		for _, c := range cells {
			if row.agent == "" {
				what += fmt.Sprintf(" | %.0f", c.value(row.value))
			} else {
				what += fmt.Sprintf(" | %.1f<br>the agent: %.1f", c.value(row.value), c.value(row.agent))
			}
		}
		times := cells[0].value(row.value) / cells[1].value(row.value)
		w.WriteString(goal{what, fmt.Sprintf("%.0f × Patroni", row.goal), fmt.Sprintf("%.2f ×", times), times <= row.goal, cells}.row())
	}
	return w.Bytes()
}
