package configfile

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/story"
)

// Command returns the command config, with validate, explain and generate below it.
func Command(a *session.App) *cobra.Command {
	cmd := cmdline.Group(&cobra.Command{
		Use:   "config COMMAND",
		Short: "Check, explain or write a configuration file",
	})
	validate := &cobra.Command{
		Use:   "validate [OPTIONS] FILE",
		Short: "Check an agent's configuration, and print all problems",
		Long: "Print all problems of a configuration file, or of a directory of files, each with its position and its fix.\n" +
			"PATRONI_* variables apply as they do for the agent.\n\n" +
			"An error means that the agent would not start. A warning means that it would not do what the file asks for.\n" +
			"Both make the command exit with 1. A notice names a setting that is ignored or that works differently\n" +
			"than in Patroni, or something that this host lacks.\n\n" +
			"If bootstrap.dcs has a problem, the command reads the DCS to find out whether the cluster exists already.",
		Args: cmdline.ExactlyOneArg("FILE"),
		RunE: cmdline.Run(a, func(ctx context.Context, args []string) error { return validate(ctx, a, args[0]) }),
	}
	cmd.AddCommand(validate, explainSettingCommand(a), generateCommand(a))
	return cmd
}

func validate(ctx context.Context, a *session.App, path string) error {
	c, err := config.Load(path, a.Env.Environ)
	var problems config.Problems
	switch {
	case errors.As(err, &problems):
	case err != nil:
		return err
	default:
		problems = append(dropNewClusterProblems(ctx, a, c, config.Validate(c, stores.Support())), config.Unread(c)...)
		problems = slices.Concat(problems, config.CheckOwnDirectories(c), config.RunDirNotice(c), config.PatronisPrograms(c),
			config.StopCallbackNotice(c))
		for _, p := range config.CheckWALDump(ctx, c, a.Variable("PATH")) {
			p.Severity = config.Notice // the file is right, and must not fail a deployment
			problems = append(problems, p)
		}
	}
	counts := map[config.Severity]int{}
	for _, p := range problems {
		counts[p.Severity]++
		a.Println(p.Severity.String() + ": " + p.String())
	}
	if n, m := counts[config.Error], counts[config.Warning]; n+m > 0 {
		return session.Fail("%s has %d error%s and %d warning%s", path, n, story.Plural(n), m, story.Plural(m))
	}
	a.Println(path + " is valid.")
	return nil
}

// dropNewClusterProblems drops the problems of bootstrap.dcs if the store says that the cluster exists. They matter
// only for a new cluster.
func dropNewClusterProblems(ctx context.Context, a *session.App, c *config.Config, problems []config.Problem) []config.Problem {
	if !slices.ContainsFunc(problems, func(p config.Problem) bool { return p.OnlyNew() && p.Severity > config.Notice }) {
		return problems
	}
	a.Errorf("Asking the store (%s) whether cluster %s exists, because bootstrap.dcs applies only to a new one.\n", c.Store, c.Scope)
	there, err := clusterExists(ctx, a, c)
	switch {
	case err != nil:
		return append(problems, config.Problem{
			Source: c.Source, Path: "bootstrap.dcs", Severity: config.Notice,
			Message: "applies only to a new cluster; cannot check whether this one exists: " + err.Error(),
		})
	case there:
		_, problems = config.Settled(c, problems)
	}
	return problems
}

// clusterExists reports whether the cluster of a member's file is in the store already.
func clusterExists(ctx context.Context, a *session.App, c *config.Config) (bool, error) {
	at, err := a.AddressIn(c, c.Scope)
	if err != nil {
		return false, err
	}
	return stores.Exists(ctx, at, a.Env.Open)
}

// validateHere validates a configuration and the host, like patroni --validate-config. It prints a line on stderr for
// each wrong setting and fails, or prints nothing. With lenient, whatever Patroni accepts is only a warning.
func validateHere(ctx context.Context, a *session.App, path string, ignorePorts, print, lenient bool) error {
	c, err := config.Load(path, a.Env.Environ)
	if err != nil {
		return err
	}
	here := config.HostOptions{IgnorePorts: ignorePorts, Path: a.Variable("PATH"), AnyUser: os.Geteuid() == 0}
	file, host := dropNewClusterProblems(ctx, a, c, config.Validate(c, stores.Support())), config.CheckHost(c, here)
	problems := slices.Concat(file, host)
	if lenient {
		problems = config.LikePatroni(c, file, host)
	}
	for _, p := range config.CheckWALDump(ctx, c, here.Path) {
		p.Source = ""
		a.Errorf("warning: %s\n", p)
	}
	wrong := 0
	for _, p := range problems {
		p.Source = ""
		switch {
		case p.Severity == config.Notice:
		case p.Severity == config.Warning && lenient:
			a.Errorf("warning: %s\n", p)
		default:
			wrong++
			a.Errorf("%s\n", p)
		}
	}
	if wrong > 0 {
		return &session.ExitError{Code: session.CodeError}
	}
	if print {
		v, err := pyfmt.Parse(c.Shown())
		if err != nil {
			return err
		}
		a.Printf("%s", pyfmt.Ordered(v))
	}
	return nil
}
