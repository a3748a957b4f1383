package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

type stormFlags struct {
	liveFlags
	store        string
	sync, quorum bool
	members      int
	seed         uint64
	gust, gusts  uint64
	minutes      float64
}

func stormCommand() *cobra.Command {
	var f stormFlags
	cmd := &cobra.Command{
		Use: "storm", Short: "Inject random overlapping faults, with the checks of the failure table", Args: cobra.NoArgs,
		Long: "Run random scripts (gusts) on one cluster until a guarantee is broken or the time is up. Each script has up to three\n" +
			"overlapping faults, in the language of docs/dev/scenarios.md. The same seed gives the same scripts, but the cluster may\n" +
			"react differently. A script that broke a guarantee is printed, and saved in the cluster's directory.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.seed == 0 {
				f.seed = rand.Uint64()
			}
			if f.minutes == 0 && f.gusts == 0 {
				f.minutes = 10
			}
			f.stores = []string{f.store}
			return f.enterWith(cmd.Context(), f.storm)
		},
	}
	liveFlagsOf(cmd, &f.liveFlags)
	cmd.Flags().StringVar(&f.store, "store", string(sandbox.RaftStore), "raft, etcd3 or consul")
	cmd.Flags().BoolVar(&f.sync, "sync", false, "use synchronous mode, in which no fault may lose an acknowledged row")
	cmd.Flags().BoolVar(&f.quorum, "quorum", false, "the same in quorum mode")
	cmd.Flags().BoolVar(&f.modes, "long-lease", false,
		"use a ttl of at least 10 s, so that an unreachable primary is replaced before its lease ends")
	cmd.Flags().IntVar(&f.members, "members", 3, "the size of the cluster: 3 or 5")
	cmd.Flags().Uint64Var(&f.seed, "seed", 0, "seed of the random scripts (default: random, and printed)")
	cmd.Flags().Uint64Var(&f.gust, "gust", 1, "the number of the first script")
	cmd.Flags().Uint64Var(&f.gusts, "gusts", 0, "end after this many scripts")
	cmd.Flags().Float64Var(&f.minutes, "minutes", 0, "end after this many minutes (default, without --gusts: 10)")
	return cmd
}

func (f *stormFlags) storm(ctx context.Context, b *sandbox.Base, kinds []sandbox.StoreKind, named map[string]string) error {
	o := live.StormOptions{
		Options: f.options(b, kinds, named), Store: kinds[0], Sync: f.sync, Quorum: f.quorum, Seed: f.seed, Gust: f.gust, Gusts: f.gusts,
		Members: f.members, For: time.Duration(f.minutes * float64(time.Minute)),
	}
	_, _ = fmt.Printf("Storm on %s, seed %d\n", f.store, f.seed)
	result, err := live.Storm(ctx, o)
	result.Text(os.Stdout)
	var figures bytes.Buffer
	enc := json.NewEncoder(&figures)
	enc.SetIndent("", "  ")
	err = errors.Join(err, enc.Encode(result), os.WriteFile(filepath.Join(b.Dir, liveJSON), figures.Bytes(), 0o644))
	if result.Script != "" && err == nil {
		err = fmt.Errorf("%w: see the broken gust above; again: %s, or regent-chaos row %s", chaos.ErrViolation,
			f.repeat(max(f.gust, 1)+uint64(len(result.Results))-1),
			strings.Join(append(f.profile.words(), filepath.Join(result.Results[len(result.Results)-1].Folder, live.GustFile)), " "))
	}
	return err
}

// repeat is the command that plays one gust of this storm.
func (f *stormFlags) repeat(gust uint64) string {
	words := append([]string{"regent-chaos storm --store", f.store}, f.profile.words()...)
	if f.sync {
		words = append(words, "--sync")
	}
	if f.quorum {
		words = append(words, "--quorum")
	}
	if f.members > 3 {
		words = append(words, fmt.Sprint("--members ", f.members))
	}
	if f.modes {
		words = append(words, "--long-lease")
	}
	for _, s := range f.servers {
		words = append(words, "--server", s)
	}
	if f.programs != "" {
		words = append(words, "--programs", f.programs)
	}
	return strings.Join(append(words, fmt.Sprintf("--seed %d --gust %d --gusts 1", f.seed, gust)), " ")
}
