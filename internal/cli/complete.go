package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

// completionTimeout is how long a shell completion may wait for the members' names.
const completionTimeout = 2 * time.Second

// addCompletion sets up the completion of a command's arguments and options, based on its usage line.
func addCompletion(a *session.App, cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		var offer cobra.CompletionFunc
		if c, ok := f.Value.(cmdline.Choice); ok {
			offer = cobra.FixedCompletions(c.Words, cobra.ShellCompDirectiveNoFileComp)
		} else if slices.Contains([]string{"member", "candidate", "leader", "primary", "site"}, f.Name) {
			offer = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
				return offerMembers(cmd.Context(), a, args, f.Name), cobra.ShellCompDirectiveNoFileComp
			}
		}
		if offer != nil {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, offer) // a command's own completion takes precedence
		}
	})
	if cmd.ValidArgsFunction != nil || !strings.Contains(cmd.Use, "CLUSTER_NAME") {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) (words []string, _ cobra.ShellCompDirective) {
		if len(args) == 0 {
			if c, err := a.Load(); err == nil && c.Scope != "" {
				words = []string{c.Scope}
			}
		} else if strings.Contains(cmd.Use, "MEMBER_NAMES") {
			words = offerMembers(cmd.Context(), a, args, "member")
			if _, last, ok := strings.Cut(cmd.Use, "{"); ok {
				words = append(words, strings.Split(strings.TrimSuffix(last, "}"), "|")...)
			}
		}
		return words, cobra.ShellCompDirectiveNoFileComp
	}
}

// offerMembers returns the members that fit an option and aren't on the command line yet, or for --site the candidates'
// sites. It returns none if the store doesn't answer.
// Shells evaluate what they are offered, so names with unusual characters are left out.
func offerMembers(ctx context.Context, a *session.App, args []string, option string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	scope := ""
	if len(args) > 0 {
		scope, args = args[0], args[1:]
	}
	s, err := a.Open(ctx, scope)
	if err != nil {
		return nil
	}
	defer s.Close()
	c, err := s.View(ctx)
	if err != nil {
		return nil
	}
	for _, m := range c.All {
		name, fits := string(m.Name), option == "member" || m.Name == c.Leader.Name
		if option == "candidate" || option == "site" {
			fits = !fits && !m.Tags.NoFailover
		}
		if option == "site" {
			name = string(m.Site)
			fits = fits && name != "" && !slices.Contains(names, name)
		}
		if fits && !slices.Contains(args, name) && strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" {
			names = append(names, name)
		}
	}
	return names
}
