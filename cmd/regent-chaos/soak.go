package main

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/soak"
	"github.com/pgregent/regent/internal/sandbox"
)

type soakFlags struct {
	timings
	place
	strikes int
	minutes float64
	seed    uint64
	only    []string
	sync    bool
	storeChoice
	report string
}

func soakCommand() *cobra.Command {
	var f soakFlags
	cmd := &cobra.Command{
		Use: "soak", Short: "Inject random faults one at a time, and check the guarantees after each", Args: cobra.NoArgs,
		Long: "Inject random faults (strikes) into a three-node cluster: kill and freeze agents, keepers, postmasters and whole nodes;\n" +
			"stop, restart, switch over and reconfigure. A client writes and a watcher polls every member's role. After each fault\n" +
			"the cluster must recover by itself. There must never be two primaries, except for 50 ms after a whole node is thawed.\n" +
			"No acknowledged row may be lost, unless a primary failed abruptly in asynchronous mode. The resource use of agents\n" +
			"and keepers is checked against a budget, and the journals are replayed. The first violation ends the soak and keeps\n" +
			"the cluster's directory. An interrupted soak also prints a report.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.findStore(cmd); err != nil {
				return err
			}
			outputs, err := newReport(f.report, "Soak").outputs()
			if err != nil {
				return err
			}
			return inBase(f.place, outputs, func(b *sandbox.Base) error { return f.soak(cmd.Context(), b) })
		},
	}
	flags(cmd, &f.timings, &f.place)
	cmd.Flags().IntVar(&f.strikes, "strikes", 0, "end after this many faults")
	cmd.Flags().Float64Var(&f.minutes, "minutes", 0, "end after this many minutes (default, without --strikes: 10)")
	cmd.Flags().Uint64Var(&f.seed, "seed", 0, "seed of the random faults (default: random, and printed)")
	cmd.Flags().StringSliceVar(&f.only, "only", nil, "inject only the faults whose name contains one of these")
	cmd.Flags().BoolVar(&f.sync, "sync", false, "use synchronous mode, in which no fault may lose an acknowledged row")
	cmd.Flags().StringVar(&f.store, "store", string(sandbox.RaftStore),
		"raft, or etcd3 or consul on a server of its own (ttl 3 s and 20 s by default then)")
	cmd.Flags().StringVar(&f.server, "server", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage)
	return cmd
}

// findStore looks for the store's server, and takes the shortest timings that the store allows
// unless others are asked for.
func (f *soakFlags) findStore(cmd *cobra.Command) error {
	kind, err := f.kind()
	if err != nil {
		return err
	}
	set := cmd.Flags().Changed
	if !set("ttl") && !set("loop-wait") && !set("retry-timeout") {
		f.ttl, f.loopWait, f.retryTimeout = kind.Timings()
	}
	if !sandbox.Entered() {
		f.also, err = f.find()
	}
	return err
}

func (f *soakFlags) soak(ctx context.Context, b *sandbox.Base) error {
	o := soak.Options{
		Options: options(b, f.timings, f.place), Store: sandbox.StoreKind(f.store), Sync: f.sync,
		Strikes: f.strikes, For: time.Duration(f.minutes * float64(time.Minute)), Seed: f.seed, Only: f.only,
	}
	o.Programs = f.binaries(b)
	if o.Strikes == 0 && o.For == 0 {
		o.For = 10 * time.Minute
	}
	if o.Seed == 0 {
		o.Seed = rand.Uint64()
	}
	machine := thisMachine(ctx, b)
	result, err := soak.Run(ctx, o)
	if f.report == "" || errors.Is(err, soak.ErrInterrupted) {
		return err
	}
	var figures bytes.Buffer
	result.Markdown(&figures, machine)
	return errors.Join(err, os.WriteFile(filepath.Join(b.Dir, reportFile), figures.Bytes(), 0o644))
}
