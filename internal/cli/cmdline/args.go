package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/explain/story"
)

// AtMostOneArg refuses a second argument in click's words.
func AtMostOneArg(cmd *cobra.Command, args []string) error {
	return NoArgs(cmd, args[min(len(args), 1):])
}

// NoArgs refuses every argument.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usage(cmd, "Got unexpected extra argument%s (%s)", story.Plural(len(args)), strings.Join(args, " "))
	}
	return nil
}

// ExactlyOneArg requires one argument; what names it in the error.
func ExactlyOneArg(what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usage(cmd, "Missing argument '%s'.", what)
		}
		return AtMostOneArg(cmd, args)
	}
}

// Group is a command that only has sub-commands.
func Group(cmd *cobra.Command) *cobra.Command {
	cmd.DisableFlagsInUseLine = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return Usage(cmd, "No such command '%s'.", args[0])
		}
		return cmd.Help()
	}
	return cmd
}

// Choice is a flag with a fixed set of values.
type Choice struct {
	value *string
	Words []string
	typ   string
}

// NewChoice returns a flag that stores one of words in value. placeholder stands for the value in the help.
func NewChoice(value *string, placeholder string, words []string) Choice {
	return Choice{value: value, Words: words, typ: placeholder}
}

// ChoiceError says that a value is none of a flag's words.
type ChoiceError string

func (e ChoiceError) Error() string { return string(e) }

// String is the flag's present value.
func (c Choice) String() string {
	if c.value == nil {
		return ""
	}
	return *c.value
}

// Set accepts one of the words.
func (c Choice) Set(s string) error {
	if !slices.Contains(c.Words, s) {
		return ChoiceError(fmt.Sprintf("'%s' is not one of '%s'.", s, strings.Join(c.Words, "', '")))
	}
	*c.value = s
	return nil
}

// Type is the placeholder in the help.
func (c Choice) Type() string { return c.typ }

// UsageError is a wrong call of a command.
type UsageError struct {
	Cmd  *cobra.Command
	Text string
}

func (u *UsageError) Error() string { return u.Text }

// Usage reports a wrong call of cmd. It is printed with the usage line, and the exit code is 2.
func Usage(cmd *cobra.Command, format string, args ...any) error {
	return &UsageError{Cmd: cmd, Text: fmt.Sprintf(format, args...)}
}

// FormatFlag adds --format and -f, whose value is one of the formats.
func FormatFlag(cmd *cobra.Command, format *string, help string, formats ...string) {
	cmd.Flags().VarP(NewChoice(format, "FORMAT", formats), "format", "f", help)
}
