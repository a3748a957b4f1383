package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/rolling"
	"github.com/pgregent/regent/internal/client/session"
)

// AddUpgrade adds --rolling, for all agents, to the command that upgrades one. Its argument is a configuration file.
func AddUpgrade(a *session.App, cmd *cobra.Command) {
	var every, force bool
	var timeout string
	f := cmd.Flags()
	f.BoolVar(&every, "rolling", false, "upgrade the agents of all members, one at a time")
	f.StringVar(&timeout, "timeout", "", "with --rolling: `SECONDS` that a member may take to be healthy again (300)")
	f.BoolVar(&force, "force", false, "with --rolling: do not ask for confirmation")
	cmdline.TargetFlags(a, cmd)
	one := cmd.RunE
	all := cmdline.On(a, func(ctx context.Context, s *session.Session) error { return rolling.Upgrade(ctx, s, timeout, force) })
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !every {
			return one(cmd, args)
		}
		if len(args) == 1 {
			a.Target.File = args[0]
		}
		return all(cmd, nil)
	}
}
