package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

func dcsGroup(a *session.App) *cobra.Command {
	g := cmdline.Group(&cobra.Command{
		Use:   "dcs COMMAND [ARGS]...",
		Short: "Migrate a cluster to another DCS",
	})
	g.AddCommand(dcsMoveCommand(a), dcsImportCommand(a))
	return g
}

// moveToStore holds the options of dcs move.
type moveToStore struct {
	to            string // a file with the target's section; empty: regent.dcs_target
	abort, status bool
	force         bool
	timeout       time.Duration
}

func dcsMoveCommand(a *session.App) *cobra.Command {
	o := moveToStore{}
	cmd := &cobra.Command{
		Use:   "move [OPTIONS] [CLUSTER_NAME]",
		Short: "Migrate the running cluster to the DCS in regent.dcs_target",
		Long: "Migrate the running cluster to another DCS, without an outage. First add the new store's section under\n" +
			"regent.dcs_target in every member's file, and reload. The command checks that before it writes anything.\n\n" +
			"If the command is interrupted, the migration continues. Run the command again to watch it. There is no\n" +
			"automatic failover during the migration. If the primary is lost, the members abort the migration first.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error { return migrate(ctx, s, o) }),
	}
	f := cmd.Flags()
	f.StringVar(&o.to, "to", "", "a file with the section of the store to move to (default: regent.dcs_target of the file)")
	f.BoolVar(&o.status, "status", false, "only show which store each member uses, and which files still need changing")
	f.BoolVar(&o.abort, "abort", false, "cancel a migration that has not finished")
	f.BoolVar(&o.force, "force", false, "do not ask for confirmation")
	f.DurationVar(&o.timeout, "wait", time.Minute, "how long to watch the migration; it continues after the command exits")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func migrate(ctx context.Context, s *session.Session, o moveToStore) error {
	s.NoFollow = true
	switch {
	case o.status && o.abort:
		return session.Fail("Only one of --status and --abort can be given")
	case o.status:
		return moveStatus(ctx, s)
	}
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	if o.abort {
		return abortMove(ctx, s, c)
	}
	to, err := moveTarget(s, o.to)
	if err != nil {
		return err
	}
	switch m := c.Move; {
	case (m.Is(events.MoveBoth) || m.Is(events.MoveTarget)) && m.To != stores.Describe(to):
		return session.Fail("A move to %q has begun already. Give that one's section to go on with it, or --abort", m.To)
	case m.Is(events.MoveBoth), m.Is(events.MoveTarget):
		s.Printf("The move to %s has begun already\n", m.To)
		return watchMove(ctx, s, c, m.To, o.timeout)
	case (m.Is(events.MoveIncoming) || m.Is(events.MoveSettled)) && m.To == stores.Describe(to):
		return watchMove(ctx, s, c, m.To, o.timeout) // it is this store
	case m.Is(events.MoveIncoming):
		return session.Fail("This store is the target of a move that has not ended: give the file of the store that is being left")
	}
	if err := mayMove(ctx, s, c, to); err != nil {
		return err
	}
	if !o.force {
		question := fmt.Sprintf("Are you sure you want to move cluster %s to %s?", s.Name, stores.Describe(to))
		if err := s.Insist(ctx, question, "Aborted move"); err != nil {
			return err
		}
	}
	epoch := session.DrawHex(8)
	m := events.StoreMove{Epoch: epoch, Phase: events.MoveBoth, To: stores.Describe(to)}
	for _, member := range c.All {
		m.Members = append(m.Members, member.Name)
	}
	if err := markMove(ctx, s, c, &m); err != nil {
		return err
	}
	s.Printf("The move to %s has begun\n", m.To)
	return watchMove(ctx, s, c, m.To, o.timeout)
}

// moveTarget is the store that the operator wants, as part of this cluster.
func moveTarget(s *session.Session, file string) (*config.Config, error) {
	if file == "" {
		c, ok := s.Config.Target()
		if !ok {
			return nil, session.Fail("Name a file with the target's section by --to, or give a member's file with regent.dcs_target by -c")
		}
		return c, nil
	}
	c, err := config.Load(file, nil)
	if err != nil {
		return nil, err
	}
	to := *c
	to.Scope, to.Namespace = s.Name, s.Config.Namespace
	if len(to.Stores) != 1 {
		return nil, session.Fail("%s must have the section of exactly one store, it has %d", file, len(to.Stores))
	}
	return &to, nil
}

// mayMove checks everything that can be checked before anything is written.
func mayMove(ctx context.Context, s *session.Session, c session.Cluster, to *config.Config) error {
	switch {
	case c.Paused():
		return session.Fail("A cluster in maintenance mode can't be moved: run `regent resume` first")
	case c.Failover.Pending():
		return session.Fail("A switchover or failover is asked for: wait for it, or flush it")
	case !c.Leader.Locked():
		return session.Fail("Nobody leads: a cluster is moved while it runs")
	}
	key := session.DrawHex(16)
	want := stores.Digest(to, key)
	reports, err := targetReports(ctx, s, c, key)
	if err != nil {
		return err
	}
	var wrong []string
	for _, m := range c.All {
		r := reports[m.Name]
		say := func(format string, a ...any) { wrong = append(wrong, string(m.Name)+": "+fmt.Sprintf(format, a...)) }
		switch {
		case m.Regent == "":
			say("is a Patroni, which can't be moved")
		case r.err != "":
			say("doesn't answer: %s", r.err)
		case r.Target == "":
			say("%s; add it, and reload", r.Problem)
		case r.Target != stores.Describe(to):
			say("its regent.dcs_target is %q, not %q", r.Target, stores.Describe(to))
		case r.Digest != want:
			say("its regent.dcs_target has another user, password, token, scope or namespace")
		case strings.HasPrefix(r.InForce, "raft ") && to.Store == "raft":
			say("the embedded store can't be moved to another embedded store")
		case r.InForce == r.Target:
			say("it works on %s already", r.Target)
		case r.InForce != r.File:
			say("its file names %s still, which the cluster has left; change that first", r.File)
		case r.Problem != "":
			say("doesn't reach the target: %s", r.Problem)
		}
	}
	if len(wrong) > 0 {
		return session.Fail("The cluster can't be moved, and nothing was changed:\n  %s", strings.Join(wrong, "\n  "))
	}
	return targetTakes(ctx, s, to)
}

// targetTakes checks that the target doesn't hold another cluster. The members would refuse that too, but later.
func targetTakes(ctx context.Context, s *session.Session, to *config.Config) error {
	from, err := s.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		return fmt.Errorf("read cluster %s: %w", s.Name, err)
	}
	target, err := s.OpenConfig(ctx, to, s.Name)
	if err != nil {
		return err
	}
	defer func() { _ = target.Close() }() // it was only read
	ctx, cancel := context.WithTimeout(ctx, stores.OpenTimeout)
	defer cancel()
	there, err := target.View(ctx, dcs.Linearizable)
	if err != nil {
		return fmt.Errorf("read the target: %w", err)
	}
	if _, err := dcs.CopyMove(from, there, "none"); err != nil {
		return session.Fail("The cluster can't be moved, and nothing was changed: %v", err)
	}
	return nil
}

// markMove changes the migration marker in the config key.
func markMove(ctx context.Context, s *session.Session, c session.Cluster, m *events.StoreMove) error {
	err := s.Commit(ctx, dcs.MarkMove(c.Config, m))
	switch {
	case errors.Is(err, dcs.ErrRefused):
		return session.Fail("The configuration has changed meanwhile; nothing was written. Run the command again")
	case errors.Is(err, dcs.ErrUnknown):
		return session.Fail("It isn't known whether the store took it (%v). Run the command again to continue the move", err)
	case err != nil:
		return session.Fail("Could not write to the store: %v", err)
	}
	return nil
}

func abortMove(ctx context.Context, s *session.Session, c session.Cluster) error {
	switch m := c.Move; {
	case m.Is(events.MoveTarget):
		return session.Fail("The cluster works on %s already: it can only be moved back, by another move", m.To)
	case !m.Is(events.MoveBoth):
		return session.Fail("No move is under way in this store")
	}
	if err := markMove(ctx, s, c, nil); err != nil {
		return err
	}
	s.Println("The move was rolled back; the cluster is where it was")
	return nil
}

// targetReport is a member's answer, or why there is none.
type targetReport struct {
	InForce string `json:"in_force"`
	File    string `json:"file"`
	Epoch   string `json:"epoch"`
	Target  string `json:"target"`
	Digest  string `json:"digest"`
	Problem string `json:"problem"`
	err     string
}

// targetReports asks every member about its target.
func targetReports(ctx context.Context, s *session.Session, c session.Cluster, key string) (map[events.NodeName]targetReport, error) {
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return nil, err
	}
	out := map[events.NodeName]targetReport{}
	// Ask in parallel. The target may be an embedded store of the members, which has no quorum until several have opened
	// it.
	replies := make([]session.Reply, len(c.All))
	var asked sync.WaitGroup
	for i, m := range c.All {
		asked.Go(func() {
			replies[i] = s.Call(ctx, caller, m, http.MethodPost, "dcs-target", []byte(`{"key":"`+key+`"}`), session.ReplyTimeout)
		})
	}
	asked.Wait()
	for i, m := range c.All {
		r := targetReport{}
		if reply := replies[i]; reply.Status != http.StatusOK {
			r.err = fmt.Sprintf("status code=%d, (%s)", reply.Status, reply.Text)
		} else if err := json.Unmarshal([]byte(reply.Text), &r); err != nil {
			r.err = err.Error()
		}
		out[m.Name] = r
	}
	return out, nil
}
