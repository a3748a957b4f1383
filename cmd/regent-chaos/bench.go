package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

type benchFlags struct {
	timings
	place
	speed        speedFlags
	runs         int
	only, report string
	asJSON       bool
}

func benchCommand() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use: "bench", Short: "Measure the outage and data loss of every kind of failover", Args: cobra.NoArgs,
		Long: "Measure each speed goal on its own cluster, and print the median and the maximum next to the goal.\n" +
			"The exit code shows whether the guarantees held. It ignores the goals, because timings depend on the host.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.speed.prepare(f.only, f.runs, &f.place); err != nil {
				return err
			}
			if f.speed.profile.sizes != nil && !slices.ContainsFunc([]string{"ttl", "loop-wait", "retry-timeout"}, cmd.Flags().Changed) {
				f.timings = timings{speedTTL, speedLoopWait, speedRetryTimeout}
			}
			outputs, err := f.speed.report(f.report, "Performance").outputs()
			if err != nil {
				return err
			}
			return inBase(f.place, outputs, func(b *sandbox.Base) error { return f.bench(cmd.Context(), b) })
		},
	}
	f.speed.add(cmd)
	flags(cmd, &f.timings, &f.place)
	cmd.Flags().IntVar(&f.runs, "runs", 5, "number of trials for each goal")
	cmd.Flags().StringVar(&f.only, "only", "", "measure only the goals whose name contains this text")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print the report as JSON on stdout, progress on stderr")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage)
	return cmd
}

func (f *benchFlags) bench(ctx context.Context, b *sandbox.Base) error {
	o := options(b, f.timings, f.place)
	if f.asJSON {
		o.Out = os.Stderr
	}
	if f.speed.profile.sizes != nil {
		return f.speed.measure(ctx, b, bench.SpeedOptions{Options: o, Store: sandbox.RaftStore, Runs: f.runs}, f.asJSON)
	}
	machine := thisMachine(ctx, b)
	lines, err := bench.Run(ctx, bench.Options{Options: o, Runs: f.runs, Only: f.only})
	r := bench.Report{Machine: machine, Runs: f.runs, TTL: f.ttl, Lines: lines}
	if f.asJSON {
		enc := json.NewEncoder(os.Stdout)
		enc.SetIndent("", "  ")
		err = errors.Join(err, enc.Encode(r))
	} else {
		r.Text(os.Stdout)
	}
	if err != nil {
		return err
	}
	for _, l := range lines {
		if len(l.Broken) > 0 {
			return fmt.Errorf("%w: %s: %s", chaos.ErrViolation, l.Name, strings.Join(l.Broken, "; "))
		}
	}
	var table bytes.Buffer
	r.Markdown(&table)
	return os.WriteFile(filepath.Join(b.Dir, reportFile), table.Bytes(), 0o644)
}

// programVersion returns the output of a binary's --version.
func programVersion(ctx context.Context, path string) string {
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(out))
}
