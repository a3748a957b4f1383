package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

type compareFlags struct {
	place
	storeChoice
	speed                 speedFlags
	runs                  int
	takeover              bool
	patroni, only, report string
	agent                 string
}

const sharedStores = "etcd3, consul, kubernetes or kubernetes-endpoints"

func compareCommand() *cobra.Command {
	f := compareFlags{kubernetes: true}
	cmd := &cobra.Command{
		Use: "compare", Short: "Compare Patroni and Regent under the same faults, on the same store", Args: cobra.NoArgs,
		Long: "Inject the same faults into three members of Patroni and three of Regent, on one etcd or Consul server, with the same\n" +
			"writer and checks. Both use the shortest timings that Patroni allows. On etcd, Regent also runs with its own shortest.\n" +
			"The table shows the median (and longest) outage, the most rows lost, the longest time with two primaries, and the\n" +
			"time until all members streamed again.\n\n" +
			"On Kubernetes, both use the default timings. The table shows the time from a switchover or a killed pod until the\n" +
			"Service names only a writable primary, and the requests of an idle cluster. --server names the API server's etcd.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.speed.prepare(f.only, f.runs, &f.place); err != nil {
				return err
			}
			if !slices.Contains([]sandbox.Program{"", sandbox.Regent, sandbox.Patroni}, sandbox.Program(f.agent)) {
				return fmt.Errorf("--agent %s: the agents are regent and patroni", f.agent)
			}
			if f.takeover {
				f.inside = hosts.Enter
			}
			if sandbox.Entered() {
				return inBase(f.place, nil, func(b *sandbox.Base) error { return f.compare(cmd.Context(), b) })
			}
			var err error
			if f.also, err = f.find(); err != nil {
				return err
			}
			if f.also == nil {
				return fmt.Errorf("--store %s: Patroni and Regent can share %s", f.store, sharedStores)
			}
			outputs, err := f.speed.report(f.report, "Regent and Patroni on "+f.store).outputs()
			if err != nil {
				return err
			}
			return inBase(f.place, outputs, nil)
		},
	}
	cmd.Flags().StringVar(&f.programs, "programs", "", "directory of regent and regent-keeper (default: that of this binary)")
	cmd.Flags().BoolVar(&f.keep, "keep", false, "keep the clusters' directories, even if nothing fails")
	cmd.Flags().BoolVar(&f.takeover, "takeover", false,
		"instead compare a dead, a frozen and a partitioned primary in synchronous mode, with ttl 30 and loop_wait 10")
	cmd.Flags().IntVar(&f.runs, "runs", 3, "number of trials for each fault")
	cmd.Flags().StringVar(&f.only, "only", "", "only the faults whose name contains this")
	cmd.Flags().StringVar(&f.store, "store", string(sandbox.Etcd3Store), sharedStores)
	cmd.Flags().StringVar(&f.agent, "agent", "", "measure only regent or only patroni")
	cmd.Flags().StringVar(&f.server, "server", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().StringVar(&f.patroni, "patroni", "patroni", "Patroni's `executable`")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage)
	f.speed.add(cmd)
	cmd.MarkFlagsMutuallyExclusive("profile", "takeover")
	cmd.MarkFlagsMutuallyExclusive("profile", "agent")
	return cmd
}

func (f *compareFlags) compare(ctx context.Context, b *sandbox.Base) error {
	kind := sandbox.StoreKind(f.store)
	patroni, err := exec.LookPath(f.patroni)
	if err != nil {
		return fmt.Errorf("find Patroni: %w; install it (Debian: apt-get install patroni python3-etcd python3-consul)", err)
	}
	set := options(b, timings{speedTTL, speedLoopWait, speedRetryTimeout}, f.place)
	set.Patroni, set.Programs = patroni, f.binaries(b)
	if f.speed.profile.sizes != nil {
		return f.speed.measure(ctx, b, bench.SpeedOptions{Options: set, Store: kind, Runs: f.runs}, false)
	}
	o := bench.CompareOptions{
		Options: bench.Options{Options: set, Runs: f.runs, Only: f.only}, Store: kind, Takeover: f.takeover,
	}
	var table bytes.Buffer
	server := kind.Program()
	if kind.OnKubernetes() {
		server = f.store
	}
	chaos.Printf(&table, "%s The store is one server of %s. Trials for each fault: %d", thisMachine(ctx, b), server, f.runs)
	if !f.takeover && !kind.OnKubernetes() && f.runs < 3 {
		table.WriteString(", and 3 for the faults that have a figure for bare PostgreSQL")
	}
	table.WriteString(".\n\n")
	o.Contestants = f.contestants(kind, strings.Replace(programVersion(ctx, patroni), "patroni", "Patroni", 1))
	o.Contestants = slices.DeleteFunc(o.Contestants, func(c bench.Contestant) bool { return f.agent != "" && string(c.Program) != f.agent })
	rows, traffic, err := bench.Compare(ctx, o)
	bench.ComparisonTable(&table, o.Contestants, rows, traffic)
	chaos.Printf(os.Stdout, "\n%s", &table)
	if err != nil {
		return err // half a table must not replace a whole one
	}
	return os.WriteFile(filepath.Join(b.Dir, reportFile), table.Bytes(), 0o644)
}

// contestants returns Regent and Patroni with the shortest timings that Patroni allows. On etcd it adds Regent with its
// own shortest timings. Takeovers, and all faults on Kubernetes, are compared at the default timings.
func (f *compareFlags) contestants(kind sandbox.StoreKind, patroni string) []bench.Contestant {
	if f.takeover || kind.OnKubernetes() {
		const ttl, rest = 30 * time.Second, 10 * time.Second
		return []bench.Contestant{
			{Name: "Regent", Program: sandbox.Regent, TTL: ttl, LoopWait: rest, RetryTimeout: rest},
			{Name: patroni, Program: sandbox.Patroni, TTL: ttl, LoopWait: rest, RetryTimeout: rest},
		}
	}
	const loopWait, retryTimeout, ttl = time.Second, 3 * time.Second, 20 * time.Second
	out := []bench.Contestant{
		{Name: "Regent, ttl 20", Program: sandbox.Regent, TTL: ttl, LoopWait: loopWait, RetryTimeout: retryTimeout},
		{Name: patroni + ", ttl 20", Program: sandbox.Patroni, TTL: ttl, LoopWait: loopWait, RetryTimeout: retryTimeout},
	}
	if kind == sandbox.Etcd3Store { // etcd's shortest lease is 2 s
		out = append(out, bench.Contestant{
			Name: "Regent, ttl 2", Program: sandbox.Regent, TTL: 2 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second,
		})
	}
	return out
}
