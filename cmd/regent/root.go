package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/client/session"
)

//go:generate go run . docs cli -o ../../docs/reference/cli.md
//go:generate go run . docs config -o ../../docs/reference/configuration.md

// commands returns the commands that regent has in addition to those of package ctl. name is the name by which the
// binary was called. Under the name patroni, --version prints Patroni's version.
func commands(app *session.App, name string) []*cobra.Command {
	return []*cobra.Command{agentCommand(app, name), witnessCommand(), pgbouncerCommand(), routerCommand(), upgradeCommand(app), demoCommand()}
}

func environment() session.Env { return cli.ProcessEnv(version, os.Stdin, os.Stdout, os.Stderr) }
