package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/provision/remote"
)

const applyHelp = "Make the cluster match the plan of `regent init`, with your edits of cluster.yml and secrets.yml.\n\n" +
	"The command checks all hosts and the running cluster, shows what differs, and asks. It undoes what was changed\n" +
	"behind the plan's back, and refuses an outdated copy of the plan. It changes the settings, databases and users,\n" +
	"and then goes from host to host, the leader after the standbys. It adds members, and shuts out the hosts that\n" +
	"have left the plan. It stops at the first failure; then run it again. If a host is down or has too old a Regent,\n" +
	"nothing is changed.\n\n" +
	"It logs in with your own ssh and its configuration, and uses sudo if the login is not root. Each host needs Regent's\n" +
	"package. No secret is on a command line, and no bundle stays on a host.\n\n" +
	"With --check, the exit code is 0 if all is as planned, 3 if something differs, and 1 if the command cannot tell.\n\n" +
	"--rotate replaces the authority, in three rounds and without an outage. It stops before a round that would lock\n" +
	"out a planned host. It also stops if clients seem to be outside the plan: give them the new ca.crt, and add\n" +
	"--skip clients. REGENT_CA_PASSWORD opens the encrypted key of your own authority."

func applyCommand(a *session.App) *cobra.Command {
	var o apply.Options
	cmd := &cobra.Command{
		Use:   "apply [OPTIONS] CLUSTER_NAME",
		Short: "Make the cluster match the plan, over SSH",
		Long:  applyHelp,
		Args:  cmdline.ExactlyOneArg("CLUSTER_NAME"),
	}
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, args []string) error {
		o.Name = filepath.Base(args[0]) // a shell completes the directory, with a slash
		if o.Dir == "" && strings.Contains(args[0], "/") {
			o.Dir = filepath.Clean(args[0])
		}
		o.Dir = cmp.Or(o.Dir, plan.DefaultDir(o.Name))
		if cmd.Flags().Changed("patch") && (strings.TrimSpace(o.Patch) == "" || strings.HasPrefix(o.Patch, "-")) {
			return cmdline.Usage(cmd, "--patch takes a command, such as 'apt-get -y upgrade'. To reboot only, give: --patch true")
		}
		if o.Rotate && (o.Restart || o.Patch != "") { // after a failure of those, the same command would begin another rotation
			return cmdline.Usage(cmd, "give --rotate without --restart and --patch, and run those afterwards")
		}
		here, _ := os.Hostname() // it is only for a message
		o.Who = fmt.Sprintf("%s@%s since %s", a.Variable("USER"), here, a.Env.Now().Format(time.DateTime+" MST"))
		return apply.Run(ctx, a, o, dialer(a))
	})
	f := cmd.Flags()
	f.StringVar(&o.Dir, "dir", "", "the cluster's `DIRECTORY` (default: its name)")
	f.BoolVar(&o.Check, "check", false, "only show what differs, and say so with the exit code")
	f.BoolVarP(&o.Yes, "yes", "y", false, "do not ask")
	f.BoolVar(&o.Restart, "restart", false, "restart PostgreSQL where a parameter needs it, with a switchover for the primary")
	f.BoolVar(&o.Rotate, "rotate", false, "replace the authority, the members' keys, and the passwords raft and rest")
	f.StringVar(&o.Patch, "patch", "", "run this `COMMAND` on each member and witness, and reboot it; the primary moves once")
	f.StringSliceVar(&o.Skip, "skip", nil, "go on without the `HOSTS` of these names, which keep their former files")
	restoreFlags(f, &o.Join)
	f.StringVar(&o.Join.DataDir, "data-dir", "", "the data `DIRECTORY` of new members (default: VERSION/CLUSTER in the home of postgres)")
	f.StringVar(&o.Join.BinDir, "bin-dir", "", "the `DIRECTORY` of PostgreSQL's binaries on new members")
	f.StringVar(&o.Join.Router, "router", "", "the router's first `PORT` on the hosts of applications, or off (at first 5000)")
	return cmd
}

func dialer(a *session.App) apply.Dialer {
	ssh := remote.NewDialer(a)
	return func(ctx context.Context, destination, user string) (apply.Conn, error) {
		return ssh.Dial(ctx, destination, user)
	}
}

// hostCommand is what apply starts on each host.
func hostCommand(a *session.App) *cobra.Command {
	return &cobra.Command{
		Use:    remote.Command,
		Short:  "Serve `regent apply` on this host",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: cmdline.Run(a, func(ctx context.Context, _ []string) error {
			// These signals would otherwise end the process before it has removed the files of a trial, which have secrets.
			ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGTERM)
			defer stop()
			broken := make(chan os.Signal, 1)
			signal.Notify(broken, syscall.SIGPIPE)
			defer signal.Stop(broken)
			return onhost.Serve(ctx, a)
		}),
	}
}
