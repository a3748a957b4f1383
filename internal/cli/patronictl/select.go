package patronictl

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

// selection is which members an operator means, by name or by role.
type selection struct {
	action string // what is to be done with them
	role   string
	names  []string
	force  bool
}

// atLeastCluster wants the cluster's name, and takes members' names after it.
func atLeastCluster(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmdline.Usage(cmd, "Missing argument 'CLUSTER_NAME'.")
	}
	return nil
}

// chooseMembers shows the members, and returns the selected ones. It prompts for one only if acting on all would be
// dangerous.
func chooseMembers(ctx context.Context, s *session.Session, c session.Cluster, sel selection) ([]session.Member, error) {
	able := session.Those(c.All, func(m session.Member) bool {
		named := m.Role == events.RoleStandbyLeader && m.Regent != "" && slices.Contains(sel.names, string(m.Name))
		return sel.role == "" || hasRole(c, m, sel.role) || named && sel.action == "reinitialize"
	})
	if len(sel.names) == 0 && len(able) == 0 {
		return nil, session.Fail("%s cluster doesn't have any members", s.Name)
	}
	if !sel.force || sel.role != "" || s.AsPatronictl() {
		s.Printf("%s", memberTable(s, c, listOptions{}))
	}
	names := sel.names
	switch {
	case len(names) > 0 && !anyOf(able, names):
		return nil, session.Fail("No %s among provided members", roleWord(s, sel.role))
	case len(names) > 0:
	case sel.action != "reinitialize":
		return able, nil
	case !sel.force:
		answer, err := s.Ask(ctx, "Which member do you want to "+sel.action+" ["+session.JoinNames(able)+"]?", "")
		if err != nil {
			return nil, err
		}
		names = []string{answer}
	default:
		return nil, session.Fail("Name the members to %s: --force doesn't prompt for them", sel.action)
	}
	var out []session.Member
	for _, name := range names {
		i := slices.IndexFunc(able, func(m session.Member) bool { return string(m.Name) == name })
		if i < 0 {
			return nil, session.Fail("%s is not a member of cluster", name)
		}
		out = append(out, able[i])
	}
	return out, nil
}

func roleWord(s *session.Session, role string) string {
	switch {
	case role != "":
		return role
	case s.Legacy:
		return "any"
	default:
		return "'any'"
	}
}

func anyOf(ms []session.Member, names []string) bool {
	return slices.ContainsFunc(ms, func(m session.Member) bool { return slices.Contains(names, string(m.Name)) })
}

// confirmMembers asks for confirmation; at is when, empty for now.
func confirmMembers(ctx context.Context, s *session.Session, ms []session.Member, action, at string) error {
	question, aborted := "Are you sure you want to "+action+" members "+session.JoinNames(ms)+"?", "Aborted "+action
	if at != "" {
		question = "Are you sure you want to schedule " + action + " of members " + session.JoinNames(ms) + " at " + at + "?"
		aborted = "Aborted scheduled " + action
	}
	return s.Insist(ctx, question, aborted)
}

// roleFlag adds --role, which chooses those members. The help leaves out the old word master.
func roleFlag(cmd *cobra.Command, role *string, those string) {
	roles := []string{"leader", "primary", "standby-leader", "replica", "standby", "any"}
	cmd.Flags().VarP(cmdline.NewChoice(role, "ROLE", append(roles, "master")), "role", "r",
		those+" with this role: "+strings.Join(roles, ", "))
}
