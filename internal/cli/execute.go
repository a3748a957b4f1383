package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/cli/onmember"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/remote"
)

// Execute runs root with the arguments, prints errors on stderr, and returns the exit code.
func Execute(ctx context.Context, a *session.App, root *cobra.Command, args []string) int {
	remote.EndAtQuestion(a.Env.Environ, args)
	if zone := onmember.Zone(a); zone != nil {
		time.Local = zone
	}
	prepareCommand(a, root)
	onmember.Wrap(a, root, args)
	root.SetArgs(args)
	root.SetIn(a.Env.In)
	root.SetOut(a.Env.Out)
	root.SetErr(a.Env.Err)
	_, err := root.ExecuteContextC(ctx)
	if isFlagError(err) {
		err = flagError(root, err) // cobra doesn't pass errors before the command's name through flagError
	}
	err = withAdviceForPlan(a, err)
	var wrong *cmdline.UsageError
	var exit *session.ExitError
	switch {
	case err == nil && a.Failed && !a.AsPatronictl():
		return session.CodeError
	case err == nil:
		return session.CodeOK
	case errors.As(err, &wrong):
		a.Errorf("Usage: %s\nTry '%s --help' for help.\n\nError: %s\n", wrong.Cmd.UseLine(), wrong.Cmd.CommandPath(), wrong.Text)
		return session.CodeUsage
	case errors.As(err, &exit):
		if exit.Err != nil {
			a.Errorf("Error: %v\n", exit.Err)
		}
		return exit.Code
	case errors.Is(err, session.ErrAborted):
		a.Errorf("Aborted!\n")
		return session.CodeError
	default:
		a.Errorf("Error: %v\n", err)
		return session.CodeError
	}
}

// prepareCommand makes a command and its subcommands report errors as patronictl does, and completes their help.
func prepareCommand(a *session.App, cmd *cobra.Command) {
	cmd.SilenceErrors, cmd.SilenceUsage, cmd.DisableFlagsInUseLine = true, true, true
	cmd.SetFlagErrorFunc(flagError)
	addCompletion(a, cmd)
	addExamples(cmd)
	if judge := cmd.Args; judge != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			err := judge(cmd, args)
			var told *cmdline.UsageError
			if err == nil || errors.As(err, &told) {
				return err
			}
			return cmdline.Usage(cmd, "%v", err)
		}
	}
	for _, sub := range cmd.Commands() {
		prepareCommand(a, sub)
	}
}

// flagError rewrites an error of pflag in the words of click, patronictl's option parser.
func flagError(cmd *cobra.Command, err error) error {
	var missing *pflag.ValueRequiredError
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.Is(err, pflag.ErrHelp):
		return err
	case errors.As(err, &missing):
		return cmdline.Usage(cmd, "Option '%s' requires an argument.", dashed(missing.GetSpecifiedName(), missing.GetSpecifiedShortnames()))
	case errors.As(err, &unknown):
		return cmdline.Usage(cmd, "No such option: %s", dashed(unknown.GetSpecifiedName(), unknown.GetSpecifiedShortnames()))
	case errors.As(err, &invalid):
		f := invalid.GetFlag()
		name := "'--" + f.Name + "'"
		if f.Shorthand != "" {
			name = "'-" + f.Shorthand + "' / " + name
		}
		return cmdline.Usage(cmd, "Invalid value for %s: %s", name, invalidValue(f, invalid))
	}
	return cmdline.Usage(cmd, "%v", err)
}

// isFlagError reports whether err is an error of pflag that flagError hasn't rewritten yet.
func isFlagError(err error) bool {
	return errors.As(err, new(*pflag.ValueRequiredError)) || errors.As(err, new(*pflag.NotExistError)) ||
		errors.As(err, new(*pflag.InvalidValueError))
}

func invalidValue(f *pflag.Flag, err *pflag.InvalidValueError) string {
	if c, ok := errors.AsType[cmdline.ChoiceError](err); ok {
		return c.Error()
	}
	return fmt.Sprintf("'%s' is not a valid %s.", err.GetValue(), f.Value.Type())
}

// dashed returns an option as it was written. group is the cluster of short options that it was part of.
func dashed(name, group string) string {
	if group != "" {
		return "-" + name
	}
	return "--" + name
}
