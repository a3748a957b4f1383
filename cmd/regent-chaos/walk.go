package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/walk"
	"github.com/pgregent/regent/internal/sandbox"
)

type walkFlags struct {
	place
	storeChoice
	members, ttl, beside, busy int
	careful, hasty, steps      bool
	length                     time.Duration
	slice                      string
	seed                       uint64
	profile                    profileFlag
}

func walkCommand() *cobra.Command {
	var f walkFlags
	cmd := &cobra.Command{
		Use: "walk [SEQUENCE…]", Short: "Play sequences of an operator's ordinary steps, and look for lost rows",
		Long: "Run sequences of an operator's ordinary steps on real clusters, and write three rows after each step. Report\n" +
			"acknowledged rows that were lost although a member had them, times without a leader, and members that did not rejoin.\n" +
			"Without a SEQUENCE, run all sensible sequences, which takes about an hour per store. docs/dev/walk.md explains the\n" +
			"steps, and --steps lists them.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.steps {
				return printSteps(cmd.OutOrStdout())
			}
			plan, err := f.plan(args)
			if err != nil {
				return err
			}
			if sandbox.Entered() {
				return inBase(f.place, nil, func(b *sandbox.Base) error { return f.walk(cmd.Context(), b, plan) })
			}
			if f.also, err = f.find(); err != nil {
				return err
			}
			return inBase(f.place, nil, nil)
		},
	}
	cmd.Flags().StringVar(&f.programs, "programs", "", "directory of regent and regent-keeper (default: that of this binary)")
	cmd.Flags().StringVar(&f.store, "store", string(sandbox.RaftStore), "raft, etcd3 or consul")
	cmd.Flags().StringVar(&f.server, "server", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().IntVar(&f.members, "members", 0, "how many members a cluster has: 2 or 3 (default: 2 for given sequences, else both)")
	cmd.Flags().IntVar(&f.ttl, "ttl", 5, "the leader lease in seconds; 20 at least on Consul")
	cmd.Flags().IntVar(&f.beside, "beside", 1, "how many clusters run in parallel")
	cmd.Flags().IntVar(&f.busy, "busy", 0, "how many busy processes load the host's cores meanwhile")
	cmd.Flags().BoolVar(&f.hasty, "hasty", false, "begin each sequence with the step hasty")
	cmd.Flags().BoolVar(&f.careful, "careful", false, "never let a member reinitialize itself automatically")
	cmd.Flags().StringVar(&f.slice, "slice", "1/1", "play only part `K/N` of all sequences")
	cmd.Flags().Uint64Var(&f.seed, "seed", 0, "play all sequences in another order, the same for the same seed")
	cmd.Flags().BoolVar(&f.steps, "steps", false, "list the available steps and exit")
	cmd.Flags().DurationVar(&f.length, "for", 0, "start no new sequence after this long")
	f.profile.add(cmd)
	return cmd
}

// plan returns the given sequences, or all sensible ones if none are given.
func (f *walkFlags) plan(texts []string) ([]walk.Stretch, error) {
	store, err := f.kind()
	if err != nil {
		return nil, err
	}
	if f.members != 0 && f.members != 2 && f.members != 3 {
		return nil, fmt.Errorf("--members %d: clusters of 2 and of 3 are walked", f.members)
	}
	if store == sandbox.ConsulStore {
		shortest, _, _ := store.Timings()
		f.ttl = max(f.ttl, int(shortest.Seconds()))
	}
	if len(texts) == 0 {
		return f.chosen(store)
	}
	members := f.members
	if members == 0 {
		members = 2
	}
	var out []walk.Stretch
	for _, text := range texts {
		if f.hasty {
			text = "hasty " + text
		}
		s, err := walk.Parse(text, members, store)
		if err != nil {
			return nil, err
		}
		out = append(out, walk.Stretch{Members: members, Sequence: s})
	}
	return out, nil
}

// chosen returns the requested part of the full plan.
func (f *walkFlags) chosen(store sandbox.StoreKind) ([]walk.Stretch, error) {
	if f.hasty {
		return nil, errors.New("--hasty is for given sequences: the plan has its own")
	}
	plan, err := walk.Plan(store, f.members)
	if err != nil {
		return nil, err
	}
	if f.seed != 0 {
		walk.Shuffle(plan, f.seed)
	}
	var part, of int
	if n, err := fmt.Sscanf(f.slice, "%d/%d", &part, &of); err != nil || n != 2 || part < 1 || part > of ||
		f.slice != fmt.Sprintf("%d/%d", part, of) {
		return nil, fmt.Errorf("--slice %s: it takes K/N, such as 1/4 for the first of four parts", f.slice)
	}
	return walk.Slice(plan, part, of), nil
}

func (f *walkFlags) walk(ctx context.Context, b *sandbox.Base, plan []walk.Stretch) error {
	kind := sandbox.StoreKind(f.store)
	server := kind.Program()
	if f.server != "" {
		server = filepath.Base(f.server)
	}
	o := walk.Options{
		Dir: b.Dir, Bin: b.Bin, PGBin: b.PGBin, Server: filepath.Join(b.Bin, server), Store: kind, TTL: time.Duration(f.ttl) * time.Second,
		Careful: f.careful, Beside: f.beside, Busy: f.busy, For: f.length, Again: f.again(), Out: os.Stdout, Profile: f.profile.sizes,
	}
	report, err := walk.Run(ctx, o, plan)
	bad := len(report.Bad())
	_, _ = fmt.Printf("%d sequences on %s, %d bad, %d not played for want of time\n", len(report.Results), f.store, bad, report.Left)
	if bad > 0 {
		err = errors.Join(err, fmt.Errorf("%w: %d of %d sequences are bad", chaos.ErrViolation, bad, len(report.Results)))
	}
	if ctx.Err() != nil {
		err = errors.Join(err, fmt.Errorf("interrupted: %w", context.Cause(ctx)))
	}
	return err
}

// again is the beginning of the command that plays a sequence again.
func (f *walkFlags) again() string {
	words := []string{"regent-chaos walk --store", f.store, "--ttl", fmt.Sprint(f.ttl)}
	words = append(words, f.profile.words()...)
	if f.busy > 0 {
		words = append(words, "--busy", fmt.Sprint(f.busy))
	}
	if f.careful {
		words = append(words, "--careful")
	}
	return strings.Join(words, " ")
}

func printSteps(w io.Writer) error {
	for _, v := range walk.Verbs() {
		if _, err := fmt.Fprintf(w, "%-8s %s\n", v.Form(), v.Explained()); err != nil {
			return err
		}
	}
	return nil
}
