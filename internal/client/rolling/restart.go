package rolling

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
)

// RestartHelp is the part of the help of restart that describes --rolling.
const RestartHelp = "With --rolling, each standby must stream and catch up within --timeout (300 seconds) before the next one is\n" +
	"restarted. The leader is restarted last, by a switchover, and stays a standby. The command stops at the first\n" +
	"member that does not become healthy. After that, or after Ctrl-C, continue with --resume from any host.\n" +
	"Members that you did not name need not be healthy."

// RestartOptions say which members a rolling restart takes, and how.
type RestartOptions struct {
	// Choose returns the members that the operator means. It is not called with Resume.
	Choose func(context.Context, session.Cluster) ([]session.Member, error)
	// Resume continues the rolling restart that was stopped.
	Resume bool
	// Pending leaves out the members that don't wait for a restart.
	Pending bool
	// Force skips the confirmation.
	Force bool
	// Version and Timeout are --pg-version and --timeout as they were typed.
	Version, Timeout string
	// Request is the body of each POST /restart.
	Request []byte
}

// Restart restarts members one by one, the leader last and by a switchover.
func Restart(ctx context.Context, s *session.Session, o RestartOptions) error {
	r, err := newRoll(s, o.Timeout)
	if err != nil {
		return err
	}
	plan, now, err := r.planRestart(ctx, o)
	if err != nil {
		return err
	}
	left := plan.left(now)
	if len(left) == 0 && !o.Resume {
		s.Println("No member waits for a restart")
		return nil
	}
	if err := r.awaitStartable(ctx, left); err != nil {
		return session.Fail("%v. Nothing was restarted", err)
	}
	if err := r.announce(now, left); err != nil {
		return err
	}
	r.warnOfPlans(ctx, now, left)
	if err := r.confirm(ctx, o.Force || len(left) == 0, "restart"); err != nil {
		return err
	}
	if err := plan.save(ctx, s.Store); err != nil {
		return err
	}
	if err := r.restartAll(ctx, plan, o.Request); err != nil {
		s.Printf("Stopped. To continue: %s restart %s --resume\n", s.Env.Program, s.Name)
		return err
	}
	return nil
}

// planRestart waits until the cluster is healthy, and chooses the members to restart.
func (r *roll) planRestart(ctx context.Context, o RestartOptions) (plan *restartPlan, now round, err error) {
	older, err := versionNumber(o.Version)
	if err != nil {
		return nil, now, err
	}
	if plan, err = loadRestartPlan(ctx, r.Store); err != nil {
		return nil, now, err
	}
	if o.Resume {
		if r.names = plan.names(); len(r.names) == 0 {
			return nil, now, session.Fail("Cluster %s has no rolling restart to resume", r.Name)
		}
		now, err = r.awaitHealth(ctx, r.timeout)
		return plan, now, err
	}
	c, err := r.View(ctx)
	if err != nil {
		return nil, now, err
	}
	chosen, err := o.Choose(ctx, c)
	if err != nil {
		return nil, now, err
	}
	r.names = session.MemberNames(chosen, func(session.Member) bool { return true })
	if now, err = r.awaitHealth(ctx, min(startTimeout, r.timeout)); err != nil {
		return nil, now, session.Fail("%v. Nothing was restarted", err)
	}
	if len(plan.Started) > 0 {
		r.Println("An earlier rolling restart is unfinished. This one replaces it; --resume would continue it instead.")
	}
	plan.Started = map[events.NodeName]string{}
	for _, name := range r.names {
		if v := now.of[name]; (!o.Pending || v.PendingRestart) && (older == 0 || v.ServerVersion < older) {
			plan.Started[name] = v.Started
		}
	}
	return plan, now, nil
}

// versionNumber is PostgreSQL's number for a version; 0 for none.
func versionNumber(text string) (int, error) {
	if text == "" {
		return 0, nil
	}
	parts, number := strings.Split(text, "."), 0
	if len(parts) == 2 {
		parts = slices.Insert(parts, 1, "0")
	}
	for _, part := range parts {
		n, err := strconv.ParseUint(part, 10, 8)
		if err != nil || len(parts) != 3 {
			return 0, session.Fail("Invalid PostgreSQL version format: X.Y or X.Y.Z is accepted: %s", text)
		}
		number = number*100 + int(n)
	}
	return max(number, 1), nil
}

// announce says what will be done, or refuses what would fail at the last step.
func (r *roll) announce(now round, left []session.Member) error {
	var steps []string
	for _, m := range left {
		if m.Name != now.Leader.Name {
			steps = append(steps, "restart "+string(m.Name))
			continue
		}
		if len(now.successors(r.names)) == 0 {
			return session.Fail(
				"No member can take over from the leader %s. Nothing was restarted; without --rolling the leader is restarted in place", m.Name)
		}
		if name := LoweredLimit(m); name != "" {
			return session.Fail("A standby can't run with a lower %s than its primary, so a switchover can't apply the new value. "+
				"Nothing was restarted: restart %s without --rolling first, then the others", name, m.Name)
		}
		steps = append(steps, "switch over from "+string(m.Name)+", which restarts it and empties unlogged tables")
	}
	if len(steps) > 0 {
		r.Println("Plan: " + strings.Join(steps, "; "))
	}
	if warning := now.soleStandbyWarning(left); warning != "" {
		r.Println(warning)
	}
	return nil
}

// Limits are the parameters that must be at least as high on standbys as on the primary.
var Limits = []string{
	"max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions", "max_locks_per_transaction",
}

// LoweredLimit returns one of the Limits whose decrease is pending.
func LoweredLimit(m session.Member) string {
	for _, name := range Limits {
		change := m.Doc.Get("pending_restart_reason").Get(name)
		from, errFrom := strconv.Atoi(change.Get("old_value").Text())
		to, errTo := strconv.Atoi(change.Get("new_value").Text())
		if errFrom == nil && errTo == nil && to < from {
			return name
		}
	}
	return ""
}

// successors returns the members that could become the leader, the best first.
func (n round) successors(restarted []events.NodeName) []succession.RollingMember {
	var others []succession.RollingMember
	leader, _ := n.Find(n.Leader.Name)
	for _, m := range n.All {
		if m.Name != n.Leader.Name && n.siteAllows(m) {
			others = append(others, succession.RollingMember{
				Key: m.Member, Healthy: n.problem(m.Name, 0) == "", InSync: n.InSync(m.Name), Restarted: slices.Contains(restarted, m.Name),
				Local: leader.Site.Same(m.Site),
			})
		}
	}
	return succession.RollingSuccessors(others, n.Synchronous())
}

// restartAll chooses each step from the current state of the cluster, since the leader may change meanwhile.
func (r *roll) restartAll(ctx context.Context, plan *restartPlan, body []byte) error {
	now, err := r.awaitHealth(ctx, r.timeout) // the operator may have taken time to answer
	if err != nil {
		return err
	}
	for left := plan.left(now); len(left) > 0; left = plan.left(now) {
		if err := r.awaitStartable(ctx, left[:1]); err != nil {
			return err
		}
		if err := plan.stands(ctx, r.Store); err != nil {
			return err
		}
		m, began := left[0], time.Now()
		if m.Name == now.Leader.Name {
			err = r.stepDown(ctx, m)
		} else {
			r.Printf("Restarting %s\n", m.Name)
			if reply := session.ReplyOf(r.PostAndWatch(ctx, r.caller, m, "restart", body, r.timeout+2*time.Minute)); reply.Status != http.StatusOK {
				err = session.Fail("%s did not confirm its restart (%s): see its log", m.Name, reply)
			}
		}
		if err != nil {
			return err
		}
		if now, err = r.awaitHealth(ctx, r.timeout); err != nil {
			return err
		}
		r.Printf("%s is healthy again after %.1f s\n", m.Name, time.Since(began).Seconds())
	}
	if err := plan.remove(ctx, r.Store); err != nil {
		return err
	}
	for _, name := range plan.names() {
		if now.of[name].PendingRestart {
			r.Printf("%s still has parameters that wait for a restart\n", name)
		}
	}
	r.Printf("Success: rolling restart of cluster %s; %s leads\n", r.Name, now.Leader.Name)
	return nil
}

// stepDown switches over. It retries if the request is refused, because a standby that was just restarted takes a
// moment to become synchronous.
func (r *roll) stepDown(ctx context.Context, leader session.Member) error {
	r.Printf("Switching over from %s\n", leader.Name)
	warned := ""
	return r.retry(ctx, r.timeout, func() (string, error) {
		now, err := r.makeRound(ctx)
		if err != nil || now.Leader.Name != leader.Name {
			return "", err
		}
		next := now.successors(r.names)
		if len(next) == 0 || now.Synchronous() && !next[0].InSync {
			return "no member can take over from the leader", nil
		}
		candidate, warning := r.upToDate(ctx, now, next)
		if warning != warned {
			r.Errorf("%s", warning)
			warned = warning
		}
		request := pyjson.Object()
		request.Set("leader", pyjson.String(string(leader.Name)))
		request.Set("candidate", pyjson.String(string(candidate)))
		reply := session.ReplyOf(r.PostAndWatch(ctx, r.caller, leader, "switchover", []byte(request.JSON()), session.AnswerTimeout(now.Cluster)))
		switch reply.Status {
		case http.StatusOK:
			r.Println(reply.Text)
			return "", nil
		case http.StatusPreconditionFailed:
			return reply.Text, nil
		default:
			return "", session.Fail("%s did not confirm the switchover (%s)", leader.Name, reply)
		}
	})
}
