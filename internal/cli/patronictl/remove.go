package patronictl

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/cli/store"
	"github.com/pgregent/regent/internal/client/session"
)

func removeCommand(a *session.App) *cobra.Command {
	format, name, pooler, force := "pretty", "", "", false
	cmd := &cobra.Command{
		Use:   "remove [OPTIONS] CLUSTER_NAME",
		Short: "Remove cluster from DCS, or one member from its cluster",
		Long: "Delete a cluster's keys from the DCS. The command asks three questions, and no option skips them. PostgreSQL's\n" +
			"data is not touched. Stop the agents first, because a running agent writes the keys back, and so does one that\n" +
			"starts with its old data. While a Regent member is the leader, the leader lock and the members' keys stay\n" +
			"until their leases end. This prevents a second primary.\n\n" +
			"With --member, remove one member that is gone for good. This removes its key, its vote in the embedded store,\n" +
			"and its replication slot on all other members, which releases the retained WAL. You can then leave out\n" +
			"CLUSTER_NAME. It is refused while that member is the leader, answers or streams, while there is no leader, and\n" +
			"in maintenance mode. If it is interrupted, run it again.\n\n" +
			"With --pooler, stop reporting a PgBouncer as missing that is gone for good. `regent list` shows its name. The\n" +
			"members expect it again when its sidecar next connects.",
	}
	f := cmd.Flags()
	cmdline.FormatFlag(cmd, &format, "output format of the members: pretty, tsv, json or yaml", formats()...)
	f.StringVarP(&name, "member", "m", "", "remove only the member of this `NAME`")
	f.StringVar(&pooler, "pooler", "", "remove only the missing PgBouncer of this `NAME`")
	f.BoolVar(&force, "force", false, "with --member: do not ask for confirmation")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case f.Changed("member") && name == "": // a script's empty variable must not mean the whole cluster
			return cmdline.Usage(cmd, "Option '--member' requires an argument.")
		case f.Changed("pooler") && pooler == "":
			return cmdline.Usage(cmd, "Option '--pooler' requires an argument.")
		case name != "" && pooler != "":
			return cmdline.Usage(cmd, "Give either '--member' or '--pooler', not both.")
		case name != "" || pooler != "":
			return cmdline.AtMostOneArg(cmd, args)
		case force:
			return cmdline.Usage(cmd, "Option '--force' goes with '--member' only: a whole cluster is never removed without confirmation.")
		case len(args) == 1 && strings.Trim(args[0], "/.") == "":
			return cmdline.Usage(cmd, "Invalid value for 'CLUSTER_NAME': '%s' names no cluster.", args[0])
		}
		return cmdline.ExactlyOneArg("CLUSTER_NAME")(cmd, args)
	}
	cmd.RunE = cmdline.On(a, func(ctx context.Context, s *session.Session) error {
		if pooler != "" {
			return removePooler(ctx, s, pooler)
		}
		if name != "" {
			return s.RemoveMember(ctx, events.NodeName(name), force)
		}
		return removeCluster(ctx, s, format)
	})
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func removeCluster(ctx context.Context, s *session.Session, format string) error {
	s.NoFollow = true // never follow a migration and delete the cluster in its new store
	shown, err := s.View(ctx)
	if err != nil {
		return err
	}
	if err := removable(shown); err != nil {
		return err
	}
	s.Printf("%s", memberTable(s, shown, listOptions{format: format}))
	if err := confirmRemoval(ctx, s, shown); err != nil {
		return err
	}
	c, err := s.View(ctx) // the prompts may have been open for long
	if err != nil {
		return err
	}
	if c.Leader.Locked() && c.Leader.Name != shown.Leader.Name {
		return session.Fail("%s has become the leader meanwhile. Nothing was removed", c.Leader.Name)
	}
	if err := removable(c); err != nil {
		return err
	}
	return store.DeleteKeys(ctx, s, c)
}

func removable(c session.Cluster) error {
	if others := session.Nested(c.Stored); len(others) > 0 {
		return session.Fail("Other clusters have their keys below those of %s: %s. Remove them first",
			c.Name, session.Printable(strings.Join(others, ", ")))
	}
	if c.Move.Is(events.MoveTarget) {
		return session.Fail(
			"Cluster %s has been moved to %s. Its keys here must stay: they keep a member with an old file from becoming the leader",
			c.Name, c.Move.To)
	}
	if c.Move.Is(events.MoveBoth) || c.Move.Is(events.MoveIncoming) {
		return session.Fail("Cluster %s is being moved to another store. Let that end, or take it back by `regent dcs move --abort`", c.Name)
	}
	return nil
}

// confirmRemoval asks in patronictl's words, which scripts wait for.
func confirmRemoval(ctx context.Context, s *session.Session, c session.Cluster) error {
	const aware = "Yes I am aware"
	for _, q := range []struct{ prompt, answer, otherwise string }{
		{"Please confirm the cluster name to remove", s.Name, "Cluster names specified do not match"},
		{fmt.Sprintf("You are about to remove all information in DCS for %s, please type: %q",
			s.Name, aware), aware, fmt.Sprintf("You did not exactly type %q", aware)},
		{
			"This cluster currently is healthy. Please specify the leader name to continue", string(c.Leader.Name),
			"You did not specify the current leader of the cluster",
		},
	} {
		if q.answer == "" {
			continue
		}
		typed, err := s.Demand(ctx, q.prompt)
		if err != nil {
			return err
		}
		if typed != q.answer {
			return session.Failure(q.otherwise)
		}
	}
	return nil
}
