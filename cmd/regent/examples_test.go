package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/client/session"
)

func TestExamplesAreCallsThatTheirCommandsTake(t *testing.T) {
	var reference bytes.Buffer
	env := environment()
	env.Out = &reference
	run(t.Context(), env, "regent", []string{"docs", "cli"})
	seen := 0
	for line := range strings.Lines(reference.String()) {
		call, ok := strings.CutPrefix(line, "  regent ")
		if !ok {
			continue
		}
		seen++
		call, _, _ = strings.Cut(call, " #")
		words, err := shellquote.Split(call)
		if err != nil {
			t.Fatalf("%s: %v", call, err)
		}
		app := session.New(env)
		root := cli.Root(app)
		root.AddCommand(commands(app, "regent")...)
		cmd, rest, err := root.Traverse(words)
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil || cmd == root {
			t.Errorf("%s: %v", call, err)
		}
	}
	if seen < 50 {
		t.Errorf("the reference has only %d examples", seen)
	}
}
