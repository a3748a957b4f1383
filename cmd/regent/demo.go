package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/lab/demo"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

func demoCommand() *cobra.Command {
	var (
		exit, keep        bool
		dir, dcs, program string
	)
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo cluster on this host, and watch it fail over",
		Long: "Run a cluster of three members in one directory on this host. While a client inserts rows, the demo kills the\n" +
			"primary's node, kills an agent, and switches over. It shows what happens and why. That takes under 90 seconds,\n" +
			"and then the cluster runs until you press Ctrl-C. Nothing is left behind.\n\n" +
			"It needs PostgreSQL 12 or newer. If you start it as root, it runs as another user.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			self, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find the running binary: %w", err)
			}
			store := sandbox.StoreKind(dcs)
			var also []string
			if !slices.Contains(sandbox.StoreKinds(), store) {
				return fmt.Errorf("--dcs %s: the demo knows %s", dcs, joined(sandbox.StoreKinds()))
			}
			if !sandbox.Entered() { // inside, the binary lies beside this one
				found, err := sandbox.FindStore(store, program)
				if err != nil {
					return fmt.Errorf("%w with --dcs-program", err)
				}
				if found != "" {
					also = []string{found}
				}
			}
			base, code, err := sandbox.Enter(sandbox.BaseOptions{
				Dir: dir, Programs: filepath.Dir(self), Also: also, Keep: keep, In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
			})
			if err != nil {
				return err
			}
			if base == nil {
				os.Exit(code) // the second run has said all there is to say
			}
			o := demo.Options{Exit: exit, Keep: keep, Out: os.Stdout, Color: colourful(os.Stdout), Store: store}
			if program != "" {
				o.StoreProgram = filepath.Base(program)
			}
			err = runDemo(cmd.Context(), base, o)
			return errors.Join(err, base.Leave())
		},
	}
	cmd.Flags().BoolVar(&exit, "exit", false, "exit after the last step")
	cmd.Flags().BoolVar(&keep, "keep", false, "keep the demo's directory at the end")
	cmd.Flags().StringVar(&dcs, "dcs", string(sandbox.RaftStore),
		"the `store`: "+joined(sandbox.StoreKinds())+"; the latter two run a server of their own")
	cmd.Flags().StringVar(&program, "dcs-program", "", "path of the store server's `binary` (default: etcd or consul in PATH)")
	cmd.Flags().StringVar(&dir, "dir", "", "the `directory` to create and work in (default: a new temporary directory)")
	return cmd
}

// joined lists kinds of stores for people.
func joined(kinds []sandbox.StoreKind) string {
	names := make([]string, len(kinds))
	for i, k := range kinds {
		names[i] = string(k)
	}
	return strings.Join(names, ", ")
}

// runDemo plays the demo until it ends or a signal does. The signals are taken before anything
// is started, so that none of them ends the binary with something running.
func runDemo(ctx context.Context, base *sandbox.Base, o demo.Options) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return demo.Run(ctx, base, o)
}

// colourful reports whether a file is a terminal whose owner didn't opt out of colours.
func colourful(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}
