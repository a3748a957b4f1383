package patronictl

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

func pauseCommand(a *session.App) *cobra.Command {
	return maintenanceCommand(a, &cobra.Command{
		Use:   "pause [OPTIONS] [CLUSTER_NAME]",
		Short: "Disable auto failover",
		Long: "Turn maintenance mode on. The agents no longer start, stop, promote or demote PostgreSQL by themselves, and\n" +
			"the primary is not fenced. Your own commands still work.",
	}, true)
}

func resumeCommand(a *session.App) *cobra.Command {
	return maintenanceCommand(a, &cobra.Command{
		Use:   "resume [OPTIONS] [CLUSTER_NAME]",
		Short: "Resume auto failover",
		Long:  "Turn maintenance mode off.",
	}, false)
}

func maintenanceCommand(a *session.App, cmd *cobra.Command, on bool) *cobra.Command {
	wait := false
	cmd.Args = cmdline.AtMostOneArg
	cmd.RunE = cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
		return setMaintenance(ctx, s, c, on, wait)
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all members have seen the change")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// setMaintenance switches maintenance mode through the first member that answers. Asking a
// second one for the same does no harm.
func setMaintenance(ctx context.Context, s *session.Session, c session.Cluster, on, wait bool) error {
	word, done := "resume", "resumed"
	if on {
		word, done = "pause", "paused"
	}
	switch {
	case c.Paused() && on:
		return session.Fail("Cluster is already paused")
	case !c.Paused() && !on && !c.PauseRemembered():
		return session.Fail("Cluster is not paused")
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	body := []byte(`{"pause": null}`)
	if on {
		body = []byte(`{"pause": true}`)
	}
	for _, m := range c.LeaderFirst() {
		r := s.Call(ctx, caller, m, http.MethodPatch, "config", body, session.ReplyTimeout)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case r.Status == 0:
			s.Env.Log.Warn("Member " + string(m.Name) + " is not accessible: " + r.Text)
			continue
		case r.Status != http.StatusOK:
			s.Printf("Failed: %s cluster management status code=%d, (%s)\n", word, r.Status, r.Text)
			s.NoteFailure()
			return nil
		}
		limit := c.LoopWait()
		if !on {
			limit += warnOfPromoted(s, c)
		}
		if wait {
			return awaitMaintenance(ctx, s, c, on, limit, word, done)
		}
		s.Println("Success: cluster management is " + done)
		return nil
	}
	return session.Fail("Can not find accessible cluster member")
}

// warnOfPromoted says what becomes of a primary without the leader lock. It returns how long that can delay the end of the mode.
func warnOfPromoted(s *session.Session, c session.Cluster) (delay time.Duration) {
	for _, m := range c.All {
		if m.IsPrimary() && m.State == "running" && m.Regent != "" && m.Name != c.Leader.Name {
			ttl, _ := c.Dynamic.Get("ttl").Uint64()
			delay = 2 * time.Duration(cmp.Or(ttl, 30)) * time.Second
			s.Env.Log.Warn(fmt.Sprintf("%s is a primary without the leader lock. It is stopped if the leader's primary is running, "+
				"or if it does not get the lock within %.0f seconds. Check with `regent list`", m.Name, delay.Seconds()))
		}
	}
	return delay
}

// awaitMaintenance waits until every member has published the new mode.
func awaitMaintenance(
	ctx context.Context, s *session.Session, before session.Cluster, on bool, limit time.Duration, word, done string,
) error {
	s.Println("'" + word + "' request sent, waiting until it is recognized by all nodes")
	timeout := limit + time.Second
	for waited := time.Duration(0); ; waited += 100 * time.Millisecond {
		c, err := s.View(ctx)
		if err != nil {
			return err
		}
		var open []string
		for _, m := range c.All {
			if _, known := before.Find(m.Name); known && m.APIURL != "" && m.Pause != on {
				open = append(open, string(m.Name))
			}
		}
		if len(open) == 0 {
			s.Println("Success: cluster management is " + done)
			return nil
		}
		if waited >= timeout {
			seconds := strconv.FormatFloat(limit.Seconds(), 'f', -1, 64)
			s.Printf("%s members didn't recognized %s state after %s seconds\n", strings.Join(open, ", "), word, seconds)
			s.NoteFailure()
			return nil
		}
		if err := routines.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
