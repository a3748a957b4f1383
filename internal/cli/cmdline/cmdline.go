// Package cmdline is what the groups of commands share: the checks of arguments, the options that say where the cluster is, the
// step from cobra to a session, and fitting text to a terminal. It defines no command.
package cmdline

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// TargetFlags adds the options -c, -d and -k to a command. The root has them as well, so they
// may stand before or after the command's name.
func TargetFlags(a *session.App, cmd *cobra.Command) {
	FileFlag(a, cmd)
	f := cmd.Flags()
	f.StringVarP(&a.Target.DCS, "dcs-url", "d", a.Target.DCS,
		"`URL` of the store to use instead of the file's, e.g. raft://host:port,host:port (variable "+session.DCSVariable+")")
	f.StringVar(&a.Target.DCS, "dcs", a.Target.DCS, "the same as --dcs-url")
	f.BoolVarP(&a.Target.Insecure, "insecure", "k", a.Target.Insecure, "don't verify the certificates of the REST API")
	// The error can only be that the flag, defined above, doesn't exist.
	_ = f.MarkHidden("dcs")
}

// FileFlag adds -c alone, for commands that ask no cluster.
func FileFlag(a *session.App, cmd *cobra.Command) {
	cmd.Flags().StringVarP(&a.Target.File, "config-file", "c", a.Target.File,
		"configuration `FILE`, usually the agent's own (variable "+session.FileVariable+")")
}

// Run wraps the work of a command: it can be interrupted.
func Run(a *session.App, work func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, stop := a.Env.Interrupts(cmd.Context())
		defer stop()
		return wasAborted(ctx, work(ctx, args))
	}
}

// wasAborted turns the error of an interrupted command into ErrAborted.
func wasAborted(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && errors.Is(ctx.Err(), context.Canceled) {
		return session.ErrAborted
	}
	return err
}

// On wraps the work of a command on one cluster, named by the first argument or by the
// configuration's scope.
func On(a *session.App, work func(ctx context.Context, s *session.Session) error) func(*cobra.Command, []string) error {
	return Run(a, func(ctx context.Context, args []string) error {
		name := ""
		if len(args) > 0 {
			name = args[0]
		}
		return a.With(ctx, name, func(s *session.Session) error { return work(ctx, s) })
	})
}

// OnCluster is On for work that begins with the cluster's current state.
func OnCluster(a *session.App, work func(context.Context, *session.Session, session.Cluster) error) func(*cobra.Command, []string) error {
	return On(a, func(ctx context.Context, s *session.Session) error {
		c, err := s.View(ctx)
		if err != nil {
			return err
		}
		return work(ctx, s, c)
	})
}
