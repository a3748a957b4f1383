package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// benchStart measures how long a new cluster takes to start from empty directories.
func (o Options) benchStart(ctx context.Context) ([]Line, error) {
	first := Line{Name: "empty directories → primary takes writes", Goal: "≤ 4 s", Limit: 4000, Unit: "ms"}
	all := Line{Name: "empty directories → three members stream", Goal: "≤ 10 s", Limit: 10000, Unit: "ms"}
	if !o.wanted(first.Name) && !o.wanted(all.Name) {
		return nil, nil
	}
	first.busy()
	for i := range o.Runs {
		primary, streaming, err := o.oneStart(ctx, fmt.Sprintf("e%d", i))
		if err != nil {
			return []Line{first, all}, fmt.Errorf("measure the start, run %d: %w", i+1, err)
		}
		first.add(millis(primary))
		all.add(millis(streaming))
		o.say("empty directories", i+1, "primary %s, streaming %s", primary.Round(time.Millisecond), streaming.Round(time.Millisecond))
	}
	first.busy()
	all.Load = first.Load
	return []Line{first, all}, nil
}

func (o Options) oneStart(ctx context.Context, folder string) (primary, streaming time.Duration, err error) {
	c, err := sandbox.New(o.options(folder))
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	began := time.Now()
	if err := c.PowerOn(); err != nil {
		return 0, 0, err
	}
	if _, err := c.AwaitPrimary(ctx); err != nil {
		return 0, 0, err
	}
	primary = time.Since(began)
	if _, err := c.AwaitStreaming(ctx); err != nil {
		return 0, 0, err
	}
	return primary, time.Since(began), nil
}

// settleTimeout is how long a new cluster may take until all members stream.
const settleTimeout = time.Minute

// calmAfter is how long a new cluster takes to become idle.
const calmAfter = 10 * time.Second

// idleFor is how long the idle cluster is measured.
const idleFor = 30 * time.Second

// idleSample is one node's resource use and request counts at one moment.
type idleSample struct {
	usage
	reads, renewals, commits float64 // round trips to the store so far
}

// idleLines are what is measured of an idle cluster; value compares two samples of a node.
func idleLines() []struct {
	Line
	value func(before, after idleSample) float64
} {
	type l = struct {
		Line
		value func(before, after idleSample) float64
	}
	perSecond := func(n float64) float64 { return round2(n / idleFor.Seconds()) }
	return []l{
		{Line{Name: "agent, RSS", Goal: "≤ 40 MB", Limit: 40, Unit: "MB", Further: "≤ 30 MB", FurtherLimit: 30},
			func(_, b idleSample) float64 { return round2(b.agentRSS) }},
		{Line{Name: "keeper, RSS", Goal: "≤ 6 MB", Limit: 6, Unit: "MB"},
			func(_, b idleSample) float64 { return round2(b.keeperRSS) }},
		{Line{Name: "agent and keeper, RSS", Goal: "≤ 36 MB", Limit: 36, Unit: "MB"},
			func(_, b idleSample) float64 { return round2(b.agentRSS + b.keeperRSS) }},
		{Line{Name: "agent and keeper, idle CPU of one core", Goal: "≤ 1 %", Limit: 1, Unit: "%"},
			func(a, b idleSample) float64 {
				return round2(100 * float64(b.agentCPU-a.agentCPU+b.keeperCPU-a.keeperCPU) / float64(idleFor))
			}},
		// The limit is half a request over the whole time, so any request exceeds it.
		{Line{Name: "store polling when idle", Goal: "0", Limit: 0.5 / idleFor.Seconds(), Unit: "reads/s"},
			func(a, b idleSample) float64 { return perSecond(b.reads - a.reads) }},
		{Line{Name: "store writes when idle, beside renewals", Goal: "(what changed)", Unit: "writes/s"},
			func(a, b idleSample) float64 { return perSecond(b.commits - a.commits) }},
		{Line{Name: "lease renewals when idle", Goal: "(what the lease needs)", Unit: "writes/s"},
			func(a, b idleSample) float64 { return perSecond(b.renewals - a.renewals) }},
	}
}

// raftGrowth names the line for growth of the Raft log that the agents' requests do not explain.
const raftGrowth = "raft log growth when idle, beside requests"

// streaming starts a cluster and returns it when all its members stream. The caller closes it.
func streaming(ctx context.Context, o sandbox.Options) (*sandbox.Cluster, error) {
	c, err := sandbox.New(o)
	if err != nil {
		return nil, err
	}
	if err := powerOn(ctx, c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// powerOn returns when all members stream.
func powerOn(ctx context.Context, c *sandbox.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if err := c.PowerOn(); err != nil {
		return err
	}
	_, err := c.AwaitStreaming(ctx)
	return err
}

// benchIdle measures the resource use of agents and keepers, and their requests to the store, in an idle cluster.
func (o Options) benchIdle(ctx context.Context) (lines []Line, err error) {
	measures := idleLines()
	wanted := o.wanted(raftGrowth)
	for _, m := range measures {
		wanted = wanted || o.wanted(m.Name)
	}
	if !wanted {
		return nil, nil
	}
	c, err := streaming(ctx, o.options("idle"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := sandbox.Pause(ctx, calmAfter); err != nil {
		return nil, err
	}
	raft := Line{Name: raftGrowth, Goal: "(raft's own)", Unit: "entries/s"}
	raft.busy()
	before, entries, err := idleSamples(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := sandbox.Pause(ctx, idleFor); err != nil {
		return nil, err
	}
	after, entriesAfter, err := idleSamples(ctx, c)
	if err != nil {
		return nil, err
	}
	raft.busy()
	asked := 0.0
	for i := range after {
		asked += after[i].renewals - before[i].renewals + after[i].commits - before[i].commits
	}
	raft.add(round2((entriesAfter - entries - asked) / idleFor.Seconds()))
	raft.Notes = append(raft.Notes, fmt.Sprintf("the log grew by %.0f entries, and %.0f renewals and writes were asked for, in %s",
		entriesAfter-entries, asked, idleFor))
	for _, m := range measures {
		m.Load = raft.Load
		for i := range after {
			m.add(m.value(before[i], after[i]))
		}
		lines = append(lines, m.Line)
		o.say("idle", 1, "%s: %s (most)", m.Name, chaos.Quantity(m.Max, m.Unit))
	}
	return append(lines, raft), nil
}

// benchWitness measures the memory of a witness in a cluster of two members.
func (o Options) benchWitness(ctx context.Context) (lines []Line, err error) {
	l := Line{Name: "witness, RSS", Goal: "≤ 25 MB", Limit: 25, Unit: "MB"}
	if !o.wanted(l.Name) {
		return nil, nil
	}
	l.busy()
	opt := o.options("witness")
	opt.Nodes, opt.Witnesses = 2, 1
	c, err := streaming(ctx, opt)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := sandbox.Pause(ctx, idleFor); err != nil {
		return nil, err
	}
	rss, anonymous, _, err := chaos.ProcessUsage(c.Witnesses()[0].PID())
	if err != nil {
		return nil, err
	}
	l.busy()
	l.add(round2(rss))
	l.Notes = append(l.Notes, fmt.Sprintf("%.1f MB of it is anonymous memory; the rest is pages of the binary", anonymous))
	o.say("witness", 1, "%.1f MB, %.1f MB of it its own", rss, anonymous)
	return []Line{l}, nil
}

// idleSamples samples all nodes in order, and returns how many entries Raft has applied.
func idleSamples(ctx context.Context, c *sandbox.Cluster) (out []idleSample, entries float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	used, err := usageOf(c)
	if err != nil {
		return nil, 0, err
	}
	for i, n := range c.Nodes() {
		s := idleSample{usage: used[i]}
		metrics, err := n.Metrics(ctx)
		if err != nil {
			return nil, 0, err
		}
		known := false
		for _, m := range metrics {
			if m.Name != "regent_store_round_trip_seconds_count" {
				continue
			}
			known = true
			switch {
			case slices.Contains(m.Labels, "op=renew"):
				s.renewals += m.Value
			case slices.Contains(m.Labels, "op=view"):
				s.reads += m.Value
			default:
				s.commits += m.Value
			}
		}
		if !known {
			return nil, 0, fmt.Errorf("look at the round trips of %s: its metrics don't count them", n.Name())
		}
		out = append(out, s)
	}
	statuses, err := c.RaftStatus(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, s := range statuses {
		entries = max(entries, float64(s.Applied))
	}
	return out, entries, nil
}

// usage is what a node's agent and keeper use.
type usage struct {
	agentRSS, keeperRSS float64 // MB
	agentCPU, keeperCPU time.Duration
}

// usageOf samples all nodes in order.
func usageOf(c *sandbox.Cluster) ([]usage, error) {
	var out []usage
	for _, n := range c.Nodes() {
		agent, ok1 := n.AgentPID()
		keeper, ok2 := n.KeeperPID()
		if !ok1 || !ok2 {
			return nil, fmt.Errorf("look at what %s uses: agent or keeper isn't running", n.Name())
		}
		var u usage
		var err error
		if u.agentRSS, _, u.agentCPU, err = chaos.ProcessUsage(agent); err != nil {
			return nil, err
		}
		if u.keeperRSS, _, u.keeperCPU, err = chaos.ProcessUsage(keeper); err != nil {
			return nil, err
		}
		out = append(out, u)
	}
	return out, nil
}
