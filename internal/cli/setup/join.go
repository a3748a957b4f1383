package setup

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/install"
)

const joinHelp = "Set up this host from its bundle of `regent init`. Run it as root.\n\n" +
	"On a member, the command finds PostgreSQL, sizes its memory settings, and checks the host and the backups'\n" +
	"repository. If a check fails, nothing is changed. It then installs the files, starts the agent and the backup\n" +
	"timer, and waits until the member leads or streams. If voters have yet to join, it names them and returns.\n\n" +
	"With clients.tar, it installs the authority's certificate, the application's connection string and Prometheus's\n" +
	"configuration into /etc/regent-clients/CLUSTER. It also starts the router, through which that string leads.\n" +
	"With monitoring.tar, it installs only what Prometheus needs.\n\n" +
	"You can repeat the command, also after an interruption. With a newer bundle, it applies the changes while\n" +
	"PostgreSQL keeps running. It never overwrites data. It merges the plan into a file that you have edited, where a\n" +
	"new setting of cluster.yml replaces your edit of it. The command fails if an edit keeps the host from being as planned."

func joinCommand(a *session.App) *cobra.Command {
	var o install.Options
	cmd := &cobra.Command{
		Use:   "join [OPTIONS] BUNDLE",
		Short: "Set up this host from its bundle, and start its member",
		Long:  joinHelp,
		Args:  cmdline.ExactlyOneArg("BUNDLE"),
		RunE:  cmdline.Run(a, func(ctx context.Context, args []string) error { return install.Join(ctx, a, args[0], o) }),
	}
	f := cmd.Flags()
	f.BoolVar(&o.Check, "check", false, "only run the checks, and show what would change")
	restoreFlags(f, &o)
	f.StringVar(&o.DataDir, "data-dir", "", "the data `DIRECTORY` (default: VERSION/CLUSTER in the home of the user postgres)")
	f.StringVar(&o.BinDir, "bin-dir", "", "the `DIRECTORY` of PostgreSQL's binaries, if they are not where packages put them")
	f.StringVar(&o.Router, "router", "", "the router's `PORT` for writes, or off; the next two are for reads and metrics (at first 5000)")
	return cmd
}

func restoreFlags(f *pflag.FlagSet, o *install.Options) {
	f.BoolVar(&o.Restore, "restore", false, "create the cluster from its backups, after all its hosts were lost")
	f.BoolVar(&o.DiscardWrites, "discard-writes", false, "in a restore, lose all writes after a gap in the archive")
	f.Var((*decimal)(&o.Timeline), "timeline", "in a restore, follow timeline `N` of the archive")
}
