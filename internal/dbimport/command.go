package dbimport

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/session"
)

const help = "Move one database from another PostgreSQL server into this cluster, by logical replication. Run this on a member.\n\n" +
	"SOURCE is a URI such as postgresql://USER@HOST/DATABASE, without the password. That comes from PGPASSWORD or\n" +
	"~/.pgpass, or is asked for. The user must own the database and its tables, and have the right to replicate.\n\n" +
	"Without an option, the command checks both sides, copies the database, and ends when the copy has caught up.\n" +
	"Replication then goes on by itself. Run the command again to continue after an interruption, or to see the state.\n" +
	"It exits with 1 if replication has stalled. Do not change the source's schema until the cut-over.\n\n" +
	"--cut-over compares every table with its copy. Then it ends all sessions of the source database, and closes it for\n" +
	"good. If the cut-over fails, the source is opened again. --dump closes the source first, and then copies and compares it."

// options are the command's flags.
type options struct {
	check, cutOver, abandon, dump bool
	force, acceptSortOrder        bool
	into, owner                   string
	timeout                       time.Duration
}

// Command returns `regent import`.
func Command(a *session.App) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "import [OPTIONS] SOURCE", Short: "Move a database from another server into the cluster", Long: help,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case o.cutOver && o.abandon, (o.cutOver || o.abandon) && (o.check || o.dump):
				return session.Usage(cmd, "--cut-over and --abandon can't be given together, or with --check or --dump.")
			case o.timeout <= 0:
				return session.Usage(cmd, "--timeout must be more than 0.")
			case len(args) > 1: // the usual message would repeat them, and one may be a password
				return session.Usage(cmd, "Give only one SOURCE.")
			}
			return session.ExactlyOneArg("SOURCE")(cmd, args)
		},
	}
	cmd.RunE = a.Run(func(ctx context.Context, args []string) error {
		src, err := parseSource(args[0], a.Variable)
		if err != nil {
			return session.Usage(cmd, "Invalid value for SOURCE: %v.", err)
		}
		ctx, stop := untilSignal(ctx)
		defer stop()
		err = a.With(ctx, "", func(s *session.Session) error {
			j := &job{options: o, app: a, session: s, from: src}
			j.proof.equal, j.proof.rows = map[string]string{}, map[string]int64{}
			defer j.disconnect()
			return j.run(ctx)
		})
		if err != nil && ctx.Err() != nil {
			return session.ErrAborted
		}
		return err
	})
	a.FileFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&o.check, "check", false, "only check, and change nothing")
	f.BoolVar(&o.cutOver, "cut-over", false, "close the source for good, wait for its last commit, and open the new database")
	f.BoolVar(&o.abandon, "abandon", false, "delete the copy, and the import's slot and publications on the source")
	f.BoolVar(&o.dump, "dump", false, "copy without replication; nobody can write to the source meanwhile, and it stays closed")
	f.StringVar(&o.into, "into", "", "`NAME` of the new database (default: as on the source); an empty one of that name is replaced")
	f.StringVar(&o.owner, "owner", "", "`ROLE` that takes the place of the source database's owner, with its objects and its rights")
	f.BoolVar(&o.acceptSortOrder, "accept-sort-order", false, "import even though text will sort differently than on the source")
	f.DurationVar(&o.timeout, "timeout", 30*time.Second, "open the source again if the cut-over takes longer than this `DURATION`")
	f.BoolVar(&o.force, "force", false, "do not ask for confirmation")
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
