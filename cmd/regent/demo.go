package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/demo"
)

func demoCommand() *cobra.Command {
	var flags demo.Flags
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo cluster on this host, and watch it fail over",
		Long: "Run a cluster of three members in one directory on this host. While a client inserts rows, the demo kills the\n" +
			"primary's node, kills an agent, and switches over. It shows what happens and why. That takes under 90 seconds,\n" +
			"and then the cluster runs until you press Ctrl-C. Nothing is left behind.\n\n" +
			"It needs PostgreSQL 12 or newer. If you start it as root, it runs as another user.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return demo.Main(cmd.Context(), flags, os.Stdout, os.Exit)
		},
	}
	cmd.Flags().BoolVar(&flags.Exit, "exit", false, "exit after the last step")
	cmd.Flags().BoolVar(&flags.Keep, "keep", false, "keep the demo's directory at the end")
	cmd.Flags().StringVar(&flags.DCS, "dcs", string(sandbox.RaftStore),
		"the `store`: "+demo.StoreNames()+"; the latter two run a server of their own")
	cmd.Flags().StringVar(&flags.DCSProgram, "dcs-program", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().StringVar(&flags.Dir, "dir", "", "the `directory` to create and work in (default: a new temporary directory)")
	return cmd
}
