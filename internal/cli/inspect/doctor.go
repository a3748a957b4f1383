package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	agents "github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/internal/health/doctor"
)

const doctorHelp = "Check this host and its cluster for problems that would matter in the next failure, and say how to fix each\n" +
	"one. It changes nothing, and works even if the agent or the DCS is down. Run it on every member, as root or as\n" +
	"PostgreSQL's user.\n\n" +
	"It shows every problem that `regent list` shows, in the same words, and the notes too. What would do harm in the\n" +
	"next failure has a higher level here: a missing agent, fencing that is off, a nearly full disk.\n\n" +
	"* configuration: the member's file and the dynamic configuration\n" +
	"* permissions: directories and files that the agent cannot use; secrets that everybody can read\n" +
	"* programs: the versions of PostgreSQL's binaries and the keeper, against the data, the running server and other members\n" +
	"* members: whether there is a leader, the agents answer, and the standbys stream and could take over\n" +
	"* health: whether clients can write, who would take over, and what each member's readiness check has found\n" +
	"* poolers: each PgBouncer that Regent manages\n" +
	"* parameters: those that conflict, differ between members, wait for a restart, or would prevent one\n" +
	"* socket: whether PostgreSQL's socket is inside the data directory\n" +
	"* slots: those that are lost, retain much WAL, or hold back vacuum\n" +
	"* archiving: whether it is off, fails, or doesn't keep up\n" +
	"* backups: the age of the last good one, and whether the last attempt has failed\n" +
	"* store: the latency of a read, against what the ttl allows; each of the store's servers\n" +
	"* clock: the members' clocks against this host's; whether a time service runs\n" +
	"* tls: certificates of this host and of all members that expire in 30 days (critical: 7; less for short-lived ones)\n" +
	"* watchdog: whether the device is usable, without opening it\n" +
	"* fencing: what would stop a primary whose lease ends\n" +
	"* disks: nearly full (under 15 % free; critical: 5 %), read-only or in memory; data retained by an upgrade or restore\n" +
	"* layout: which losses of hosts the cluster would survive now; hosts are told apart by their addresses\n\n" +
	"The exit code is that of a monitoring plugin: 0 for notes at most, 1 for a warning, and 2 for a critical\n" +
	"finding. The JSON output has cluster, member, status and findings. Each finding has check, level, finding and\n" +
	"advice."

func doctorCommand(a *session.App) *cobra.Command {
	format := "pretty"
	var skip []string
	cmd := &cobra.Command{
		Use:   "doctor [OPTIONS]",
		Short: "Check this host and its cluster for problems",
		Long:  doctorHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			for _, name := range skip {
				if !slices.Contains(doctor.Checks(), name) {
					return cmdline.Usage(cmd, "Invalid value for '--skip': '%s' is not one of %s.", name, strings.Join(doctor.Checks(), ", "))
				}
			}
			return cmdline.NoArgs(cmd, args)
		},
		RunE: cmdline.Run(a, func(ctx context.Context, _ []string) error {
			report := diagnose(ctx, a, skip)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if format == "pretty" {
				screen := cmdline.ScreenOf(a, a.Env.Out)
				a.Printf("%s", screen.Paint(session.Printable(report.Text(screen.Wrap))))
			} else if err := json.NewEncoder(a.Env.Out).Encode(report); err != nil {
				return fmt.Errorf("print the report: %w", err)
			}
			return &session.ExitError{Code: report.ExitCode()}
		}),
	}
	cmdline.FormatFlag(cmd, &format, "output format: pretty or json", "pretty", "json")
	cmd.Flags().StringSliceVar(&skip, "skip", nil, "comma-separated `CHECKS` to leave out")
	_ = cmd.RegisterFlagCompletionFunc("skip", cobra.FixedCompletions(doctor.Checks(), cobra.ShellCompDirectiveNoFileComp)) // defined above
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func diagnose(ctx context.Context, a *session.App, skip []string) doctor.Report {
	c, err := a.Load()
	if err != nil {
		return doctor.Unreadable(err)
	}
	if _, err := a.StoreAddress(c, c.Scope); err != nil {
		return doctor.Unreadable(err)
	}
	if c, err = agents.WithPrograms(ctx, c); err != nil && !errors.As(err, new(*os.PathError)) { // the checks report directory errors
		return doctor.Unreadable(err)
	}
	p := doctor.Patient{Config: c, Path: a.Variable("PATH")}
	if p.Client, err = restclient.New(c.Ctl); err != nil {
		return doctor.Unreadable(err)
	}
	p.Executable, _ = os.Executable() // without it the keeper is looked for in PATH
	if c.Postgres.DataDir != "" {
		p.Problems = config.Validate(c, stores.Support())
	}
	opening, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	s, err := a.Open(opening, "")
	p.StoreErr = err
	if err == nil {
		defer s.Close()
		p.Store = s.Store
	}
	return doctor.Examine(ctx, p, skip)
}
