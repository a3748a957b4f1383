package patronictl

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

// conversion is a cluster's demotion to a standby cluster, or its promotion.
type conversion struct {
	verb, noun string
	// body is the request's; for a demotion it is the section standby_cluster.
	body  map[string]any
	force bool
	// dropSlots allows the demotion of a cluster with logical slots.
	dropSlots bool
	// ignoreRemote allows the demotion of a cluster that can't log in to the remote.
	ignoreRemote bool
	seconds      int
}

func (t *conversion) demotes() bool { return t.verb == "demote" }

func demoteClusterCommand(a *session.App) *cobra.Command {
	t := &conversion{verb: "demote", noun: "demotion", body: map[string]any{}}
	cmd := conversionCommand(a, t, "Demote cluster to a standby cluster",
		"Turn this cluster into a standby cluster. The primary shuts down cleanly, and restarts as the standby leader,\n"+
			"which follows the remote primary. Unlogged tables are emptied. It is refused if the remote rejects this cluster's login.")
	f := cmd.Flags()
	f.BoolVar(&t.dropSlots, "drop-slots", false, "drop the logical slots, which a standby cluster cannot have; their consumers miss changes")
	f.BoolVar(&t.ignoreRemote, "ignore-remote", false, "skip the check of the login; this cluster may then get no WAL from the remote")
	given := map[string]*string{
		"host":              f.String("host", "", "the remote's `HOST`, or several with commas"),
		"port":              f.String("port", "", "its `PORT`, or one for each host"),
		"restore_command":   f.String("restore-command", "", "the `COMMAND` that fetches the remote's WAL from an archive"),
		"primary_slot_name": f.String("primary-slot-name", "", "the remote's `SLOT` to stream through"),
	}
	cmd.RunE = cmdline.On(a, func(ctx context.Context, s *session.Session) error {
		if *given["host"]+*given["port"]+*given["restore_command"] == "" {
			return session.Fail("At least --host, --port or --restore-command should be specified")
		}
		for key, value := range given {
			if *value != "" {
				t.body[key] = *value
			}
		}
		if port, err := strconv.Atoi(*given["port"]); err == nil {
			t.body["port"] = port
		}
		return runConversion(ctx, s, t)
	})
	return cmd
}

func promoteClusterCommand(a *session.App) *cobra.Command {
	t := &conversion{verb: "promote", noun: "promotion"}
	cmd := conversionCommand(a, t, "Promote cluster, make it run standalone",
		"Promote the standby leader. It is refused while the remote answers as a primary or can't be checked, and while the\n"+
			"remote or another member has WAL that the standby leader lacks.")
	ignore := cmd.Flags().Bool("ignore-remote", false,
		"skip the checks of the remote, and of members that are down; this can cause split brain and lose commits")
	cmd.RunE = cmdline.On(a, func(ctx context.Context, s *session.Session) error {
		t.body = map[string]any{"ignore_remote": *ignore}
		return runConversion(ctx, s, t)
	})
	return cmd
}

func conversionCommand(a *session.App, t *conversion, short, long string) *cobra.Command {
	cmd := &cobra.Command{Use: t.verb + "-cluster [OPTIONS] [CLUSTER_NAME]", Short: short, Long: long, Args: cmdline.AtMostOneArg}
	cmd.Flags().BoolVar(&t.force, "force", false, "don't ask")
	cmd.Flags().IntVar(&t.seconds, "timeout", 300, "how many `SECONDS` to wait for the leader's new role")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// runConversion asks for confirmation, sends the request, and waits until the leader runs in its new role.
func runConversion(ctx context.Context, s *session.Session, t *conversion) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	leader, ok := c.Find(c.Leader.Name)
	switch {
	case !ok:
		return session.Fail("Cluster has no leader, %s is not possible", t.noun)
	case c.StandbyCluster() == t.demotes():
		return session.Fail("Cluster is already in the required state")
	case c.Paused():
		return session.Fail("Cluster is in maintenance mode, %s is not possible", t.noun)
	}
	s.Printf("Current cluster topology\n%s", memberTable(s, c, listOptions{}))
	if !t.force {
		if err := s.Insist(ctx, "Are you sure you want to "+t.verb+" "+s.Name+" cluster?", "Aborted cluster "+t.noun); err != nil {
			return err
		}
	}
	if err := requestConversion(ctx, s, leader, t); err != nil {
		return err
	}
	return awaitConversion(ctx, s, t)
}

// requestConversion sends the request to the leader. Patroni has no such request, so it gets the equivalent change of
// the configuration.
func requestConversion(ctx context.Context, s *session.Session, leader session.Member, t *conversion) error {
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	method, path, body := http.MethodPost, t.verb+"-cluster", t.body
	query := url.Values{}
	if t.dropSlots {
		query.Set("drop_slots", "true")
	}
	if t.ignoreRemote {
		query.Set("ignore_remote", "true")
	}
	path = strings.TrimSuffix(path+"?"+query.Encode(), "?")
	if leader.Regent == "" {
		method, path, body = http.MethodPatch, "config", map[string]any{"standby_cluster": t.body}
		if !t.demotes() {
			body["standby_cluster"] = nil
			s.Env.Log.Warn("The standby leader is a Patroni, which doesn't check that the remote takes no writes")
		}
	}
	raw, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("%s the cluster: %w", t.verb, err)
	}
	r := s.Call(ctx, caller, leader, method, path, raw, 2*time.Minute)
	switch {
	case r.Status == 0:
		return session.Fail("%s did not answer, and the %s may have begun: %s", leader.Name, t.noun, r.Text)
	case r.Status != http.StatusOK && r.Status != http.StatusAccepted:
		return session.Fail("Failed to %s %s cluster: /%s %s status code=%d, (%s)", t.verb, s.Name, path, method, r.Status, r.Text)
	}
	if _, warning, ok := strings.Cut(r.Text, "; "); ok && r.Status == http.StatusAccepted {
		s.Env.Log.Warn(warning)
	}
	return nil
}

func awaitConversion(ctx context.Context, s *session.Session, t *conversion) error {
	const every = 50 * time.Millisecond // short, because writers are waiting for the operator's next command
	said := ""
	for waited := time.Duration(0); ; waited += every {
		c, err := s.View(ctx)
		if err != nil {
			return fmt.Errorf("the %s has begun, and can't be watched: %w", t.noun, err)
		}
		m, _ := c.Find(c.Leader.Name)
		if t.demotes() && m.Timeline != 0 && m.Relay == events.RelayImpossible { // with a timeline, PostgreSQL answers
			first := ""
			if t.body["host"] == nil {
				first = "set standby_cluster.host with `regent edit-config`, "
			}
			return session.Fail("%[1]s cluster accepts no writes any more, but does not follow the remote: %[2]s\n"+
				"It still serves reads. If the remote has the right data, save what you need, %[4]sand run `regent reinit %[1]s %[3]s`. "+
				"Then reinitialize the other members.", s.Name, m.Stranded, m.Name, first)
		}
		if m.State == "running" && (t.demotes() && m.Role == events.RoleStandbyLeader && m.Relay == "" || !t.demotes() && m.IsPrimary()) {
			s.Printf("%s cluster is successfully %sd\n%s", s.Name, t.verb, memberTable(s, c, listOptions{}))
			if !t.demotes() && m.Archive.On { // no wait for the archive, which may have been lost with the remote
				s.Env.Log.Warn("A restore can lack commits until " + string(m.Name) + " has archived the WAL that the remote had not, " +
					"and its current segment. Check with `regent doctor`, and take a base backup")
			}
			return nil
		}
		now := "cluster is unlocked"
		if c.Leader.Locked() {
			now = "leader role: " + m.Role + ", leader state: " + m.State
		}
		if m.Archive.Last != 0 && m.Archive.Failing != "" {
			now += ", " + m.Archive.Failing
		} else if t.demotes() && m.Stranded != "" {
			now += ", " + m.Stranded
		}
		switch {
		case s.AsPatronictl() && waited%time.Second == 0:
			s.Printf("%s cluster is unlocked: %s, leader role: %s, leader state: %s\n",
				s.Env.Now().Format(time.DateTime), pyfmt.Printed(pyjson.Bool(!c.Leader.Locked())), m.Role, m.State)
		case !s.AsPatronictl() && now != said:
			s.Println(now)
			said = now
		}
		if waited.Seconds() >= float64(t.seconds) {
			return session.Fail("The %s has not ended after %d seconds, and goes on; `regent why` on the leader says what it waits for",
				t.noun, t.seconds)
		}
		if err := routines.Wait(ctx, every); err != nil {
			return err
		}
	}
}
