package store

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

func endLeaseCommand(a *session.App) *cobra.Command {
	var leader string
	var force bool
	cmd := &cobra.Command{
		Use:   "end-lease [OPTIONS] [CLUSTER_NAME]",
		Short: "Release the leader lock of a dead leader before its ttl is over",
		Long: "End the lease of a leader whose host is off, so that a standby takes over now instead of after the ttl.\n\n" +
			"Make sure that the leader is really dead. If it is only cut off from the network, it keeps accepting writes\n" +
			"until its lease would have ended. There are then two primaries, and its writes are lost. The command is\n" +
			"refused while the leader's agent or PostgreSQL can be reached.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			return endLease(ctx, s, c, leader, force)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&leader, "leader", "", "the dead leader's `NAME`")
	f.BoolVar(&force, "force", false, "do not ask for confirmation; needs --leader")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func endLease(ctx context.Context, s *session.Session, c session.Cluster, name string, force bool) error {
	holder := c.Leader
	switch {
	case !holder.Locked():
		return session.Fail("This cluster has no leader, and no lease is in the way")
	case name == "" && force:
		return session.Fail("Name the dead leader with --leader")
	case name != "" && events.NodeName(name) != holder.Name:
		return session.Fail("Member %s is not the leader of cluster %s", name, s.Name)
	case holder.Lease == "":
		return session.Fail("The leader key of %s has no lease", holder.Name)
	}
	if err := mustBeUnreachable(ctx, s, c); err != nil {
		return err
	}
	if !force {
		sure, err := s.Confirm(ctx,
			"Is the host of "+string(holder.Name)+" off, and will it stay so? If it is only cut off, there will be two primaries")
		if err != nil || !sure {
			return err
		}
		if err := mustBeUnreachable(ctx, s, c); err != nil { // the prompt may have been open for long
			return err
		}
	}
	within, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	revoked := s.Store.Revoke(within, holder.Lease)
	c, err := s.View(ctx)
	if err != nil {
		return errors.Join(revoked, err)
	}
	if c.Leader.Lease == holder.Lease {
		return session.Fail("The lease could not be ended: %v", revoked)
	}
	s.Printf("The lease of %s has ended\n", holder.Name)
	return nil
}

// mustBeUnreachable refuses if the leader's agent or PostgreSQL can be reached. Being unreachable doesn't prove that
// they are dead.
func mustBeUnreachable(ctx context.Context, s *session.Session, c session.Cluster) error {
	m, _ := c.Find(c.Leader.Name)
	what, err := s.Reachable(ctx, m)
	if what != "" {
		return session.Fail("The %s of %s can be reached, so it isn't dead. Use switchover, or stop it first", what, m.Name)
	}
	return err
}
