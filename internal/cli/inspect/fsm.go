package inspect

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

func fsmGroup(a *session.App) *cobra.Command {
	cmd := cmdline.Group(&cobra.Command{
		Use:   "fsm COMMAND",
		Short: "Show the agent's state machine",
		Long:  "Show the phases of the agent's state machine, and the transitions between them.",
	})
	format := "mermaid"
	graph := &cobra.Command{
		Use:   "graph [OPTIONS]",
		Short: "Draw the phases and transitions",
		Args:  cmdline.NoArgs,
		RunE: cmdline.Run(a, func(context.Context, []string) error {
			drawing := fsm.Mermaid()
			if format == "dot" {
				drawing = fsm.Dot()
			}
			a.Println(strings.TrimRight(drawing, "\n"))
			return nil
		}),
	}
	cmdline.FormatFlag(graph, &format, "drawing language: mermaid or dot", "mermaid", "dot")
	tableFormat := "pretty"
	list := &cobra.Command{
		Use:   "table [OPTIONS]",
		Short: "Print the transition table, with the reason for each transition",
		Args:  cmdline.NoArgs,
		RunE: cmdline.Run(a, func(context.Context, []string) error {
			if tableFormat == "markdown" {
				a.Printf("%s", fsm.Markdown())
				return nil
			}
			a.Printf("%s", edges(fsm.Table()))
			return nil
		}),
	}
	cmdline.FormatFlag(list, &tableFormat, "output format: pretty or markdown", "pretty", "markdown")
	cmd.AddCommand(graph, list)
	return cmd
}

// edges prints one row for each phase that an edge leaves.
func edges(all []fsm.Edge) session.Table {
	t := session.Table{Header: []string{"From", "Trigger", "To", "Why"}, Right: make([]bool, 4)}
	for _, p := range fsm.Phases() {
		for _, e := range all {
			if slices.Contains(e.From, p) {
				t.Rows = append(t.Rows, []string{string(p), string(e.Trigger), string(e.To), e.Why})
			}
		}
	}
	return t
}
