package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/sandbox"
)

type disturbFlags struct {
	liveFlags
	agents  []string
	volumes bool
	links   bool
}

func disturbCommand() *cobra.Command {
	var f disturbFlags
	cmd := &cobra.Command{
		Use: "disturb", Short: "Check that ordinary disturbances cause no failover, with Regent and with Patroni", Args: cobra.NoArgs,
		Long: "Run the scripts in which nothing must happen (docs/dev/scenarios.md), with Patroni's default timings. A row fails if the\n" +
			"primary changes, PostgreSQL stops, a session ends, or the synchronous standbys change. Patroni's rows are only reported.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			return f.enterWith(cmd.Context(), f.disturb)
		},
	}
	liveFlagsOf(cmd, &f.liveFlags)
	cmd.Flags().StringSliceVar(&f.stores, "store", nil, "only on these: raft, etcd3, consul")
	cmd.Flags().StringVar(&f.row, "row", "", "only these scripts, with commas between them")
	cmd.Flags().StringSliceVar(&f.agents, "agent", []string{"regent"}, "who plays the rows: regent, patroni")
	cmd.Flags().StringVar(&f.patroni, "patroni", "patroni", "Patroni's `executable`")
	cmd.Flags().BoolVar(&f.volumes, "volumes", false, "instead run the rows that freeze a volume, which needs root")
	cmd.Flags().BoolVar(&f.links, "links", false, "instead run and report the rows that break single links")
	cmd.Flags().StringVar(&f.again, "add-to", "", "also report the other rows of the run whose --json wrote this `file`")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage)
	return cmd
}

func (f *disturbFlags) check() error {
	for _, agent := range f.agents {
		if p := sandbox.Program(agent); p != sandbox.Regent && p != sandbox.Patroni {
			return fmt.Errorf("--agent %s: the agents are regent and patroni", agent)
		}
	}
	if slices.Contains(f.agents, string(sandbox.Patroni)) {
		if _, err := exec.LookPath(f.patroni); err != nil {
			return fmt.Errorf("find Patroni: %w", err)
		}
	}
	if f.volumes {
		if !sandbox.Entered() && os.Geteuid() != 0 {
			return errors.New("--volumes needs root")
		}
		f.beside = volume.Serve
	}
	return nil
}

func (f *disturbFlags) disturb(ctx context.Context, b *sandbox.Base, kinds []sandbox.StoreKind, named map[string]string) error {
	o := f.options(b, kinds, named)
	o.Disturbances, o.Pace = true, live.Slow
	o.Only = func(s *live.Script, _ sandbox.StoreKind) bool {
		return s.NeedsVolumes() == f.volumes && (f.row != "" || s.BreaksALink() == f.links)
	}
	for _, agent := range f.agents {
		o.Agents = append(o.Agents, sandbox.Program(agent))
	}
	earlier, err := f.earlier(b)
	if err != nil {
		return err
	}
	machine := thisMachine(ctx, b)
	report, err := live.Run(ctx, o)
	report.Machine = machine
	report.Text(os.Stdout)
	all := report
	if earlier != nil {
		all = report.With(*earlier)
	}
	patroni := "Patroni"
	if slices.ContainsFunc(all.Results, func(x live.Result) bool { return x.Program == sandbox.Patroni }) {
		patroni = strings.Replace(programVersion(ctx, f.patroni), "patroni", "Patroni", 1)
	}
	table := all.Disturbances
	if f.links {
		table = all.BrokenLinks
	}
	written := writeReport(b, all, func(w io.Writer) error { return table(w, patroni) })
	return verdict(ctx, report, errors.Join(err, written))
}
