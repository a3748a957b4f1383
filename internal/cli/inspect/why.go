package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/story"
)

// whyOptions are the options of why.
type whyOptions struct {
	at, member string
	details    bool
	dir        func() (string, error)
	given      func() bool // the journal's directory was named
}

// past returns when, or nil if the question is about the present.
func (o whyOptions) past(when time.Time) *time.Time {
	if o.at == "" {
		return nil
	}
	return &when
}

func whyCommand(a *session.App) *cobra.Command {
	o := whyOptions{}
	cmd := &cobra.Command{
		Use:   "why [OPTIONS]",
		Short: "Explain an agent's decision, now or at a time",
		Long: "Say what a member is doing, why, and what you should do, and then show the cluster's health. For a day after\n" +
			"a failover, it also says what caused that, and what was lost.\n\n" +
			"On a terminal the answer is cut to one screen. With --details, or in a pipe, it is complete, and has the\n" +
			"decision: the phase, the rule and its reason, the event that led to it, the rules that were rejected, and the\n" +
			"earlier changes of phase.\n\n" +
			"Without --member, the command asks the agent of the configuration file. If that agent is not running, or if\n" +
			"you give --dir, it reads the journal instead.",
		Args: cmdline.NoArgs,
	}
	f := cmd.Flags()
	f.StringVar(&o.at, "at", "", "the `TIME` to explain: 2026-11-23 03:22:35, 03:22, RFC 3339, or 10m for ten minutes ago; by default now")
	f.StringVarP(&o.member, "member", "m", "", "ask this `MEMBER` of the cluster over its REST API")
	f.BoolVar(&o.details, "details", false, "show everything on a terminal too, with the rejected rules")
	o.dir = journalDirFlag(a, cmd)
	o.given = func() bool { return f.Changed("dir") }
	cmdline.TargetFlags(a, cmd)
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, _ []string) error { return explain(ctx, a, o) })
	return cmd
}

func explain(ctx context.Context, a *session.App, o whyOptions) error {
	when := a.Env.Now()
	if o.at != "" {
		var err error
		if when, err = parseTime(o.at, when); err != nil {
			return err
		}
	}
	if o.member != "" {
		if o.given() {
			return session.Fail("Give either --member or --dir, not both")
		}
		return a.With(ctx, "", func(s *session.Session) error { return explainMember(ctx, s, o, when) })
	}
	var hidden *restclient.TLSError
	if !o.given() {
		answer, err := a.AskOwn(ctx, o.past(when))
		if err == nil {
			printAnswer(a, answer, o, when)
			return nil
		}
		hidden, _ = errors.AsType[*restclient.TLSError](err)
	}
	path, err := o.dir()
	if err != nil {
		return err
	}
	ask := story.Ask
	if o.at == "" {
		ask = story.AskNow
	}
	answer, err := ask(path, when)
	if err != nil {
		return fmt.Errorf("read journal %s: %w", path, err)
	}
	answer = scrub.Messages(secretsOf(a), answer)
	if (o.at == "" || answer.Ends) && !o.given() && answer.Phase != fsm.Stopped {
		answer.Brief = story.Brief{
			What: "The agent doesn't answer. What follows is the end of its journal.",
			Why:  "it doesn't run, or hangs, or can't be reached at restapi.connect_address",
			Do:   "If it is down, start it: a primary without its agent is stopped when its lease ends. `regent list` says who leads.",
		}
		if hidden != nil {
			answer.Brief = story.Brief{
				What: "A TLS error keeps the agent from being asked. What follows is the end of its journal.",
				Why:  hidden.Cause, Do: "To fix it, " + hidden.Remedy + ".",
			}
		}
	}
	if c, err := a.Load(); err == nil {
		answer.Brief.Do = config.FitAdvice(c, answer.Brief.Do)
	}
	printAnswer(a, answer, o, when)
	return nil
}

// printAnswer keeps the answer on one screen of a terminal.
func printAnswer(a *session.App, answer story.Answer, o whyOptions, when time.Time) {
	if a.Env.Terminal && !o.details {
		a.Printf("%s", cmdline.ScreenOf(a, a.Env.Out).Paint(answer.Screen(when.Location())))
		return
	}
	a.Printf("%s", answer.Text(when.Location()))
}

func explainMember(ctx context.Context, s *session.Session, o whyOptions, when time.Time) error {
	c, err := s.Look(ctx)
	if err != nil {
		return err
	}
	m, ok := c.Find(events.NodeName(o.member))
	if !ok {
		return session.Fail("Member %s is not a member of cluster %s", o.member, s.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, restclient.ConnectTimeout+5*time.Second)
	defer cancel()
	answer, err := s.AskMember(s.To(ctx, m.Name), s.Config, m.APIURL, o.past(when))
	if err != nil {
		return fmt.Errorf("ask member %s: %w", o.member, err)
	}
	printAnswer(s.App, answer, o, when)
	return nil
}

// parseTime parses the usual ways to write a time. The default zone is the operator's. Without a date, it means the
// latest such time in the past.
func parseTime(s string, now time.Time) (time.Time, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return now.Add(-d.Abs()), nil
	}
	if text, ok := strings.CutSuffix(s, "d"); ok {
		if days, err := strconv.ParseUint(text, 10, 16); err == nil {
			return now.Add(-time.Duration(days) * 24 * time.Hour), nil
		}
	}
	for _, layout := range []string{
		time.RFC3339, "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04",
		"2006-01-02",
	} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{"15:04:05", "15:04"} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil {
			today := time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), now.Location())
			if today.After(now) {
				today = today.AddDate(0, 0, -1)
			}
			return today, nil
		}
	}
	return time.Time{}, session.Fail("Unable to parse the time %q. "+
		"Write it like 2026-11-23 03:22:35, 03:22, 2026-11-23T03:22:35Z, or 10m for ten minutes ago", s)
}
