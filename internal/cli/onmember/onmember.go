// Package onmember runs a command of the admin's computer on a member, over the ssh of `regent apply`. It does so if this
// computer has no configuration that names a cluster, and there is a plan.
//
// ssh starts a hidden command on the member. That gets the arguments and the variables on its standard input, so no shell
// reads them, and no secret is on a command line. It starts Regent again with them, and relays its streams (host.go, relay.go).
package onmember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

const (
	// Commands that run on a member. The first kind never reads its input, so a script's loop keeps that.
	withoutInput = "list topology history slots dsn why top incident doctor journal show-config pause resume backup version"
	withInput    = "query psql switchover failover end-lease promote-cluster demote-cluster edit-config reload restart reinit flush " +
		"remove restore pg-upgrade import raft upgrade"

	onFlag = "on"
)

// AddTo gives the root the option --on, and the command that serves on the member.
func AddTo(a *session.App, root *cobra.Command) {
	root.Flags().String(onFlag, "", "beside the plan's directory: run the command on this `MEMBER`, over SSH")
	root.AddCommand(&cobra.Command{
		Use: hostCommand, Short: "Run a command of another computer on this member", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return serve(cmd.Context(), a) },
	})
}

// Wrap makes a command and those below it run on a member where they have to. line has all arguments of the process.
func Wrap(a *session.App, cmd *cobra.Command, line []string) {
	for _, sub := range cmd.Commands() {
		Wrap(a, sub, line)
	}
	here := cmd.RunE
	if here == nil || cmd.HasSubCommands() {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := &call{app: a, cmd: cmd, args: args, request: request{Args: slices.Clone(line)}}
		if on := cmd.Root().Flags().Lookup(onFlag); on != nil {
			c.on = on.Value.String()
		}
		var err error
		if c.needsCluster() && !c.namesCluster() && (c.on != "" || !hasConfiguration(a)) {
			err = c.findPlan()
		}
		switch {
		case err != nil:
			return err
		case c.plan != nil:
			return c.run(cmd.Context())
		case c.on != "":
			return cmdline.Usage(cmd, "--on is for a command that asks a cluster, beside the directory of `regent init`, and without -c or -d.")
		}
		return here(cmd, args)
	}
}

// call is one command of the user.
type call struct {
	app *session.App
	cmd *cobra.Command
	// args are those that are no options.
	args []string
	on   string
	plan *described
	request
	// files are read here, and are the descriptors from 3 on there.
	files []*os.File
}

// name is that of the command, or of its group.
func (c *call) name() string { return strings.Fields(c.cmd.CommandPath() + " -")[1] }

// option returns the value of an option that was given, or "".
func (c *call) option(name string) string {
	if f := c.cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() != "false" {
		return f.Value.String()
	}
	return ""
}

func (c *call) needsCluster() bool {
	switch c.name() {
	case "version":
		return len(c.args) > 0
	case "backup": // its argument is a configuration
		return len(c.args) == 0
	case "upgrade":
		return len(c.args) == 0 && c.option("rolling") != ""
	case "raft":
		return c.cmd.Parent().Name() == "member"
	case "psql":
		return !slices.Equal(c.args, []string{"--help"}) && !slices.Equal(c.args, []string{"-h"})
	case "why", "journal": // with --dir, they read a copy on this computer
		return c.option("dir") == ""
	}
	return slices.Contains(strings.Fields(withoutInput+" "+withInput), c.name())
}

func (c *call) namesCluster() bool { return c.app.AsPatronictl() || c.app.TargetIsNamed() }

func hasConfiguration(a *session.App) bool {
	file, _ := a.ConfigFile() // Load fails too
	c, err := a.Load()
	return err != nil || file != "" || c.Store != ""
}

// described is the part of a plan that leads to the members. A mistake in the rest doesn't keep anybody from the cluster.
type described struct {
	Name, ID string
	SSHUser  string `yaml:"ssh_user"`
	Hosts    []plan.Host
}

// readPlan returns nil for a directory without a plan. A plan decides where passwords go, so that of another user counts only for root,
// and only if it was named.
func readPlan(dir string, named bool) *described {
	var d described
	file := filepath.Join(dir, "cluster.yml")
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() && !(named && os.Geteuid() == 0) {
		return nil
	}
	text, _ := os.ReadFile(file) // then it has no ID
	plan.Peek(text, &d)
	if d.ID == "" || d.Name == "" {
		return nil
	}
	return &d
}

// findPlan goes by the cluster's name, else by the working directory, else by the only plan below it.
func (c *call) findPlan() error {
	name := ""
	if len(c.args) > 0 && strings.Contains(c.cmd.Use, "CLUSTER_NAME") {
		name = c.args[0]
		c.plan = readPlan(plan.DefaultDir(name), true)
	} else {
		c.plan = cmp.Or(readPlan(".", true), readPlan("..", false))
	}
	if c.plan == nil {
		var dirs []string
		entries, _ := os.ReadDir(".") // then there is no plan
		for _, e := range entries {
			if p := readPlan(e.Name(), false); p != nil && (name == "" || name == p.Name) {
				c.plan, dirs = p, append(dirs, e.Name())
			}
		}
		if len(dirs) > 1 {
			return fmt.Errorf("there are several plans here (%s): run the command inside one of these directories", strings.Join(dirs, ", "))
		}
	}
	if c.plan == nil {
		return nil
	}
	if len(c.args) > 1 && strings.Contains(c.cmd.Use, "CLUSTER_NAMES") {
		return errors.New("name one cluster at a time, because the command runs on one of its members")
	}
	if i := slices.Index(c.Args, name); name != "" && name != c.plan.Name && i >= 0 { // it was the directory
		c.Args[i] = c.plan.Name
	}
	c.Cluster = c.plan.Name
	return nil
}

// safeWord has nothing that ssh would take for an option, or that a shell in its configuration could misread.
var safeWord = regexp.MustCompile(`^(\w|:)[\w.:@%/\[\]+-]*$`)

// members returns the hosts to try, in their order.
func (c *call) members() ([]plan.Host, error) {
	all := plan.Cluster{Hosts: c.plan.Hosts}.Members()
	for _, h := range all {
		if !safeWord.MatchString(cmp.Or(h.SSH, h.Address)) || !safeWord.MatchString(cmp.Or(c.plan.SSHUser, "none")) {
			return nil, fmt.Errorf("the plan of %s has an invalid ssh_user, or an invalid address or ssh for %q", c.Cluster, h.Name)
		}
	}
	chosen := slices.DeleteFunc(slices.Clone(all), func(h plan.Host) bool { return c.on != "" && h.Name != c.on })
	if len(chosen) == 0 {
		return nil, fmt.Errorf("the plan of %s has no member %q, only: %s", c.Cluster, c.on, plan.Names(all))
	}
	return chosen, nil
}

func (c *call) run(ctx context.Context) error {
	defer func() {
		for _, f := range c.files {
			_ = f.Close() // it was only read
		}
	}()
	members, err := c.members()
	if err = cmp.Or(err, c.prepare()); err != nil {
		return err
	}
	logins, stop := c.app.Env.Interrupts(ctx)
	defer stop()
	l, err := c.begin(logins, members)
	if err != nil {
		return err
	}
	defer l.stream.Close()
	if c.on == "" && c.dependsOnHost() {
		c.app.Errorf("On %s:\n", l.host.Name)
	}
	return c.relay(l)
}

// dependsOnHost reports whether the command speaks of "this host".
func (c *call) dependsOnHost() bool {
	return slices.Contains([]string{"doctor", "journal"}, c.name()) || c.name() == "why" && c.option("member") == "" ||
		c.OnLeader || c.option("into") != "" && c.name() == "restore" || c.option("verify") != ""
}
