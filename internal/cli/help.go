package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// tasks are the headings of `regent --help`, with their commands, the most used first.
var tasks = []struct{ title, commands string }{
	{"Set up a cluster", "demo init apply join import config"},
	{"Look at a cluster", "list topology history slots dsn query psql"},
	{"Find out what is wrong, and why", "why top incident doctor journal support-bundle fsm"},
	{"Change the primary", "switchover failover end-lease promote-cluster demote-cluster"},
	{"Change settings, and maintain members", "show-config edit-config reload restart reinit pause resume flush remove"},
	{"Back up, restore and upgrade", "backup restore pg-upgrade upgrade"},
	{"Manage the DCS", "raft dcs"},
	{"Run a service", "agent witness router pgbouncer"},
}

// helpSection is a heading of the help, with its commands.
type helpSection struct {
	Title    string
	Commands []*cobra.Command
}

// sectionsOf groups the root's commands by task. Other commands, and patronictl, have one alphabetical list.
func sectionsOf(cmd *cobra.Command) (sections []helpSection) {
	rest := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
	if cmd.HasParent() || cmd.Name() == "patronictl" {
		return []helpSection{{"Commands", rest}}
	}
	for _, task := range tasks {
		s := helpSection{Title: task.title}
		for name := range strings.FieldsSeq(task.commands) {
			if i := slices.IndexFunc(rest, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
				s.Commands = append(s.Commands, rest[i])
				rest = slices.Delete(rest, i, i+1)
			}
		}
		sections = append(sections, s)
	}
	sections = append(sections, helpSection{"Other commands", rest})
	return slices.DeleteFunc(sections, func(s helpSection) bool { return len(s.Commands) == 0 })
}

// optionsOf describes a command's own options, except those with the names in without.
func optionsOf(cmd *cobra.Command, without ...string) string {
	var shown pflag.FlagSet
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		flag := *f
		if f.Value.Type() == "bool" {
			flag.Value = struct{ pflag.Value }{f.Value} // without IsBoolFlag, pflag does not print [=true|false] after a switch
		}
		if !slices.Contains(without, f.Name) {
			shown.AddFlag(&flag)
		}
	})
	return shown.FlagUsages()
}

// usage prints how a command is called: its subcommands, options and examples.
func usage(cmd *cobra.Command) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s\n", cmd.UseLine())
	if cmd.HasAvailableSubCommands() {
		for _, s := range sectionsOf(cmd) {
			fmt.Fprintf(&b, "\n%s:\n", s.Title)
			for _, c := range s.Commands {
				fmt.Fprintf(&b, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
			}
		}
	}
	if cmd.HasAvailableLocalFlags() {
		fmt.Fprintf(&b, "\nOptions:\n%s\n", strings.TrimRight(optionsOf(cmd), " \n"))
	}
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	_, err := io.WriteString(cmd.OutOrStderr(), b.String())
	return err
}
