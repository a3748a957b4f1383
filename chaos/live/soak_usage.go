package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Usage is how much of something a node may use, and what was used.
type Usage struct {
	Name string
	// Most is the limit at any time. Growth limits the increase from First, the median of the soak's first quarter, to Last, that of
	// its last. Medians are used because faults restart agents all the time, and a new agent uses less than a settled one.
	Most, Growth      float64
	Peak, First, Last float64
	Samples           int
}

// budgets returns the limits for one node under load. Most of the agent's RSS is pages of its binary and of the Raft log,
// which the kernel maps and drops as it likes. So its limit is on anonymous memory, where a leak shows.
// The directories have their own size limits, which are above the growth allowed here, because a soak writes less than they can hold.
func budgets() []Usage {
	return []Usage{
		{Name: "agent, anonymous memory in MB", Most: 40, Growth: 10},
		{Name: "agent, descriptors", Most: 160, Growth: 24},
		{Name: "agent, threads", Most: 40, Growth: 12},
		{Name: "agent, goroutines", Most: 250, Growth: 40},
		{Name: "keeper, RSS in MB", Most: 12, Growth: 2},
		{Name: "keeper, descriptors", Most: 64, Growth: 8},
		{Name: "keeper, threads", Most: 24, Growth: 6},
		{Name: "journal directory in MB", Most: 66, Growth: 66},
		{Name: "raft directory in MB", Most: 64, Growth: 32},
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

// fewestSamples is the minimum for checking growth, so that each quarter has some samples.
const fewestSamples = 16

// OK reports whether the budget was measured and not exceeded.
func (u Usage) OK() bool {
	return u.Samples > 0 && u.Peak <= u.Most && (u.Samples < fewestSamples || u.Last-u.First <= u.Growth)
}

// String is for reports.
func (u Usage) String() string {
	text := fmt.Sprintf("%s: at most %.1f of %g; grew from %.1f to %.1f, and may by %g; %d samples",
		u.Name, u.Peak, u.Most, u.First, u.Last, u.Growth, u.Samples)
	if !u.OK() {
		text += "; **over budget, or never measured**"
	}
	return text
}

// usages returns the budgets with what the samples show.
func (g *growth) usages() []Usage {
	all := budgets()
	for i := range all {
		u, s := &all[i], g.series[all[i].Name]
		if len(s) > 0 {
			quarter := max(1, len(s)/4)
			u.Samples, u.Peak, u.First, u.Last = len(s), slices.Max(s), Median(s[:quarter]), Median(s[len(s)-quarter:])
		}
	}
	return all
}

// Median is the upper middle value, or zero if there is none.
func Median[T cmp.Ordered](values []T) (median T) {
	if len(values) > 0 {
		median = slices.Sorted(slices.Values(values))[len(values)/2]
	}
	return median
}

// usageOfNode measures what the budgets name.
func usageOfNode(ctx context.Context, n *sandbox.Node) (map[string]float64, error) {
	out := map[string]float64{}
	for who, of := range map[string]func() (int, bool){"agent": n.AgentPID, "keeper": n.KeeperPID} {
		pid, running := of()
		if !running {
			return nil, fmt.Errorf("look at what %s uses: its %s isn't running", n.Name(), who)
		}
		rss, anonymous, _, err := testbed.ProcessUsage(pid)
		if err != nil {
			return nil, err
		}
		out[who+", RSS in MB"], out[who+", anonymous memory in MB"] = rss, anonymous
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
	for what, dir := range map[string]string{"journal directory in MB": n.JournalDir(), "raft directory in MB": n.RaftDir()} {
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
