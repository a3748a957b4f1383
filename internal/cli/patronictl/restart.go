package patronictl

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/rolling"
	"github.com/pgregent/regent/internal/client/session"
)

// restartOptions is an operator's request that servers are restarted.
type restartOptions struct {
	selection
	any       bool
	pending   bool
	rolling   bool
	resume    bool
	scheduled string
	version   string
	timeout   string
	asked     struct{ scheduled, version bool } // given on the command line
}

func restartCommand(a *session.App) *cobra.Command {
	var o restartOptions
	cmd := &cobra.Command{
		Use:   "restart [OPTIONS] CLUSTER_NAME [MEMBER_NAMES]...",
		Short: "Restart cluster member",
		Long: "Restart PostgreSQL on the named members, or on all of them, one after another. The roles do not change, so the\n" +
			"primary is down while it restarts.\n\n" + rolling.RestartHelp,
		Args: atLeastCluster,
	}
	f := cmd.Flags()
	roleFlag(cmd, &o.role, "members")
	f.BoolVar(&o.any, "any", false, "restart any one of the matching members")
	f.StringVar(&o.scheduled, "scheduled", "", "`TIME` of the restart (default: now)")
	f.StringVar(&o.version, "pg-version", "", "only servers older than this `VERSION`")
	f.BoolVar(&o.pending, "pending", false, "only servers for which a restart is pending")
	f.StringVar(&o.timeout, "timeout", "", "`SECONDS` that a server may take to start")
	f.BoolVar(&o.rolling, "rolling", false, "restart one member at a time, wait until it is healthy, and switch over for the leader")
	f.BoolVar(&o.resume, "resume", false, "continue an interrupted rolling restart")
	f.BoolVar(&o.force, "force", false, "ask nothing")
	cmd.RunE = onMembers(a, func(ctx context.Context, s *session.Session, names []string) error {
		o.action, o.names = "restart", names
		o.asked.scheduled, o.asked.version = f.Changed("scheduled"), f.Changed("pg-version")
		if o.rolling || o.resume {
			return rollingRestart(ctx, s, cmd, o)
		}
		return restart(ctx, s, o)
	})
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// rollingRestart refuses the options that don't go with --rolling or --resume, and runs it.
func rollingRestart(ctx context.Context, s *session.Session, cmd *cobra.Command, o restartOptions) error {
	switch {
	case o.any || o.scheduled != "" && o.scheduled != "now":
		return cmdline.Usage(cmd, "A rolling restart goes with neither --any nor --scheduled.")
	case o.resume && (len(o.names) > 0 || o.role != "" || o.pending || o.version != ""):
		return cmdline.Usage(cmd,
			"--resume takes the members of the restart that was stopped: leave out names, --role, --pending and --pg-version.")
	}
	return rolling.Restart(ctx, s, rolling.RestartOptions{
		Choose: func(ctx context.Context, c session.Cluster) ([]session.Member, error) {
			return chooseMembers(ctx, s, c, o.selection)
		},
		Resume: o.resume, Pending: o.pending, Force: o.force, Version: o.version, Timeout: o.timeout,
		Request: (&restartOptions{timeout: o.timeout}).body(""),
	})
}

// onMembers wraps the work of a command on a cluster and, if they are named, members.
func onMembers(
	a *session.App, work func(ctx context.Context, s *session.Session, names []string) error,
) func(*cobra.Command, []string) error {
	return cmdline.Run(a, func(ctx context.Context, args []string) error {
		return a.With(ctx, args[0], func(s *session.Session) error { return work(ctx, s, args[1:]) })
	})
}

func restart(ctx context.Context, s *session.Session, o restartOptions) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	ms, err := chooseMembers(ctx, s, c, o.selection)
	if err != nil {
		return err
	}
	at, err := restartTime(ctx, s, o)
	if err != nil {
		return err
	}
	if o.pending && at == "" && !s.Legacy { // for a scheduled restart, each member checks that itself
		if ms = session.Those(ms, func(m session.Member) bool { return m.PendingRestart }); len(ms) == 0 {
			s.Println("No member waits for a restart")
			return nil
		}
	}
	body, err := completeRestart(ctx, s, c, &o, ms, at)
	if err != nil {
		return err
	}
	if o.any && len(ms) > 1 {
		// Any member will do, and the clock is random enough.
		i := int(uint64(s.Env.Now().UnixNano()) % uint64(len(ms)))
		ms = ms[i : i+1]
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	waitLimit := 10 * time.Minute
	if at != "" {
		waitLimit = session.ReplyTimeout
	}
	if at == "" {
		ms = c.LeaderLast(ms)
	}
	return restartEach(ctx, s, caller, ms, body, waitLimit, at != "" && o.force)
}

// restartEach restarts the members one after another. With again, it first cancels a member's scheduled restart.
func restartEach(
	ctx context.Context, s *session.Session, caller session.Caller, ms []session.Member, body []byte, waitLimit time.Duration,
	reschedule bool,
) error {
	for i, m := range ms {
		if reschedule && m.RestartSchedule() != "" {
			s.Report(s.Call(ctx, caller, m, http.MethodDelete, "restart", nil, session.ReplyTimeout), m.Name, "flush scheduled restart")
		}
		r := session.ReplyOf(s.PostAndWatch(ctx, caller, m, "restart", body, waitLimit))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch r.Status {
		case http.StatusOK:
			s.Printf("Success: restart on member %s\n", m.Name)
		case http.StatusAccepted:
			s.Printf("Success: restart scheduled on member %s\n", m.Name)
		case http.StatusConflict:
			s.Printf("Failed: another restart is already scheduled on member %s\n", m.Name)
			s.NoteFailure()
		default:
			taken := s.Report(r, m.Name, "restart")
			if left := ms[i+1:]; !taken && strings.Contains(r.Text, restclient.ReplyRestartFailed) && len(left) > 0 {
				// A setting of the dynamic configuration may be the reason, and the leader would not come back either.
				s.Printf("Not restarted: %s, because the PostgreSQL of %s didn't come back: see its log, or name the others alone\n",
					session.JoinNames(left), m.Name)
				return nil
			}
		}
	}
	return nil
}

// restartTime is when the restart is scheduled for, empty for now; it asks if no option says so.
func restartTime(ctx context.Context, s *session.Session, o restartOptions) (string, error) {
	if !o.asked.scheduled && !o.force {
		example := s.Env.Now().Add(time.Hour).Format("2006-01-02T15:04")
		var err error
		if o.scheduled, err = s.Ask(ctx, "When should the restart take place (e.g. "+example+") ", "now"); err != nil {
			return "", err
		}
	}
	if o.scheduled == "" || o.scheduled == "now" {
		return "", nil
	}
	t, err := s.ParseTime(o.scheduled)
	if err != nil {
		return "", err
	}
	return pyfmt.ISOTime(t), nil
}

// completeRestart asks for what else the options leave open, and makes the request.
func completeRestart(
	ctx context.Context, s *session.Session, c session.Cluster, o *restartOptions, ms []session.Member, at string,
) (body []byte, err error) {
	if !o.force {
		if err := confirmMembers(ctx, s, ms, "restart", strings.Replace(at, "T", " ", 1)); err != nil {
			return nil, err
		}
		if o.pending && at != "" && !s.Legacy {
			if err := s.Insist(ctx, "The nodes needing a restart will be identified at the scheduled time, and might be different "+
				"from the ones showing pending restart right now. Is this fine?", "Aborted scheduled restart"); err != nil {
				return nil, err
			}
		}
	}
	if !o.asked.version && !o.force {
		if o.version, err = s.Ask(ctx, "Restart if the PostgreSQL version is less than provided (e.g. 9.5.2) ", ""); err != nil {
			return nil, err
		}
	}
	if o.version != "" && !regexp.MustCompile(`^\d+(\.\d+){1,2}$`).MatchString(o.version) {
		return nil, session.Fail("Invalid PostgreSQL version format: X.Y or X.Y.Z is accepted: %s", o.version)
	}
	if at != "" && c.Paused() {
		return nil, session.Fail("Can't schedule restart in the paused state")
	}
	return o.body(at), nil
}

// body is the request in the REST API's form.
func (o *restartOptions) body(at string) []byte {
	v := pyjson.Object()
	v.SetFlag("restart_pending", o.pending)
	v.SetText("postgres_version", o.version)
	v.SetText("schedule", at)
	v.SetText("timeout", o.timeout)
	return []byte(v.JSON())
}

func reloadCommand(a *session.App) *cobra.Command {
	sel := selection{action: "reload"}
	cmd := &cobra.Command{
		Use:   "reload [OPTIONS] CLUSTER_NAME [MEMBER_NAMES]...",
		Short: "Reload cluster member configuration",
		Long:  "Make members read their configuration file again, as SIGHUP does.",
		Args:  atLeastCluster,
	}
	roleFlag(cmd, &sel.role, "members")
	cmd.Flags().BoolVar(&sel.force, "force", false, "ask nothing")
	cmd.RunE = onMembers(a, func(ctx context.Context, s *session.Session, names []string) error {
		sel.names = names
		return reload(ctx, s, sel)
	})
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func reload(ctx context.Context, s *session.Session, sel selection) error {
	c, ms, caller, err := prepareCalls(ctx, s, sel)
	if err != nil {
		return err
	}
	for _, m := range ms {
		switch r := s.Call(ctx, caller, m, http.MethodPost, "reload", nil, session.ReplyTimeout); r.Status {
		case http.StatusOK:
			s.Printf("No changes to apply on member %s\n", m.Name)
		case http.StatusAccepted:
			s.Printf("Reload request received for member %s and will be processed within %v seconds\n", m.Name, c.LoopWait().Seconds())
			if _, settings, waits := strings.Cut(r.Text, restclient.ReplyAwaitsAgentRestart); waits {
				s.Printf("Warning: the agent of %s must restart to apply %s. Run `regent upgrade --rolling`\n", m.Name, settings)
			}
		default:
			s.Report(r, m.Name, "reload")
		}
	}
	return ctx.Err()
}

// prepareCalls names the members, asks for confirmation, and gets ready to call them.
func prepareCalls(
	ctx context.Context, s *session.Session, sel selection,
) (c session.Cluster, ms []session.Member, caller session.Caller, err error) {
	if c, err = s.View(ctx); err != nil {
		return c, nil, nil, err
	}
	if ms, err = chooseMembers(ctx, s, c, sel); err != nil {
		return c, nil, nil, err
	}
	if !sel.force {
		if err := confirmMembers(ctx, s, ms, sel.action, ""); err != nil {
			return c, nil, nil, err
		}
	}
	caller, err = s.Env.Dial(s.Config.Ctl)
	return c, ms, caller, err
}

func flushCommand(a *session.App) *cobra.Command {
	sel := selection{action: "flush"}
	cmd := &cobra.Command{
		Use:   "flush [OPTIONS] CLUSTER_NAME [MEMBER_NAMES]... {restart|switchover}",
		Short: "Discard scheduled events",
		Long:  "Cancel the members' scheduled restarts, or the cluster's scheduled switchover.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cmdline.Usage(cmd, "Missing argument '{restart|switchover}'. Choose from:\n\trestart,\n\tswitchover")
			}
			if last := args[len(args)-1]; last != "restart" && last != "switchover" {
				return cmdline.Usage(cmd, "Invalid value for '{restart|switchover}': '%s' is not one of 'restart', 'switchover'.", last)
			}
			return nil
		},
	}
	roleFlag(cmd, &sel.role, "members")
	cmd.Flags().BoolVar(&sel.force, "force", false, "ask nothing")
	cmd.RunE = onMembers(a, func(ctx context.Context, s *session.Session, args []string) error {
		what := args[len(args)-1]
		sel.names = args[:len(args)-1]
		if what == "switchover" {
			return flushSwitchover(ctx, s)
		}
		return flushRestarts(ctx, s, sel)
	})
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func flushRestarts(ctx context.Context, s *session.Session, sel selection) error {
	_, ms, caller, err := prepareCalls(ctx, s, sel)
	if err != nil {
		return err
	}
	for _, m := range ms {
		if m.RestartSchedule() == "" {
			s.Printf("No scheduled restart for member %s\n", m.Name)
			continue
		}
		s.Report(s.Call(ctx, caller, m, http.MethodDelete, "restart", nil, session.ReplyTimeout), m.Name, "flush scheduled restart")
	}
	return ctx.Err()
}

func flushSwitchover(ctx context.Context, s *session.Session) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	if !c.Failover.Pending() || c.Failover.ScheduledAt == "" {
		s.Println("No pending scheduled switchover")
		return nil
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	for _, m := range c.LeaderFirst() {
		switch r := s.Call(ctx, caller, m, http.MethodDelete, "switchover", nil, session.ReplyTimeout); r.Status {
		case http.StatusOK:
			s.Println("Success: " + r.Text)
			return nil
		case http.StatusNotFound:
			s.Println("Failed: " + r.Text)
			s.NoteFailure()
			return nil
		default:
			s.Env.Log.Warn("Failing to flush the switchover through member " + string(m.Name) + ": " + r.Text)
		}
	}
	s.Env.Log.Warn("Failing over to DCS")
	s.Println(s.Timestamp() + " Could not find any accessible member of cluster " + s.Name)
	err = s.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{{Key: dcs.KeyFailover, Version: c.Failover.Version}},
		Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{}))},
	})
	if errors.Is(err, dcs.ErrRefused) {
		return session.Fail("The scheduled switchover was changed at the same time. Look at the cluster, then try again")
	}
	return err
}
