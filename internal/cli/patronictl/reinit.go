package patronictl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/pgmgr"
)

func reinitCommand(a *session.App) *cobra.Command {
	sel := selection{action: "reinitialize", role: "replica"}
	var fromLeader, wait bool
	cmd := &cobra.Command{
		Use:   "reinit [OPTIONS] CLUSTER_NAME [MEMBER_NAMES]...",
		Short: "Reinitialize cluster member",
		Long:  "Delete the data of standbys, and copy it again.",
		Args:  atLeastCluster,
	}
	f := cmd.Flags()
	f.BoolVar(&sel.force, "force", false, "do not ask for confirmation, and cancel any operation in progress on the member")
	f.BoolVar(&wait, "wait", false, "wait until it is done")
	f.BoolVar(&fromLeader, "from-leader", false, "copy only from the leader")
	cmd.RunE = onMembers(a, func(ctx context.Context, s *session.Session, names []string) error {
		sel.names = names
		return reinit(ctx, s, sel, fromLeader, wait)
	})
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func reinit(ctx context.Context, s *session.Session, sel selection, fromLeader, wait bool) error {
	_, ms, caller, err := prepareCalls(ctx, s, sel)
	if err != nil {
		return err
	}
	var started []session.Member
	for _, m := range ms {
		if wait { // the member key was read before the prompt
			if st, _, ok := s.StatusOf(ctx, caller, m, session.ReplyTimeout); ok {
				m.DataID = cmp.Or(st.Regent.DataID, m.DataID)
			}
		}
		ok, err := reinitOne(ctx, s, caller, m, sel.force, fromLeader)
		if err != nil {
			return err
		}
		if ok {
			started = append(started, m)
		}
	}
	if wait && len(started) > 0 {
		return awaitReinit(ctx, s, caller, started)
	}
	return nil
}

// reinitOne asks one member, and asks the operator whether what it is busy with is to be
// cancelled.
func reinitOne(ctx context.Context, s *session.Session, caller session.Caller, m session.Member, force, fromLeader bool) (bool, error) {
	failed := s.Failed
	for again := force; ; again = true {
		s.Failed = failed // only the last try counts
		body := pyjson.Object()
		body.Set("force", pyjson.Bool(again))
		body.SetFlag("from_leader", fromLeader)
		r := s.Call(ctx, caller, m, http.MethodPost, "reinitialize", []byte(body.JSON()), session.ReplyTimeout)
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		if s.Report(r, m.Name, "reinitialize") {
			return true, nil
		}
		if again || !strings.HasSuffix(strings.TrimSpace(r.Text), restclient.ReplyInProgress) {
			return false, nil
		}
		yes, err := s.Confirm(ctx, "Do you want to cancel it and reinitialize anyway?")
		if err != nil || !yes {
			return false, err
		}
	}
}

// awaitReinit waits until all members run on their new copies. A member that neither runs nor copies has failed and is
// retrying; its reason is printed. A synchronous standby runs on its old data until the leader has released it.
func awaitReinit(ctx context.Context, s *session.Session, caller session.Caller, open []session.Member) error {
	shown, printed := "", map[string]string{}
	progress, explained := map[events.NodeName]time.Time{}, map[events.NodeName]time.Time{}
	var refused error
	for len(open) > 0 {
		if names := session.JoinNames(open); names != shown {
			s.Println("Waiting for reinitialize to complete on: " + names)
			shown = names
		}
		if err := routines.Wait(ctx, time.Second); err != nil {
			return err
		}
		var rest []session.Member
		for _, m := range open {
			st, _, ok := s.StatusOf(ctx, caller, m, session.ReplyTimeout)
			if why := st.Regent.ReinitRefused; why != "" {
				refused = errors.Join(refused, fmt.Errorf("%s keeps its data, because no copy could be made: %s", m.Name, session.Printable(why)))
				continue
			}
			state, why := st.State, st.Regent.Reason
			if !ok || state != "running" || st.Regent.ReinitDue {
				rest = append(rest, m)
				showProgress(s.App, m.Name, st.Regent.Progress, progress)
				failed := state == "stopped" || state == "crashed" || st.Regent.Retrying
				if failed && printed[string(m.Name)] != why {
					printed[string(m.Name)] = why
					s.Printf("%s is %s, and tries again: %s\n", m.Name, state, why)
				} else if !failed && st.Regent.ReinitDue && st.Regent.Progress == nil && why != "" {
					sayNowAndThen(s.App, m.Name, session.Printable(why), explained)
				}
				continue
			}
			if m.DataID != "" && st.Regent.DataID == m.DataID { // as when it has been promoted meanwhile
				refused = errors.Join(refused, fmt.Errorf("%s still runs on its old data: %s", m.Name, session.Printable(why)))
				continue
			}
			if due := st.Regent.RestartDue; due || st.Regent.Phase == "restarting" {
				rest = append(rest, m)
				if text := "waiting for the restart that brings its copies of logical slots"; due && printed[string(m.Name)] != text {
					printed[string(m.Name)] = text
					s.Printf("%s: %s\n", m.Name, text)
				}
				continue
			}
			s.Println("Reinitialize is completed on: " + string(m.Name))
		}
		open = rest
	}
	return refused
}

func showProgress(a *session.App, name events.NodeName, p *pgmgr.Progress, printedAt map[events.NodeName]time.Time) {
	if p != nil && p.Done > 0 {
		sayNowAndThen(a, name, p.String(), printedAt)
	}
}

// sayNowAndThen prints on stderr, because scripts read stdout. printedAt records when that was last done.
func sayNowAndThen(a *session.App, name events.NodeName, text string, printedAt map[events.NodeName]time.Time) {
	if a.Env.Now().Sub(printedAt[name]) < session.ProgressEvery {
		return
	}
	printedAt[name] = a.Env.Now()
	_, _ = fmt.Fprintf(a.Env.Err, "%s: %s\n", name, text) // there is nowhere else to say it
}
