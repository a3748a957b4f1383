package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/cli/configfile"
	"github.com/pgregent/regent/internal/cli/cutover"
	"github.com/pgregent/regent/internal/cli/inspect"
	"github.com/pgregent/regent/internal/cli/onmember"
	"github.com/pgregent/regent/internal/cli/patronictl"
	"github.com/pgregent/regent/internal/cli/setup"
	"github.com/pgregent/regent/internal/cli/store"
	"github.com/pgregent/regent/internal/client/session"
)

// Root returns the root command with the operator's commands. A binary adds its own, and passes it to Execute.
func Root(a *session.App) *cobra.Command {
	root := cmdline.Group(&cobra.Command{
		Use:   a.Env.Program + " [OPTIONS] COMMAND [ARGS]...",
		Short: "PostgreSQL high availability",
		Long: "Regent keeps one writable PostgreSQL primary running in a replicated cluster. An agent runs beside each\n" +
			"PostgreSQL server. The other commands show the cluster's state, change it, and explain what the agents did.",
		// Options before the command belong to the root, so that a command may have
		// others of the same letters.
		TraverseChildren: true,
		Version:          a.Env.Version,
	})
	root.SetUsageFunc(usage)
	cmdline.TargetFlags(a, root)
	root.AddCommand(slices.Concat(patronictl.Commands(a), cutover.Commands(a), store.Commands(a), inspect.Commands(a))...)
	root.AddCommand(backupCommand(a), importCommand(a), configfile.Command(a), docsCommand(a), patronictl.PsqlCommand(a))
	root.AddCommand(setup.Commands(a)...)
	onmember.AddTo(a, root)
	addPatronictlOptions(a, root)
	return root
}

// addPatronictlOptions gives patronictl's commands the option --group, and makes them require that their cluster
// exists.
func addPatronictlOptions(a *session.App, root *cobra.Command) {
	grouped := strings.Fields("dsn edit-config failover flush history list pause query reinit reload remove restart resume show-config " +
		"switchover topology version")
	for _, cmd := range root.Commands() {
		if slices.Contains(grouped, cmd.Name()) {
			cmd.Flags().Var(&a.Target.Group, "group", "the group `N` of a Citus cluster that Patroni runs")
		} else if !slices.Contains([]string{"demote-cluster", "promote-cluster"}, cmd.Name()) {
			continue
		}
		cmd.PreRun = func(*cobra.Command, []string) {
			a.Target.MustExist = !a.AsPatronictl()
			a.Target.OwnGroup = slices.Contains([]string{"edit-config", "history", "pause", "resume", "show-config"}, cmd.Name())
		}
	}
}
