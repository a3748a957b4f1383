package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/sandbox"
)

type benchFlags struct {
	timings
	place
	storeChoice
	survey                 bench.Survey
	profile                profileFlag
	agent, patroni, report string
}

// benchCommand is bench or compare, which differ only in their default store.
func benchCommand(name, short string, store sandbox.StoreKind) *cobra.Command {
	f := benchFlags{kubernetes: true}
	cmd := &cobra.Command{
		Use: name, Short: short, Args: cobra.NoArgs,
		Long: short + ". The store, --takeover and --profile choose the faults.\n" +
			"On the embedded store only Regent runs. On the others Patroni does too, and both get the shortest timings that it allows.\n" +
			"The row `idle` has CPU time in ms a second, and memory in MiB. On Kubernetes, --server names the API server's etcd.\n" +
			"With --profile, the rows busy and sites run only if --only names them, and hung-volume needs root.\n" +
			"The exit code shows whether the guarantees held. It ignores the goals, because timings depend on the host.",
		RunE: f.run,
	}
	flags(cmd, &f.timings, &f.place)
	f.profile.add(cmd)
	cmd.Flags().StringVar(&f.store, "store", string(store), "raft, etcd3, consul, kubernetes or kubernetes-endpoints")
	cmd.Flags().StringVar(&f.server, "server", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().StringVar(&f.agent, "agent", "", "measure only regent or only patroni")
	cmd.Flags().StringVar(&f.patroni, "patroni", "patroni", "Patroni's `executable`")
	cmd.Flags().BoolVar(&f.survey.Takeover, "takeover", false, "a dead, a frozen and a cut-off primary in synchronous mode, at ttl 30")
	cmd.Flags().IntVar(&f.survey.Runs, "runs", 3, "number of trials for each fault")
	cmd.Flags().StringVar(&f.survey.Only, "only", "", "only the rows whose name contains this, or one of a list: a,b")
	cmd.Flags().DurationVar(&f.survey.Long, "for", 30*time.Minute, "how long the rows busy and sites last")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage)
	cmd.MarkFlagsMutuallyExclusive("profile", "takeover")
	return cmd
}

func (f *benchFlags) run(cmd *cobra.Command, _ []string) (err error) {
	s := &f.survey
	s.Store, s.Agents = sandbox.StoreKind(f.store), []sandbox.Program{sandbox.Regent, sandbox.Patroni}
	if s.Store == sandbox.RaftStore {
		s.Agents = s.Agents[:1]
	}
	s.Agents = slices.DeleteFunc(s.Agents, func(p sandbox.Program) bool { return f.agent != "" && string(p) != f.agent })
	switch {
	case len(s.Agents) == 0:
		return fmt.Errorf("--agent %s: the agents are regent and, except on the embedded store, patroni", f.agent)
	case s.Runs < 1 || s.Long <= 0:
		return errors.New("--runs and --for must be above 0")
	case s.Takeover || s.Only == bench.SitesRow:
		f.inside = hosts.Enter
	case f.profile.sizes != nil && os.Geteuid() == 0:
		f.beside = volume.Serve
	}
	if (s.Store != sandbox.RaftStore || f.profile.sizes != nil) &&
		!slices.ContainsFunc([]string{"ttl", "loop-wait", "retry-timeout"}, cmd.Flags().Changed) {
		f.ttl, f.loopWait, f.retryTimeout = live.Beside.Timings(s.Store)
	}
	if !sandbox.Entered() {
		if f.also, err = f.find(); err != nil {
			return err
		}
	}
	outputs, err := newReport(f.report, "Outages on "+f.store).outputs()
	if err != nil {
		return err
	}
	return inBase(f.place, outputs, func(b *sandbox.Base) error { return f.measure(cmd.Context(), b) })
}

func (f *benchFlags) measure(ctx context.Context, b *sandbox.Base) (err error) {
	s := f.survey
	s.Options = options(b, f.timings, f.place)
	s.Profile, s.Programs = f.profile.sizes, f.binaries(b)
	head := fmt.Sprintf("%s The `ttl` is %s, unless a row needs 30 s.", thisMachine(ctx, b), f.ttl)
	if slices.Contains(s.Agents, sandbox.Patroni) {
		if s.Patroni, err = exec.LookPath(f.patroni); err != nil {
			return fmt.Errorf("find Patroni: %w; install it (Debian: apt-get install patroni python3-etcd python3-consul)", err)
		}
		head += " The other agent is " + programVersion(ctx, s.Patroni) + "."
	}
	if s.Profile != nil {
		head += " The profile is `" + f.profile.text + "`."
	}
	table, err := s.Measure(ctx)
	if table == nil {
		return err
	}
	table = fmt.Appendf(nil, "%s\n\n%s", head, table)
	chaos.Printf(os.Stdout, "\n%s", table)
	if err != nil {
		return err // half a table must not replace a whole one
	}
	return os.WriteFile(filepath.Join(b.Dir, reportFile), table, 0o644)
}
