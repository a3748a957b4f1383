package soak

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/internal/sandbox"
)

// budget is how much of something a node may use.
type budget struct {
	name, unit string
	// most is the limit at any time. growth limits the increase from the median of the soak's first quarter to that of its
	// last. Medians are used because faults restart agents all the time, and a new agent uses less than a settled one.
	most, growth float64
}

// budgets returns the limits for one node under load. The agent's RSS includes the mapped pages of the Raft log, so a
// leak shows in its anonymous memory. The directories have their own size limits, which are above the growth allowed
// here, because a soak writes less than they can hold.
func budgets() []budget {
	return []budget{
		{"agent, RSS", "MB", 64, 16},
		{"agent, anonymous memory", "MB", 40, 10},
		{"agent, descriptors", "", 160, 24},
		{"agent, threads", "", 40, 12},
		{"agent, goroutines", "", 250, 40},
		{"keeper, RSS", "MB", 12, 2},
		{"keeper, descriptors", "", 64, 8},
		{"keeper, threads", "", 24, 6},
		{"journal directory", "MB", 66, 66},
		{"raft directory", "MB", 64, 32},
	}
}

// sampleEvery is the least time between two samples.
const sampleEvery = 10 * time.Second

// growth holds the samples of a soak. Each sample is the maximum over all nodes.
type growth struct {
	last   time.Time
	series map[string][]float64
	// trouble is why the latest sample failed.
	trouble error
}

// sample takes a sample, unless the last one is too recent. It misses agents that are restarting.
func (g *growth) sample(ctx context.Context, c *sandbox.Cluster) {
	if time.Since(g.last) < sampleEvery {
		return
	}
	g.last = time.Now()
	most := map[string]float64{}
	for _, n := range c.Nodes() {
		values, err := usageOfNode(ctx, n)
		g.trouble = err
		if err != nil {
			return // half a sample would be compared with whole ones
		}
		for name, v := range values {
			most[name] = max(most[name], v)
		}
	}
	if g.series == nil {
		g.series = map[string][]float64{}
	}
	for name, v := range most {
		g.series[name] = append(g.series[name], v)
	}
}

// Usage is one budget and what was used of it.
type Usage struct {
	Name, Unit      string
	Most, Growth    float64 // the budget
	Peak            float64
	First, Last     float64 // medians of the first and the last quarter
	Samples         int
	Exceeded, Grown bool
}

// OK reports whether the budget was measured and not exceeded.
func (u Usage) OK() bool { return u.Samples > 0 && !u.Exceeded && !u.Grown }

// fewestSamples is the minimum for checking growth, so that each quarter has some samples.
const fewestSamples = 16

// usages compares the samples with the budgets.
func (g *growth) usages() []Usage {
	var out []Usage
	for _, b := range budgets() {
		s := g.series[b.name]
		if len(s) == 0 {
			out = append(out, Usage{Name: b.name, Unit: b.unit, Most: b.most, Growth: b.growth})
			continue
		}
		quarter := max(1, len(s)/4)
		u := Usage{
			Name: b.name, Unit: b.unit, Most: b.most, Growth: b.growth, Samples: len(s),
			Peak: slices.Max(s), First: median(s[:quarter]), Last: median(s[len(s)-quarter:]),
		}
		u.Exceeded = u.Peak > b.most
		u.Grown = len(s) >= fewestSamples && u.Last-u.First > b.growth
		out = append(out, u)
	}
	return out
}

func median(s []float64) float64 {
	sorted := slices.Sorted(slices.Values(s))
	return sorted[len(sorted)/2]
}

// usageOfNode measures what the budgets name.
func usageOfNode(ctx context.Context, n *sandbox.Node) (map[string]float64, error) {
	out := map[string]float64{}
	for who, of := range map[string]func() (int, bool){"agent": n.AgentPID, "keeper": n.KeeperPID} {
		pid, running := of()
		if !running {
			return nil, fmt.Errorf("look at what %s uses: its %s isn't running", n.Name(), who)
		}
		rss, anonymous, _, err := chaos.ProcessUsage(pid)
		if err != nil {
			return nil, err
		}
		out[who+", RSS"], out[who+", anonymous memory"] = rss, anonymous
		for what, folder := range map[string]string{"descriptors": "fd", "threads": "task"} {
			entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/%s", pid, folder))
			if err != nil {
				return nil, fmt.Errorf("look at what %s uses: %w", n.Name(), err)
			}
			out[who+", "+what] = float64(len(entries))
		}
	}
	limit, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	samples, err := n.Metrics(limit)
	if err != nil {
		return nil, err
	}
	for _, s := range samples {
		if s.Name == "regent_goroutines" {
			out["agent, goroutines"] = s.Value
		}
	}
	for what, dir := range map[string]string{"journal directory": n.JournalDir(), "raft directory": n.RaftDir()} {
		bytes, err := sizeOf(dir)
		if err != nil {
			return nil, err
		}
		out[what] = float64(bytes) / (1 << 20)
	}
	return out, nil
}

// sizeOf adds up the files below dir. Files that go away meanwhile don't count.
func sizeOf(dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || d.IsDir() {
			return err
		}
		if info, err := d.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("measure the directory %s: %w", dir, err)
	}
	return bytes, nil
}
