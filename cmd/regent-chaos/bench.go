package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// benchCommand is bench or compare, which differ only in their default store.
func benchCommand(name, short, store string) *cobra.Command {
	var p place
	var s bench.Survey
	var agents []string
	cmd := &cobra.Command{
		Use: name, Short: short, Args: cobra.NoArgs,
		Long: short + ". The store, --takeover and --profile choose the faults.\n" +
			"On the embedded store only Regent runs. On the others Patroni does too, and both get the shortest timings that it allows.\n" +
			"The row `idle` has CPU time in ms a second, and memory in MiB. \n" +
			"With --profile, the rows busy and sites run only if --only names them, and hung-volume needs root.\n" +
			"The exit code shows whether the guarantees held. It ignores the goals, because timings depend on the host.",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if slices.Contains(p.stores, "raft") {
				agents = slices.DeleteFunc(agents, func(name string) bool { return name == "patroni" })
			}
			switch s.Agents, err = p.agents(agents); {
			case err != nil:
				return err
			case len(s.Agents) == 0 || len(p.stores) != 1:
				return errors.New("choose one store, and an agent that can use it")
			case s.Runs < 1 || s.Long <= 0:
				return errors.New("--runs and --for must be above 0")
			case s.Takeover || s.Only == bench.SitesRow:
				p.inside = testbed.Enter
			case p.profile != "" && os.Geteuid() == 0:
				p.beside = testbed.ServeVolumes
			}
			return p.enter(func(o live.Options) error {
				s.Options, s.Store = o, o.Stores[0]
				return survey(cmd.Context(), s, p.profile)
			})
		},
	}
	p.addFlags(cmd, store)
	p.addAgentFlags(cmd, &agents, "regent", "patroni")
	cmd.Flags().BoolVar(&s.Takeover, "takeover", false, "a dead, a frozen and a cut-off primary in synchronous mode, at ttl 30")
	cmd.Flags().IntVar(&s.Runs, "runs", 3, "number of trials for each fault")
	cmd.Flags().StringVar(&s.Only, "only", "", "only the rows whose name contains this, or one of a list: a,b")
	cmd.Flags().DurationVar(&s.Long, "for", 30*time.Minute, "how long the rows busy and sites last")

	cmd.MarkFlagsMutuallyExclusive("profile", "takeover")
	return cmd
}

func survey(ctx context.Context, s bench.Survey, profile string) error {
	if s.Store != sandbox.RaftStore || s.Profile != nil {
		s.Pace = live.Beside
	}
	ttl, _, _ := s.Pace.Timings(s.Store)
	head := fmt.Sprintf("%s The store is %s, and the `ttl` is %s, unless a row needs 30 s.", thisMachine(ctx, s.Options), s.Store, ttl)
	if s.Patroni != "" {
		head += " The other agent is " + patroniRelease(ctx, s.Options) + "."
	}
	if profile != "" {
		head += " The profile is `" + profile + "`."
	}
	table, err := s.Measure(ctx)
	if table == nil {
		return err
	}
	table = fmt.Appendf(nil, "%s\n\n%s", head, table)
	live.Printf(os.Stdout, "\n%s", table)
	if err != nil {
		return err // half a table must not replace a whole one
	}
	return os.WriteFile(filepath.Join(s.Dir, reportFile), table, 0o644)
}
