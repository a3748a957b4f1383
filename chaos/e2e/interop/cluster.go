package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Options of a cluster.
type Options struct {
	// Store is etcd3 or consul, raft where no member is a Patroni, or etcd where all are.
	Store string
	// Members lists what runs as n1, n2, and so on.
	Members []sandbox.Program
	// TTL, LoopWait and RetryTimeout default to Patroni's minimums: 20, 1 and 3 s.
	TTL, LoopWait, RetryTimeout time.Duration
	// Postgres is the major version. Zero means the tests' default.
	Postgres int
	// Twin, Shared and Sites are those of sandbox.Options.
	Twin   *sandbox.Cluster
	Shared string
	Sites  map[string]string
}

// Cluster is one scope with members of Patroni and of Regent. It belongs to one test and ends with it.
type Cluster struct {
	*sandbox.Cluster
	Store Store

	tb    testing.TB
	began time.Time
}

// patroni finds one of Patroni's executables, or skips the test.
func patroni(tb testing.TB, program string) string {
	tb.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		pgtest.Need(tb, fmt.Sprintf("%v (Debian: apt-get install patroni python3-etcd python3-consul)", err))
	}
	return path
}

// Start runs a store, and lays out a cluster on it. No member runs yet.
func Start(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	program := ""
	if slices.Contains(o.Members, sandbox.Patroni) {
		program = patroni(tb, "patroni")
	}
	if o.TTL == 0 {
		o.TTL, o.LoopWait, o.RetryTimeout = 20*time.Second, time.Second, 3*time.Second
	}
	c := &Cluster{tb: tb, began: time.Now()}
	section := ""
	if o.Store != "raft" {
		section = c.startStore(o.Store)
	}
	bin := filepath.Dir(pgtest.Binary(tb, "regent"))
	postgres := pgtest.BinDir(tb)
	if o.Postgres != 0 {
		postgres = pgtest.BinDirOf(tb, o.Postgres)
	}
	c.Cluster = testcluster.New(tb, sandbox.Options{
		PGBin:   postgres,
		Former:  former(tb, bin, o),
		Patroni: program, Nodes: len(o.Members), Store: section, Twin: o.Twin, Shared: o.Shared, Sites: o.Sites,
		TTL: o.TTL, LoopWait: o.LoopWait, RetryTimeout: o.RetryTimeout,
	})
	tb.Cleanup(c.end)
	for i, n := range c.Nodes() {
		n.RunAs(o.Members[i])
	}
	return c
}

// release is the commit of the latest release, which members of the kind sandbox.Former run.
const release = "55181ff"

// former returns the directory of the earlier release's binaries, if a member runs them.
func former(tb testing.TB, bin string, o Options) string {
	tb.Helper()
	if !slices.Contains(o.Members, sandbox.Former) {
		return ""
	}
	dir := filepath.Join(bin, "release-"+release)
	if _, err := os.Stat(dir); err != nil {
		tb.Fatalf("%v: scripts/former-release.sh builds that release from git's history, and says why if it can't", err)
	}
	return dir
}

// end shows the store's keys if the test failed.
func (c *Cluster) end() {
	if c.tb.Failed() && c.Store != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if all, err := c.Store.Keys(ctx); err == nil {
			for _, kv := range all {
				c.tb.Logf("%s", kv)
			}
		}
	}

}

// Patronictl runs patronictl with the member's file, and returns its output. It retries an edit-config that was
// "aborted due to concurrent changes". Patroni also says that when the store accepted the change but answered after
// retry_timeout / 3. The retry then finds the change already made.
func (c *Cluster) Patronictl(ctx context.Context, n *sandbox.Node, args ...string) (string, error) {
	program := patroni(c.tb, "patronictl")
	out, err := c.command(ctx, n, program, args)
	if err != nil && strings.Contains(out, "aborted due to concurrent changes") {
		out, err = c.command(ctx, n, program, args)
	}
	return out, err
}

// Regent runs regent with the member's file, and returns its output.
func (c *Cluster) Regent(ctx context.Context, n *sandbox.Node, args ...string) (string, error) {
	return c.command(ctx, n, pgtest.Binary(c.tb, "regent"), args)
}

func (c *Cluster) command(ctx context.Context, n *sandbox.Node, program string, args []string) (string, error) {
	cmd := exec.CommandContext(ctx, program, append([]string{"-c", n.ConfigFile()}, args...)...)
	cmd.Dir = filepath.Dir(n.ConfigFile())
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return c.Printed(out), fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// Load is a writer on the cluster, and a watcher of its members' roles.
type Load struct {
	*workload.Writer
	Watcher *workload.Watcher

	c    *Cluster
	stop context.CancelFunc
	work sync.WaitGroup
	errs [2]error
}

// writerTimeout is long enough for a stalled host, so that a late transaction does not count as failed. No server is
// frozen under this load, and a server that exits closes its connections.
const writerTimeout = 15 * time.Second

// Load starts the writer and the watcher. They run until End.
func (c *Cluster) Load(ctx context.Context) *Load {
	l := &Load{
		Writer: workload.NewWriter(workload.WriterConfig{
			DSN: c.DSN(), Nodes: c.PortNames(), Origin: c.began, Patience: writerTimeout,
		}),
		Watcher: workload.NewWatcher(c.began, c.Targets()),
		c:       c,
	}
	ctx, l.stop = context.WithCancel(ctx)
	l.work.Go(func() { l.errs[0] = l.Writer.Run(ctx) })
	l.work.Go(func() { l.errs[1] = l.Watcher.Run(ctx) })
	c.tb.Cleanup(func() { l.stop(); l.work.Wait() })
	return l
}

// Now is the present moment in the load's own time.
func (l *Load) Now() time.Duration { return time.Since(l.c.began) }

// Gap is the longest time without an acknowledged row since then.
func (l *Load) Gap(since time.Duration) time.Duration {
	return l.Log().LongestGap(since, l.Now()).Length()
}

// Figures are the results of a load.
type Figures struct {
	Acked, Lost int
	// Unknown are inserts without an answer, each a transaction that failed for its client.
	Unknown int
	Longest time.Duration
}

// String is for reports.
func (f Figures) String() string {
	return fmt.Sprintf("%d rows acknowledged, %d of them lost; %d transactions failed; longest time without a row %v",
		f.Acked, f.Lost, f.Unknown, f.Longest.Round(time.Millisecond))
}

// End stops the load and counts. Two members that accepted writes at one time are an error.
func (l *Load) End(ctx context.Context) (Figures, error) {
	l.stop()
	l.work.Wait()
	log := l.Log()
	f := Figures{Acked: len(log.Acks), Unknown: len(log.Unknown)}
	if f.Acked > 0 {
		f.Longest = log.LongestGap(log.Acks[0].Acked, log.Acks[f.Acked-1].Acked).Length()
	}
	err := errors.Join(l.errs[:]...)
	for _, o := range workload.Overlaps(append(l.Watcher.Spans(), l.Spans()...)) {
		if o.Proven {
			err = errors.Join(err, fmt.Errorf("two primaries: %s", o))
		}
	}
	rows, failed := workload.Rows(ctx, l.c.DSN(), workload.Table)
	f.Lost = len(log.Missing(rows))
	return f, errors.Join(err, failed)
}
