package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/agent/daemon"
	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/cli/configfile"
	"github.com/pgregent/regent/internal/client/session"
)

func agentCommand(app *session.App, name string) *cobra.Command {
	check, likePatroni := false, configfile.PatroniOptions{}
	cmd := &cobra.Command{
		Use:   "agent CONFIG",
		Short: "Run the agent of one PostgreSQL",
		Long: "Run the agent of one PostgreSQL server, in the foreground. CONFIG is a patroni.yml, or a directory of *.yml\n" +
			"files.\n\n" +
			"SIGTERM and SIGINT stop PostgreSQL; a leader switches over first. SIGHUP reloads CONFIG. SIGUSR2 makes the\n" +
			"agent re-execute the installed binary, and leaves PostgreSQL running (see `regent upgrade`).",
		Args: func(cmd *cobra.Command, args []string) error {
			return errors.Join(cobra.MaximumNArgs(1)(cmd, args), likePatroni.Check())
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			path := ""
			if len(args) == 1 {
				path = args[0]
			}
			if likePatroni.Asked() {
				return likePatroni.Run(cmd.Context(), app, path)
			}
			if check {
				return daemon.CheckStart(cmd.Context(), path)
			}
			return daemon.RunAgent(cmd.Context(), path, version)
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "only check whether the agent would start with CONFIG")
	likePatroni.Add(cmd, name, version)
	return cmd
}

func witnessCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "witness CONFIG",
		Short: "Run a voter of the embedded store without PostgreSQL",
		Long: "Run a voter of the embedded store without PostgreSQL, in the foreground. With a witness as the third voter, a\n" +
			"cluster of two members survives the loss of either one.\n\n" +
			"CONFIG needs scope, name, and the section raft with raft.data_dir. SIGTERM and SIGINT stop the witness. SIGHUP\n" +
			"reloads its password or certificates.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return daemon.RunWitness(cmd.Context(), args[0], version)
		},
	}
}

const pgbouncerHelp = "Make the PgBouncer on this host follow the primary. This runs in the foreground. CONFIG needs scope and the\n" +
	"section regent.pgbouncer, and the section ctl if the members require credentials. An agent whose file has\n" +
	"regent.pgbouncer does the same work itself. SIGHUP reloads CONFIG.\n\n" +
	"The pools are paused before a switchover, a restart of the primary, or a stop of its agent. They are then\n" +
	"pointed to the new primary and resumed. With transaction pooling, clients wait and see no error. Transactions\n" +
	"that last longer than drain_timeout fail, and so do sessions with session pooling. Pools that you have paused\n" +
	"yourself stay paused.\n\n" +
	"After pause_timeout the pools are always resumed. If this process has died, a watchdog process resumes them.\n" +
	"If both are killed, the pools stay paused until this command starts again. The package's systemd units restart\n" +
	"it within a second.\n\n" +
	"A failover does not wait for PgBouncer. The pools are pointed to the new primary afterwards. If connections\n" +
	"still hang on the former primary a second later, the clients of that database are disconnected.\n\n" +
	"The members report a sidecar that they have lost as the problem pooler-missing, also after a clean stop. If its\n" +
	"PgBouncer is gone for good, run `regent remove --pooler`. See also regent.pgbouncer.ephemeral.\n\n" +
	"If the leader runs Patroni, the pools follow it without a pause. GET /patroni on a member\n" +
	"shows the state of the pools."

func pgbouncerCommand() *cobra.Command {
	var check, guard bool
	cmd := &cobra.Command{
		Use:   "pgbouncer CONFIG",
		Short: "Point a PgBouncer to the primary, and pause it for planned changes",
		Long:  pgbouncerHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if guard {
				return nil
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case guard:
				return daemon.GuardPooler(cmd.Context(), os.Stdin, os.Stdout)
			case check:
				return daemon.CheckPooler(args[0], cmd.OutOrStdout())
			}
			return daemon.RunPooler(cmd.Context(), args[0], version)
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "only check CONFIG, and print the resulting settings")
	cmd.Flags().BoolVar(&guard, "guard", false, "end one pause at its time limit")
	_ = cmd.Flags().MarkHidden("guard") // defined above
	return cmd
}

const routerHelp = "Give the applications on this host one address for writes, and one for reads. This runs in the foreground.\n" +
	"CONFIG needs scope and the section regent.router, and ctl.cacert if the members have a private authority. It\n" +
	"needs no password.\n\n" +
	"While there is no primary, new connections wait. When another member has become the primary, the sessions on the\n" +
	"former one are closed. If only an agent is unreachable, all sessions stay. TLS and logins pass through, so\n" +
	"PostgreSQL sees the address of this host.\n\n" +
	"SIGHUP reloads CONFIG and keeps all sessions. SIGTERM and SIGINT end them."

func routerCommand() *cobra.Command {
	check := false
	cmd := &cobra.Command{
		Use:   "router CONFIG",
		Short: "Forward the connections of applications to the primary and the standbys",
		Long:  routerHelp,
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if check {
				return daemon.CheckRouter(args[0], cmd.OutOrStdout())
			}
			return daemon.RunRouter(cmd.Context(), args[0], version)
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "only check CONFIG, and print the resulting settings")
	return cmd
}

func upgradeCommand(app *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade [OPTIONS] CONFIG",
		Short: "Upgrade a running agent to the installed binary, without restarting PostgreSQL",
		Long: "Make the agent that runs on this host with CONFIG re-execute the installed binary, as SIGUSR2 does. The\n" +
			"process id stays the same, the keeper and PostgreSQL keep running, and the leader does not change. If the new\n" +
			"binary does not run, or rejects CONFIG or the dynamic configuration, the old agent continues, and the command\n" +
			"prints the reason. Run it as the agent's user, or as root.\n\n" +
			"With --rolling you can upgrade all members from any host. All binaries are checked first. Then the agents are\n" +
			"upgraded one at a time, the leader's last. The command stops at the first member that does not become healthy\n" +
			"again. After that, or after Ctrl-C, run it again to continue. Restart witnesses by hand.\n\n" +
			"Both forms also apply the settings that need a restart of the agent. With --rolling, an agent that has neither a\n" +
			"new binary nor such a setting is left alone.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return daemon.RequestUpgrade(cmd.Context(), configPath(cmd, args), cmd.OutOrStdout())
		},
	}
	cli.AddUpgrade(app, cmd)
	return cmd
}

const fileFlag = "config-file"

// configPath returns the configuration file that a command was given. That is its argument, or else the option -c,
// after or before the command's name.
func configPath(cmd *cobra.Command, args []string) string {
	if len(args) == 1 {
		return args[0]
	}
	for _, at := range []*cobra.Command{cmd, cmd.Root()} {
		if f := at.Flags().Lookup(fileFlag); f != nil && f.Changed {
			return f.Value.String()
		}
	}
	return ""
}
