// Command regent is both the agent and the operator's command-line tool.
package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/agent/daemon"
	"github.com/pgregent/regent/internal/base/buildinfo"
	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/client/session"
)

// linkedVersion is set by the linker, or empty.
var linkedVersion string

var version = buildinfo.Version(linkedVersion)

func main() {
	name, args := filepath.Base(os.Args[0]), os.Args[1:]
	if isDaemon(name, args) {
		if parent := daemon.ParentFor(withCommand(name, args)); parent != nil {
			os.Exit(parent.Run(os.Stdout))
		}
	}
	os.Exit(run(context.Background(), environment(), name, args))
}

// run carries out one invocation. If the binary is called patroni, it runs the agent. If it is called patronictl, it is
// the command-line tool, and uses that name in its output.
func run(ctx context.Context, env session.Env, name string, args []string) int {
	if name == "patronictl" {
		env.Program = name
	}
	app := session.New(env)
	root := cli.Root(app)
	root.AddCommand(commands(app, name)...)
	return cli.Execute(ctx, app, root, withCommand(name, args))
}

// withCommand adds the command that the binary's name implies.
func withCommand(name string, args []string) []string {
	if name == "patroni" {
		return append([]string{"agent"}, args...)
	}
	return args
}

// isDaemon reports whether the invocation starts an agent or a witness, which are long-lived and nearly always idle.
func isDaemon(name string, args []string) bool {
	return name == "patroni" || name != "patronictl" && len(args) > 0 && slices.Contains([]string{"agent", "witness"}, args[0])
}
