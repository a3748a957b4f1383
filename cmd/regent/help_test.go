package main

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHelpGroupsTheCommandsByTaskExceptAsPatronictl(t *testing.T) {
	help := func(name string) (text string, commands []string) {
		var out bytes.Buffer
		env := environment()
		env.Out = &out
		run(t.Context(), env, name, []string{"--help"})
		for _, m := range regexp.MustCompile(`(?m)^  ([a-z][a-z-]+)  +[A-Z]`).FindAllStringSubmatch(out.String(), -1) {
			commands = append(commands, m[1])
		}
		return out.String(), commands
	}
	grouped, byTask := help("regent")
	flat, all := help("patronictl")
	if !strings.Contains(flat, "\nCommands:\n") || !slices.IsSorted(all) || len(all) < 30 {
		t.Errorf("patronictl has no single alphabetical list:\n%s", flat)
	}
	if !slices.Equal(slices.Sorted(slices.Values(byTask)), all) || !strings.Contains(grouped, "\nChange the primary:\n  switchover ") {
		t.Errorf("each command must be listed once, under its task:\n%s", grouped)
	}
	if others := byTask[slices.Index(byTask, "pgbouncer")+1:]; !slices.Equal(others, []string{"completion", "version"}) {
		t.Errorf("give a new command a task in internal/cli/help.go; these have none: %v", others)
	}
}
