package inspect

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/explain/web"
	"github.com/pgregent/regent/internal/health"
)

// inquiry holds the options that select a part of a cluster's history.
type inquiry struct {
	since, until string
	dirs         []string
}

func incidentCommand(a *session.App) *cobra.Command {
	var q inquiry
	var format, output string
	cmd := &cobra.Command{
		Use:   "incident [OPTIONS] [CLUSTER_NAME]",
		Short: "Report what happened in the cluster, and what it cost",
		Long: "Write a report from the journals of all members. For each outage it shows the duration, the cause, any lost\n" +
			"WAL and where a copy of it is, and all decisions with their reasons. Times are by each member's own clock.\n\n" +
			"The members are asked through their REST API. If the DCS is down, the command asks the members that this\n" +
			"host's journal knows. For a member whose agent is down, give a copy of its journal with --dir.",
		Example: "  regent incident --since 03:00\n  regent incident --since 12h --until 11h -o night.html",
		Args:    cmdline.AtMostOneArg,
	}
	f := cmd.Flags()
	f.StringVar(&q.since, "since", "24h", "from this `TIME` on: 2026-11-23 03:22:35, 03:22, RFC 3339, or 10m for ten minutes ago")
	f.StringVar(&q.until, "until", "", "up to this `TIME`; by default now")
	f.StringArrayVar(&q.dirs, "dir", nil, "also read the journal in this `DIRECTORY`; may be repeated")
	cmdline.FormatFlag(cmd, &format,
		"markdown, or html with a timeline of the roles (default: by the extension of the output file)", "markdown", "html")
	f.StringVarP(&output, "output", "o", "", "write to this `FILE`")
	cmdline.TargetFlags(a, cmd)
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, args []string) error {
		w, err := findSources(ctx, a, strings.Join(args, ""))
		if err != nil {
			return err
		}
		report, err := w.report(ctx, q)
		if err != nil {
			return err
		}
		text := []byte(session.Printable(report.Markdown()))
		if format == "html" || format == "" && strings.HasPrefix(strings.ToLower(filepath.Ext(output)), ".htm") {
			if text, err = report.HTML(); err != nil {
				return err
			}
		}
		if output == "" {
			a.Printf("%s", text)
			return nil
		}
		if err := os.WriteFile(output, text, 0o644); err != nil {
			return session.Fail("%s can't be written: %v", output, reasonOf(err))
		}
		a.Printf("%s The report is in %s\n", report.Summary(), output)
		return nil
	})
	return cmd
}

// sources are the members and the journal that know a cluster's history. They are found with or without the store.
type sources struct {
	app     *session.App
	cfg     *config.Config
	scope   string
	caller  session.Caller
	members []events.Member
	// journal is the journal directory of this host's member, or "" if this host has no member of this cluster.
	journal string
	view    events.ClusterView
	// noView is why the store could not be read.
	noView error
}

func findSources(ctx context.Context, a *session.App, scope string) (*sources, error) {
	c, err := a.Load()
	if err != nil {
		return nil, err
	}
	w := &sources{app: a, cfg: c, scope: cmp.Or(scope, c.Scope, "the cluster")}
	if w.caller, err = a.Env.Dial(c.Ctl); err != nil {
		return nil, err
	}
	s, err := a.Open(ctx, scope)
	w.noView = err
	if err == nil {
		defer s.Close()
		found, err := s.Look(ctx)
		w.view, w.members, w.noView = found.ClusterView, slices.Clone(found.Members), err
	}
	if last, ok := story.LastState(c.Regent.JournalDir); ok && last.Scope == w.scope {
		w.journal = c.Regent.JournalDir
		for _, m := range append(last.Peers(), last.Member()) {
			if _, known := w.view.Member(m.Name); !known {
				w.members = append(w.members, m)
			}
		}
	}
	return w, nil
}

// get requests a document from a member, and returns the body whatever the status.
func (w *sources) get(ctx context.Context, m events.Member, path, query string) ([]byte, error) {
	target, err := session.Endpoint(m.APIURL, path)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, session.ReplyTimeout)
	defer cancel()
	_, answer, err := w.caller.Call(restclient.ToMember(restclient.ToCluster(ctx, w.scope, nil), m.Name), http.MethodGet, target+query, nil)
	return answer, err
}

func (w *sources) report(ctx context.Context, q inquiry) (web.Report, error) {
	now := w.app.Env.Now()
	since, err := parseTime(q.since, now)
	if err != nil {
		return web.Report{}, err
	}
	until, err := parseTime(cmp.Or(q.until, "0s"), now)
	if err != nil {
		return web.Report{}, err
	}
	if until = until.In(now.Location()); until.After(now) {
		until = now
	}
	if !since.Before(until) {
		return web.Report{}, session.Fail("--since must be before --until, and in the past")
	}
	reports := w.app.Survey(restclient.ToCluster(ctx, w.scope, nil), w.cfg, w.members)
	accounts := w.ask(ctx, since, until, reports)
	for _, dir := range slices.DeleteFunc(append(q.dirs, w.journal), func(dir string) bool { return dir == "" }) {
		last, ok := story.LastState(dir)
		if !ok {
			return web.Report{}, session.Fail("%s holds no journal that can be read", dir)
		}
		if slices.ContainsFunc(accounts, func(a chronicle.Account) bool { return a.Member == last.Self && a.Silent == "" }) {
			continue
		}
		book := chronicle.Open(dir)
		book.Hide(secretsOf(w.app))
		read, err := book.Account(since, until, nil)
		if err != nil {
			return web.Report{}, err
		}
		read.Member = last.Self
		accounts = append(slices.DeleteFunc(accounts, func(a chronicle.Account) bool { return a.Member == last.Self }), read)
	}
	h := chronicle.Merge(since, until, accounts)
	if !slices.ContainsFunc(accounts, func(a chronicle.Account) bool { return a.Silent == "" }) {
		return web.Report{}, cmp.Or(ctx.Err(), w.noView, session.Fail("No member of %s can report what happened. %s",
			w.scope, strings.Join(h.Doubts(), " ")))
	}
	report := web.ReportOf(w.scope, h)
	if reports != nil && until.Equal(now) {
		c := restclient.Surveyed(w.scope, w.view, slices.DeleteFunc(reports, w.isGone))
		if w.noView != nil {
			c.StoreError = w.noView.Error()
		}
		report.Health = new(health.Assess(c))
	}
	return report, ctx.Err()
}

// isGone reports whether only this host's journal remembers the member. If the member were still expected, the others
// would report it.
func (w *sources) isGone(r health.Report) bool {
	_, listed := w.view.Member(r.Member)
	return r.Unreachable != "" && w.noView == nil && !listed
}

// tellAfter is how long the command waits for a member before it prints a warning.
const tellAfter = 3 * time.Second

// ask collects the members' accounts. It gives them a long time to read their journals, except for members that didn't
// even send a report.
func (w *sources) ask(ctx context.Context, since, until time.Time, reports []health.Report) []chronicle.Account {
	query := fmt.Sprintf("?since=%s&until=%s", since.UTC().Format(time.RFC3339Nano), until.UTC().Format(time.RFC3339Nano))
	accounts := make([]chronicle.Account, len(w.members))
	var asking sync.WaitGroup
	for i, m := range w.members {
		if reports != nil && reports[i].Unreachable != "" {
			accounts[i] = chronicle.Account{Member: m.Name, Silent: reports[i].Unreachable}
			continue
		}
		asking.Go(func() {
			asked := w.app.Env.Now()
			slow := time.AfterFunc(tellAfter, func() {
				w.app.Env.Log.Warn(fmt.Sprintf("%s hasn't answered yet; it has %s in all", session.Printable(string(m.Name)), session.ReplyTimeout))
			})
			defer slow.Stop()
			answer, err := w.get(ctx, m, "chronicle", query)
			if err == nil {
				accounts[i], err = chronicle.Decode(m.Name, answer, asked, w.app.Env.Now())
			}
			if err != nil {
				accounts[i] = chronicle.Account{Member: m.Name, Silent: chronicle.Silence(err)}
			}
		})
	}
	asking.Wait()
	return accounts
}
