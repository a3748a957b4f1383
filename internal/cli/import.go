package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/dbimport"
)

const importHelp = "Move one database from another PostgreSQL server into this cluster, by logical replication. Run this on a member.\n\n" +
	"SOURCE is a URI such as postgresql://USER@HOST/DATABASE, without the password. That comes from PGPASSWORD or\n" +
	"~/.pgpass, or is asked for. The user must own the database and its tables, and have the right to replicate.\n\n" +
	"Without an option, the command checks both sides, copies the database, and ends when the copy has caught up.\n" +
	"Replication then goes on by itself. Run the command again to continue after an interruption, or to see the state.\n" +
	"It exits with 1 if replication has stalled. Do not change the source's schema until the cut-over.\n\n" +
	"--cut-over compares every table with its copy. Then it ends all sessions of the source database, and closes it for\n" +
	"good. If the cut-over fails, the source is opened again. --dump closes the source first, and then copies and compares it."

func importCommand(a *session.App) *cobra.Command {
	var o dbimport.Options
	cmd := &cobra.Command{
		Use: "import [OPTIONS] SOURCE", Short: "Move a database from another server into the cluster", Long: importHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case o.CutOver && o.Abandon, (o.CutOver || o.Abandon) && (o.Check || o.Dump):
				return cmdline.Usage(cmd, "--cut-over and --abandon can't be given together, or with --check or --dump.")
			case o.Timeout <= 0:
				return cmdline.Usage(cmd, "--timeout must be more than 0.")
			case len(args) > 1: // the usual message would repeat them, and one may be a password
				return cmdline.Usage(cmd, "Give only one SOURCE.")
			}
			return cmdline.ExactlyOneArg("SOURCE")(cmd, args)
		},
	}
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, args []string) error {
		src, err := dbimport.ParseSource(args[0], a.Variable)
		if err != nil {
			return cmdline.Usage(cmd, "Invalid value for SOURCE: %v.", err)
		}
		ctx, stop := untilSignal(ctx)
		defer stop()
		err = a.With(ctx, "", func(s *session.Session) error { return dbimport.Run(ctx, s, src, o) })
		if err != nil && ctx.Err() != nil {
			return session.ErrAborted
		}
		return err
	})
	cmdline.FileFlag(a, cmd)
	f := cmd.Flags()
	f.BoolVar(&o.Check, "check", false, "only check, and change nothing")
	f.BoolVar(&o.CutOver, "cut-over", false, "close the source for good, wait for its last commit, and open the new database")
	f.BoolVar(&o.Abandon, "abandon", false, "delete the copy, and the import's slot and publications on the source")
	f.BoolVar(&o.Dump, "dump", false, "copy without replication; nobody can write to the source meanwhile, and it stays closed")
	f.StringVar(&o.Into, "into", "", "`NAME` of the new database (default: as on the source); an empty one of that name is replaced")
	f.StringVar(&o.Owner, "owner", "", "`ROLE` that takes the place of the source database's owner, with its objects and its rights")
	f.BoolVar(&o.AcceptSortOrder, "accept-sort-order", false, "import even though text will sort differently than on the source")
	f.DurationVar(&o.Timeout, "timeout", 30*time.Second, "open the source again if the cut-over takes longer than this `DURATION`")
	f.BoolVar(&o.Force, "force", false, "do not ask for confirmation")
	return cmd
}

// untilSignal keeps a lost terminal, a closed pipe and SIGTERM from ending the process while the source is closed.
func untilSignal(ctx context.Context) (context.Context, func()) {
	signals := []os.Signal{syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(ctx, signals...)
	return ctx, func() { stop(); signal.Stop(pipes) }
}
