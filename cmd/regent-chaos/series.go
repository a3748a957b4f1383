package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/live"
)

// series holds the flags of storm, soak and walk.
type series struct {
	place
	live.Series
	minutes float64
}

// command makes cmd call run in a sandbox.
func (s *series) command(cmd *cobra.Command, markdown table, run func(context.Context, []string) (live.Report, error)) {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(s.stores) != 1 {
			return errors.New("--store takes one store here")
		}
		return s.play(cmd.Context(), func(o live.Options) (live.Report, error) {
			s.Options, s.Store, s.For = o, o.Stores[0], time.Duration(s.minutes*float64(time.Minute))
			return run(cmd.Context(), args)
		}, markdown)
	}
	s.addFlags(cmd, "raft")
	cmd.Flags().Float64Var(&s.minutes, "minutes", 0, "begin no script after this many minutes")
	cmd.Flags().IntVar(&s.Count, "count", 0, "end after this many scripts")
	cmd.Flags().Uint64Var(&s.Seed, "seed", 0, "the same seed gives the same scripts in the same order")
}

// randomCommand is command for random scripts, which get a random seed and ten minutes by default.
func (s *series) randomCommand(cmd *cobra.Command, run func(context.Context, live.Series) (live.Report, error)) {
	summary := func(r live.Report, w io.Writer) error {
		live.Printf(w, "%s\nThe command was `regent-chaos %s --seed %d`.\n", r.Machine, strings.Join(os.Args[1:], " "), s.Seed)
		r.Summary(io.MultiWriter(w, os.Stdout))
		return nil
	}
	s.command(cmd, summary, func(ctx context.Context, _ []string) (live.Report, error) {
		s.Seed = cmp.Or(s.Seed, rand.Uint64())
		if s.Count == 0 && s.For == 0 {
			s.For = 10 * time.Minute
		}
		return run(ctx, s.Series)
	})
	cmd.Args = cobra.NoArgs
	cmd.Long += "\nThe first violation ends the run and keeps the cluster's directory. Without a limit, the run takes 10 minutes."
	cmd.Flags().IntVar(&s.Skip, "skip", 0, "leave out this many scripts at the start")
	cmd.Flags().BoolVar(&s.Sync, "sync", false, "use synchronous mode, in which no fault may lose an acknowledged row")
	cmd.Flags().BoolVar(&s.Quorum, "quorum", false, "the same in quorum mode")
}

func stormCommand() *cobra.Command {
	s := series{inside: onHosts}
	var longLease bool
	cmd := &cobra.Command{
		Use: "storm", Short: "Inject random overlapping faults, with the checks of the failure table",
		Long: "Run random scripts on one cluster. Each has up to three overlapping faults, in the language of docs/dev/scenarios.md.",
	}
	s.randomCommand(cmd, func(ctx context.Context, o live.Series) (live.Report, error) {
		if longLease {
			o.Pace = live.Modes
		}
		return live.Storm(ctx, o)
	})
	cmd.Flags().IntVar(&s.Members, "members", 3, "the size of the cluster: 3 or 5")
	cmd.Flags().BoolVar(&longLease, "long-lease", false,
		"use a ttl of at least 10 s, so that an unreachable primary is replaced before its lease ends")
	return cmd
}

func soakCommand() *cobra.Command {
	var s series
	var only []string
	cmd := &cobra.Command{
		Use: "soak", Short: "Inject random faults one at a time, and check the guarantees after each",
		Long: "Kill and freeze agents, keepers, postmasters and whole nodes of one cluster; stop, restart, switch over and reconfigure.\n" +
			"Each fault gets the checks of the failure table. The resource use of agents and keepers is checked against a budget.",
	}
	s.randomCommand(cmd, func(ctx context.Context, o live.Series) (live.Report, error) { return live.Soak(ctx, o, only) })
	cmd.Flags().StringSliceVar(&only, "only", nil, "inject only the faults whose name contains one of these")
	return cmd
}

func walkCommand() *cobra.Command {
	var s series
	var slice string
	cmd := &cobra.Command{
		Use: "walk [SEQUENCE…]", Short: "Play sequences of an operator's ordinary steps, and look for lost rows",
		Long: "Run sequences of an operator's ordinary steps on real clusters, and write three rows after each step. Report\n" +
			"acknowledged rows that were lost although a member had them, times without a leader, and members that did not rejoin.\n" +
			"Without a SEQUENCE, run all sensible sequences, which takes about an hour per store. docs/dev/walk.md lists the steps.",
	}
	s.command(cmd, live.Report.Markdown, func(ctx context.Context, sequences []string) (live.Report, error) {
		var part, parts int
		if _, err := fmt.Sscanf(slice+"\n", "%d/%d\n", &part, &parts); err != nil || part < 1 || part > parts {
			return live.Report{}, fmt.Errorf("--slice %s: it takes K/N, such as 1/4 for the first of four parts", slice)
		}
		return live.Walk(ctx, s.Series, sequences, part, parts)
	})
	cmd.Flags().IntVar(&s.Members, "members", 0, "the size of the cluster: 2 or 3 (default: 2 for given sequences, else both)")
	cmd.Flags().StringVar(&slice, "slice", "1/1", "play only part `K/N` of the sequences")
	return cmd
}
