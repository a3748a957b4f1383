package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// table says how a report is printed and written.
type table func(live.Report, io.Writer) error

// play runs scripts in a sandbox, and leaves their results there. It fails if Regent has failed a row.
func (p *place) play(ctx context.Context, run func(live.Options) (live.Report, error), markdown table) error {
	return p.enter(func(o live.Options) error {
		machine := thisMachine(ctx, o)
		report, err := run(o)
		report.Machine, report.Patroni = machine, cmp.Or(patroniRelease(ctx, o), report.Patroni)
		report.Text(os.Stdout)
		var text bytes.Buffer
		err = errors.Join(err, markdown(report, &text))
		if ctx.Err() != nil {
			return err // half a table must not replace a whole one
		}
		failed := slices.DeleteFunc(report.Failed(), func(x live.Result) bool { return x.Program == sandbox.Patroni })
		if len(failed) > 0 && err == nil {
			err = fmt.Errorf("%w: %d of %d rows failed", live.ErrViolation, len(failed), len(report.Results))
		}
		if len(report.Results) == 0 {
			return err
		}
		return errors.Join(err, os.WriteFile(filepath.Join(o.Dir, reportFile), text.Bytes(), 0o644),
			writeJSON(filepath.Join(o.Dir, jsonFile), report))
	})
}

// onHosts continues inside namespaces if possible. Otherwise it continues without them, and the rows that need them say so.
func onHosts() (inside bool, code int, err error) {
	inside, code, err = testbed.Enter()
	if errors.Is(err, testbed.ErrUnavailable) {
		_, _ = fmt.Fprintf(os.Stderr, "Members have no cables of their own: %v\n", err)
		return true, 0, nil
	}
	return inside, code, err
}

const (
	rowUsage  = "only these rows, by number or script name, with commas between them"
	jsonUsage = "write all figures as JSON to this `file`"
)

func liveCommand() *cobra.Command {
	p := place{inside: onHosts}
	var row string
	var slow, modes, sites bool
	cmd := &cobra.Command{
		Use: "live", Short: "Replay the failure table on all stores", Args: cobra.NoArgs,
		Long: "Run every row of the failure table on real clusters, on every store, and print the results. Each row is a script\n" +
			"(docs/dev/scenarios.md). A row that could not be run counts as failed.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			pace := live.Fast
			switch {
			case p.patroni != "":
				pace, p.stores = live.Beside, []string{"etcd3"}
			case modes:
				pace = live.Modes
			case slow:
				pace = live.Slow
			}
			return p.play(cmd.Context(), func(o live.Options) (live.Report, error) {
				o.Row, o.Pace, o.Sites = row, pace, sites
				return live.Run(cmd.Context(), o)
			}, live.Report.Markdown)
		},
	}
	p.addFlags(cmd, "raft", "etcd3", "consul")
	cmd.Flags().StringVar(&row, "row", "", rowUsage)
	cmd.Flags().StringVar(&p.json, "json", "", jsonUsage)
	cmd.Flags().BoolVar(&slow, "slow", false, "with ttl 30, loop_wait 10 and retry_timeout 10 on every store")
	cmd.Flags().BoolVar(&modes, "modes", false, "instead run each fault in each replication mode, with a ttl of at least 10 s")
	cmd.Flags().BoolVar(&sites, "sites", false, "instead run the rows of clusters that span sites, over links with delay and loss")
	cmd.Flags().StringVar(&p.patroni, "beside", "",
		"run the rows on etcd with both Regent and this Patroni `executable`, with Patroni's shortest timings")
	cmd.MarkFlagsMutuallyExclusive("sites", "modes", "beside")
	return cmd
}

func rowCommand() *cobra.Command {
	p := place{inside: onHosts}
	cmd := &cobra.Command{
		Use: "row ROW|FILE.txt", Short: "Replay one row of the failure table, or a script of your own", Args: cobra.ExactArgs(1),
		Long: "Run one row of the failure table on one store. Name it by number (8) or by script (08-fencing-off). Or run your own\n" +
			"script (docs/dev/scenarios.md) from a file whose name ends in .txt. The cluster's directory is kept if the row fails.",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			row := args[0]
			var script *live.Script
			if filepath.Ext(row) == ".txt" {
				if script, err = live.ReadScript(p.copyOf(row)); err != nil {
					return err
				}
				row = ""
				if !cmd.Flags().Changed("store") && !slices.Contains(script.Stores, sandbox.RaftStore) {
					p.stores = []string{string(script.Stores[0])}
				}
			}
			return p.play(cmd.Context(), func(o live.Options) (live.Report, error) {
				o.Row, o.Script = row, script
				return live.Run(cmd.Context(), o)
			}, live.Report.Markdown)
		},
	}
	p.addFlags(cmd, "raft")
	return cmd
}

func disturbCommand() *cobra.Command {
	p := place{inside: onHosts}
	var row, addTo string
	var agents []string
	var volumes, links bool
	cmd := &cobra.Command{
		Use: "disturb", Short: "Check that ordinary disturbances cause no failover, with Regent and with Patroni", Args: cobra.NoArgs,
		Long: "Run the scripts in which nothing must happen (docs/dev/scenarios.md), with Patroni's default timings. A row fails if the\n" +
			"primary changes, PostgreSQL stops, a session ends, or the synchronous standbys change. Patroni's rows are only reported.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			programs, err := p.agents(agents)
			var earlier live.Report
			if addTo != "" {
				err = errors.Join(err, readJSON(p.copyOf(addTo), &earlier))
			}
			if volumes {
				p.inside, p.beside = nil, testbed.ServeVolumes // simulated hosts would not see what is mounted beside them
				if !sandbox.Entered() && os.Geteuid() != 0 {
					err = errors.New("--volumes needs root")
				}
			}
			if err != nil {
				return err
			}
			return p.play(cmd.Context(), func(o live.Options) (live.Report, error) {
				o.Disturbances, o.Pace, o.Row, o.Agents = true, live.Slow, row, programs
				o.Only = func(s *live.Script) bool {
					return s.NeedsVolumes() == volumes && (row != "" || s.BreaksALink() == links)
				}
				return live.Run(cmd.Context(), o)
			}, func(r live.Report, w io.Writer) error { return r.With(earlier).Disturbances(w, links) })
		},
	}
	p.addFlags(cmd, "raft", "etcd3", "consul")
	p.addAgentFlags(cmd, &agents, "regent")
	cmd.Flags().StringVar(&row, "row", "", rowUsage)
	cmd.Flags().StringVar(&p.json, "json", "", jsonUsage)
	cmd.Flags().BoolVar(&volumes, "volumes", false, "instead run the rows that freeze a volume, which needs root")
	cmd.Flags().BoolVar(&links, "links", false, "instead run and report the rows that break single links")
	cmd.Flags().StringVar(&addTo, "add-to", "", "the table also has the other rows of the run whose --json wrote this `file`")
	return cmd
}

// addAgentFlags adds --agent with that default, and --patroni.
func (p *place) addAgentFlags(cmd *cobra.Command, agents *[]string, usual ...string) {
	cmd.Flags().StringSliceVar(agents, "agent", usual, "who plays the rows: regent, patroni")
	cmd.Flags().StringVar(&p.patroni, "patroni", "patroni", "Patroni's `executable`")
}

// agents converts the values of --agent. Patroni need not be installed unless it is among them.
func (p *place) agents(names []string) (programs []sandbox.Program, err error) {
	for _, name := range names {
		if name != string(sandbox.Regent) && name != string(sandbox.Patroni) {
			return nil, fmt.Errorf("--agent %s: the agents are regent and patroni", name)
		}
		programs = append(programs, sandbox.Program(name))
	}
	if !slices.Contains(programs, sandbox.Patroni) {
		p.patroni = ""
	}
	return programs, nil
}
