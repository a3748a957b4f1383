package patronictl

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
)

// leaderChange is an operator's request for another primary. A switchover needs a running primary, and a failover
// doesn't.
type leaderChange struct {
	action    string // switchover or failover
	leader    string
	candidate string
	site      string // a switchover is limited to it; for a failover it only narrows the prompt
	scheduled string
	force     bool
	dropSlots bool
	dryRun    bool
}

func switchoverCommand(a *session.App) *cobra.Command {
	m := leaderChange{action: "switchover"}
	cmd := &cobra.Command{
		Use:   "switchover [OPTIONS] [CLUSTER_NAME]",
		Short: "Make a replica the primary, as a planned change",
		Long: "Make a standby the primary while the present primary is running. No acknowledged commit is lost, but clients\n" +
			"are disconnected, and unlogged tables are emptied. The command asks for any value that the options do not give,\n" +
			"and for confirmation.",
		Args: m.checkArgs,
		RunE: cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			if m.dryRun {
				return dryRun(ctx, s, c, m)
			}
			return requestLeaderChange(ctx, s, c, m)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&m.leader, "leader", "", "the current leader's `NAME`")
	f.StringVar(&m.scheduled, "scheduled", "", "`TIME` of the switchover (default: now)")
	f.StringVar(&m.site, "site", "", "promote any healthy member of the site with this `NAME`")
	f.BoolVar(&m.dryRun, "dry-run", false, "say who would be chosen, why, and the outage to expect; change nothing")
	f.BoolVar(&m.dropSlots, "drop-slots", false, "switch over even if the candidate lacks slots; their consumers miss changes")
	leaderChangeFlags(cmd, &m)
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func failoverCommand(a *session.App) *cobra.Command {
	m := leaderChange{action: "failover"}
	cmd := &cobra.Command{
		Use:   "failover [OPTIONS] [CLUSTER_NAME]",
		Short: "Promote a named replica, even if that loses commits",
		Long: "Force the promotion of a standby, whether or not there is a primary. Transactions that the candidate has not\n" +
			"received are lost. If the primary is running, use switchover instead.",
		Args: m.checkArgs,
		RunE: cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			return requestLeaderChange(ctx, s, c, m)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&m.leader, "leader", "", "the current leader's `NAME`; Patroni had it up to 3.x, and its scripts still give it")
	f.StringVar(&m.site, "site", "", "when asking for the candidate, list only the members of the site with this `NAME`")
	leaderChangeFlags(cmd, &m)
	cmdline.TargetFlags(a, cmd)
	// Defined above, so that no error is possible.
	_ = f.MarkHidden("leader")
	_ = f.MarkHidden("primary")
	return cmd
}

func leaderChangeFlags(cmd *cobra.Command, m *leaderChange) {
	cmd.Flags().StringVar(&m.candidate, "candidate", "", "the `NAME` of the member to promote")
	cmd.Flags().BoolVar(&m.force, "force", false, "ask nothing")
	cmd.Flags().StringVar(&m.leader, "primary", "", "the same as --leader")
	cmd.Flags().StringVar(&m.leader, "master", "", "the same as --leader")
	_ = cmd.Flags().MarkHidden("master") // defined above
}

// requestLeaderChange prompts, sends the request, and shows the cluster before and after.
func requestLeaderChange(ctx context.Context, s *session.Session, c session.Cluster, m leaderChange) error {
	s.Println("Current cluster topology")
	s.Printf("%s", memberTable(s, c, listOptions{}))
	if err := completeLeaderChange(ctx, s, c, &m); err != nil {
		return err
	}
	if !m.force {
		demoting := ""
		if c.Leader.Locked() {
			demoting = ", demoting current leader " + string(c.Leader.Name)
		}
		question, aborting := "Are you sure you want to "+m.action+" cluster "+s.Name+demoting+"?", "Aborting "+m.action
		if m.scheduled != "" {
			question = "Are you sure you want to schedule " + m.action + " of cluster " + s.Name + " at " + m.scheduled + demoting + "?"
			aborting = "Aborting scheduled " + m.action
		}
		if err := s.Insist(ctx, question, aborting); err != nil {
			return err
		}
	}
	done, err := sendLeaderChange(ctx, s, c, m)
	if err != nil || !done {
		s.NoteFailure()
		return err
	}
	if c, err = s.View(ctx); err != nil {
		return err
	}
	s.Printf("%s", memberTable(s, c, listOptions{}))
	return nil
}

// completeLeaderChange prompts for what the options left open, and refuses what can't work.
func completeLeaderChange(ctx context.Context, s *session.Session, c session.Cluster, m *leaderChange) error {
	if m.action == "switchover" || m.leader != "" {
		if err := completeLeader(ctx, s, c, m); err != nil {
			return err
		}
	}
	if err := completeCandidate(ctx, s, c, m); err != nil {
		return err
	}
	if m.action == "switchover" {
		err := completeTime(ctx, s, c, m)
		if err == nil {
			warnOfSite(s, c, *m)
			surveyed := surveyWithin(ctx, s, c, time.Second)
			warnOfPoolers(s, surveyed)
			heedPlans(s, surveyed, m)
		}
		return err
	}
	warnOfLoss(s, c, *m)
	warnOfSlots(s, c, *m)
	heedPlans(s, surveyWithin(ctx, s, c, time.Second/4), m) // the leader may be dead, and the cluster down
	if !m.force && c.Synchronous() && c.Sync.Leader != "" && !c.InSync(events.NodeName(m.candidate)) &&
		!strings.EqualFold(string(c.Sync.Leader), m.candidate) && !s.Legacy {
		return s.Insist(ctx, "Are you sure you want to failover to the asynchronous node "+m.candidate+"?", "Aborting "+m.action)
	}
	return nil
}

func completeLeader(ctx context.Context, s *session.Session, c session.Cluster, m *leaderChange) error {
	if !c.Leader.Locked() {
		return session.Fail("This cluster has no leader")
	}
	holder := string(c.Leader.Name)
	switch {
	case m.leader != "":
	case m.force:
		m.leader = holder
	default:
		word := "Primary"
		if c.StandbyCluster() {
			word = "Standby Leader"
		}
		answer, err := s.Ask(ctx, word, holder)
		if err != nil {
			return err
		}
		m.leader = answer
	}
	if m.leader != holder {
		return session.Fail("Member %s is not the leader of cluster %s", m.leader, s.Name)
	}
	return nil
}

func completeCandidate(ctx context.Context, s *session.Session, c session.Cluster, m *leaderChange) error {
	failover := m.leader == ""
	names := session.MemberNames(c.All, func(x session.Member) bool {
		return x.Name != c.Leader.Name && !x.TagBars(failover) && (m.site == "" || x.Site.Same(events.Site(m.site)))
	})
	switch {
	case len(names) == 0 && m.site != "":
		return session.Fail("No candidates found to %s to in site %s: %s", m.action, session.Printable(m.site),
			whyNobodyIn(c, events.Site(m.site)))
	case len(names) == 0:
		return session.Fail("No candidates found to %s to", m.action)
	case m.toSite() != "":
		return checkSite(c, *m, succession.Rules{})
	}
	if m.candidate == "" && !m.force {
		answer, err := s.Ask(ctx, "Candidate "+session.Printable(pyfmt.Printed(pyjson.Strings(names))), "")
		if err != nil {
			return err
		}
		m.candidate = answer
	}
	request := events.FailoverRequest{Leader: events.NodeName(m.leader), Candidate: events.NodeName(m.candidate)}
	able, no := succession.Judge(c.ClusterView, succession.Rules{}, request)
	switch {
	case no == succession.Unnamed || m.site != "" && m.candidate == "":
		return session.Fail("Failover could be performed only to a specific candidate")
	case no == succession.LeadsAlready && s.Legacy && m.action == "switchover":
		return session.Fail("Switchover target and source are the same.")
	case no == succession.LeadsAlready && !s.Legacy:
		return session.Fail("Member %s is already the leader of cluster %s", m.candidate, s.Name)
	case no == "" && (m.candidate == "" || !able[0].TagBars(failover)):
		return nil
	case s.Legacy:
		return session.Fail("Member %s does not exist in cluster %s", m.candidate, s.Name)
	}
	return session.Fail("Member %s does not exist in cluster %s or is tagged as nofailover", m.candidate, s.Name)
}

// completeTime converts the scheduled time to a form that every member reads the same way. It is empty for "now".
func completeTime(ctx context.Context, s *session.Session, c session.Cluster, m *leaderChange) error {
	if m.scheduled == "" && !m.force {
		example := s.Env.Now().Add(time.Hour).Format("2006-01-02T15:04")
		answer, err := s.Ask(ctx, "When should the switchover take place (e.g. "+example+" ) ", "now")
		if err != nil {
			return err
		}
		m.scheduled = answer
	}
	if m.scheduled == "" || m.scheduled == "now" {
		m.scheduled = ""
		return nil
	}
	t, err := s.ParseTime(m.scheduled)
	if err != nil {
		return err
	}
	if c.Paused() {
		return session.Fail("Can't schedule switchover in the paused state")
	}
	m.scheduled = pyfmt.ISOTime(t)
	return nil
}

// body is the request in the REST API's form.
func (m leaderChange) body() []byte {
	v := pyjson.Object()
	v.SetText("leader", m.leader)
	v.SetText("candidate", m.candidate)
	v.SetText("site", string(m.toSite()))
	v.SetText("scheduled_at", m.scheduled)
	v.SetFlag("drop_slots", m.dropSlots)
	return []byte(v.JSON())
}

// title is the action at the beginning of a sentence.
func (m leaderChange) title() string { return strings.ToUpper(m.action[:1]) + m.action[1:] }

// sendLeaderChange sends the request to the leader, or to the candidate if there is no leader. It reports whether there
// is a new state of the cluster to show.
func sendLeaderChange(ctx context.Context, s *session.Session, c session.Cluster, m leaderChange) (bool, error) {
	to, ok := c.Find(c.Leader.Name)
	if !ok {
		to, _ = c.Find(events.NodeName(m.candidate))
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return false, err
	}
	status, reply, err := s.PostAndWatch(ctx, caller, to, m.action, m.body(), session.AnswerTimeout(c))
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(err, session.ErrUnreachable):
		s.Env.Log.Warn("The REST API of " + whom(to) + " can't be reached: " + err.Error())
		s.Env.Log.Warn("Failing over to DCS")
		if to.Name == c.Leader.Name && !errors.As(err, new(*restclient.TLSError)) {
			s.Env.Log.Warn("If " + string(to.Name) + " is dead, its lease has to end first, within ttl; end-lease ends it at once")
		}
		return true, writeRequest(ctx, s, c, m)
	case err != nil:
		// The request was sent, and may be in progress. Repeating it through the store could change the leader a second time.
		s.Printf("%s result unknown, details: %v\n", m.title(), err)
		s.NoteFailure()
		return true, nil
	case status == http.StatusOK || status == http.StatusAccepted:
		s.Println(s.Timestamp() + " " + session.Printable(string(reply)))
		return true, nil
	case status == http.StatusServiceUnavailable && strings.Contains(string(reply), restclient.ReplyStatusUnknown):
		s.Printf("%s result unknown, details: %d, %s\n", m.title(), status, session.Printable(string(reply)))
		return false, nil
	default:
		s.Printf("%s failed, details: %d, %s\n", m.title(), status, session.Printable(config.FitAdvice(s.Config, string(reply))))
		return false, nil
	}
}

func whom(m session.Member) string {
	if m.Name == "" {
		return "a member without a key in the store"
	}
	return "member " + string(m.Name)
}

// writeRequest writes the request to the failover key, where the leader finds it. The write is conditional, so that
// another client's request isn't overwritten unnoticed.
func writeRequest(ctx context.Context, s *session.Session, c session.Cluster, m leaderChange) error {
	if m.toSite() != "" && m.scheduled == "" { // a scheduled request is checked at its time
		if err := checkSite(c, m, currentRules(c)); err != nil {
			return err
		}
	}
	s.Println(s.Timestamp() + " Could not " + m.action + " using Patroni api, falling back to DCS")
	request := events.FailoverRequest{
		Leader: events.NodeName(m.leader), Candidate: events.NodeName(m.candidate), Site: m.toSite(),
		ScheduledAt: m.scheduled, DropSlots: m.dropSlots,
	}
	guard := dcs.Unchanged(dcs.KeyFailover, c.Failover.Version)
	err := s.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{guard},
		Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(request))},
	})
	switch {
	case errors.Is(err, dcs.ErrRefused):
		return session.Fail("Another request was written to the store at the same time. Look at the cluster, then try again")
	case errors.Is(err, dcs.ErrUnknown):
		return session.Fail("It isn't known whether the request reached the store (%v). Look at the cluster before you try again", err)
	case err != nil:
		return session.Fail("Could not write the request to the store: %v", err)
	}
	return nil
}
