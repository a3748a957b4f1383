package patronictl

import (
	"context"
	"fmt"
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/pgregent/regent/internal/client/session"
)

// diffColours has the colour for each first character of a line.
var diffColours = map[byte]int{'-': 31, '+': 32, '@': 36}

// showDiff prints the difference between two texts as diff -u does, with empty names in its header, like patronictl. On a terminal
// it uses colours, and a pager if the command is interactive.
func showDiff(ctx context.Context, a *session.App, before, after string, attended bool) {
	able := a.Env.Terminal && a.Variable("TERM") != "dumb"
	var diff strings.Builder
	for line := range strings.Lines(udiff.Unified("", "", before, after)) {
		if colour, ok := diffColours[line[0]]; ok && able && a.Variable("NO_COLOR") == "" {
			line = fmt.Sprintf("\x1b[%dm%s\x1b[0m\n", colour, strings.TrimSuffix(line, "\n"))
		}
		diff.WriteString(line)
	}
	if !able || !attended || a.Env.Page(ctx, []string{a.Variable("PAGER"), "less", "more"}, diff.String()) != nil {
		a.Printf("%s", diff.String())
	}
}
