package patronictl

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
)

func historyCommand(a *session.App) *cobra.Command {
	format := "pretty"
	cmd := &cobra.Command{
		Use:   "history [OPTIONS] [CLUSTER_NAME]",
		Short: "Show the history of failovers/switchovers",
		Long:  "Show each change of the primary: the timeline, where it ended, and who became the next leader.",
		Args:  cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error {
			c, err := s.Look(ctx)
			if err != nil {
				return err
			}
			a.Printf("%s", historyText(c.History.Lines, format))
			return nil
		}),
	}
	cmdline.FormatFlag(cmd, &format, "output format: pretty, tsv, json or yaml", formats()...)
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func historyText(lines []events.HistoryLine, format string) string {
	var rows [][]pyjson.Value
	for _, l := range lines {
		rows = append(rows, []pyjson.Value{
			pyjson.Uint(uint64(l.Timeline)), pyjson.Uint(uint64(l.LSN)), pyjson.String(l.Reason),
			pyjson.String(l.Timestamp), pyjson.String(string(l.NewLeader)),
		})
	}
	head := []string{"TL", "LSN", "Reason", "Timestamp", "New Leader"}
	return grid(session.Table{Header: head, Right: []bool{true, true, false, false, false}}, rows, format, "\t")
}

// grid prints rows below the header of t, in one of the formats.
func grid(t session.Table, rows [][]pyjson.Value, format, delimiter string) string {
	var objects []pyjson.Value
	for _, cells := range rows {
		row, object := make([]string, len(cells)), pyjson.Object()
		for i, cell := range cells {
			row[i] = pyfmt.Printed(cell)
			object.Set(t.Header[i], cell)
		}
		t.Rows, objects = append(t.Rows, row), append(objects, object)
	}
	switch format {
	case "json":
		return pyjson.List(objects...).JSON() + "\n"
	case "yaml", "yml":
		return pyfmt.YAML(pyjson.List(objects...)) + "\n"
	case "tsv":
		var b strings.Builder
		for _, row := range append([][]string{t.Header}, t.Rows...) {
			b.WriteString(strings.Join(row, delimiter) + "\n")
		}
		return b.String()
	}
	return t.String()
}

func showConfigCommand(a *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show-config [OPTIONS] [CLUSTER_NAME]",
		Short: "Show cluster configuration",
		Long:  "Show the dynamic configuration, which all members share, as YAML.",
		Args:  cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error {
			c, err := s.Look(ctx)
			if err != nil {
				return err
			}
			if c.Dynamic.IsObject() {
				a.Printf("%s\n", pyfmt.YAML(withRecord(c.Dynamic, pyjson.Value{})))
			}
			return nil
		}),
	}
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func dsnCommand(a *session.App) *cobra.Command {
	var role, name string
	cmd := &cobra.Command{
		Use:   "dsn [OPTIONS] [CLUSTER_NAME]",
		Short: "Print the host and port of the leader, or of another member",
		Args:  cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error {
			if role != "" && name != "" {
				return session.Fail("--role and --member are mutually exclusive options")
			}
			c, err := s.Look(ctx)
			if err != nil {
				return err
			}
			if m, ok := memberToConnect(c, name, role); ok {
				a.Printf("host=%s port=%d\n", m.Host, m.Port)
				return nil
			}
			return session.Fail("Can not find a suitable member")
		}),
	}
	roleFlag(cmd, &role, "the first member")
	cmd.Flags().StringVarP(&name, "member", "m", "", "the member of this `NAME`")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// memberToConnect is the member to connect to: that of the name if there is one, else the first with the role.
func memberToConnect(c session.Cluster, name, role string) (session.Member, bool) {
	for _, m := range c.All {
		if m.Host != "" && (name != "" && string(m.Name) == name || name == "" && hasRole(c, m, role)) {
			return m, true
		}
	}
	return session.Member{}, false
}

// hasRole tells whether a member has a role; no role means the leader.
func hasRole(c session.Cluster, m session.Member, role string) bool {
	leads := m.Name == c.Leader.Name
	switch role {
	case "", "leader":
		return leads
	case "primary", "master":
		return leads && !c.StandbyCluster()
	case "standby-leader":
		return leads && c.StandbyCluster()
	case "replica", "standby":
		return !leads
	default:
		return true
	}
}

func versionCommand(a *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version [OPTIONS] [CLUSTER_NAME] [MEMBER_NAMES]...",
		Short: "Show the version of this command, or of a cluster's members",
		Long: "Print this binary's version. With a cluster's name, also print for each member the versions of Regent and\n" +
			"PostgreSQL, and the version of Patroni that it is compatible with.",
		RunE: cmdline.Run(a, func(ctx context.Context, args []string) error {
			own := a.Env.Version
			if a.AsPatronictl() {
				own = fsm.PatroniVersion // scripts compare it
			}
			a.Println(a.Env.Program + " version " + own)
			if len(args) == 0 {
				return nil
			}
			return a.With(ctx, args[0], func(s *session.Session) error { return showVersions(ctx, s, args[1:]) })
		}),
	}
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func showVersions(ctx context.Context, s *session.Session, only []string) error {
	c, err := s.Look(ctx)
	if err != nil {
		return err
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	for _, name := range only {
		if _, ok := c.Find(events.NodeName(name)); !ok && !s.AsPatronictl() {
			return session.Fail("%s is not a member of cluster", name)
		}
	}
	s.Println("")
	for _, m := range c.All {
		if len(only) > 0 && !slices.Contains(only, string(m.Name)) {
			continue
		}
		text, err := askVersion(s.To(ctx, m.Name), caller, m)
		if err != nil {
			text = fmt.Sprintf("failed to get version: %v", err)
			s.NoteFailure()
		}
		s.Printf("%s: %s\n", m.Name, text)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func askVersion(ctx context.Context, caller session.Caller, m session.Member) (string, error) {
	target, err := session.Endpoint(m.APIURL, "patroni")
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, restclient.ConnectTimeout+5*time.Second)
	defer cancel()
	_, reply, err := caller.Call(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", err
	}
	st, err := restclient.ParseStatus(reply)
	if err == nil {
		err = st.CheckSender(ctx)
	}
	if err != nil {
		return "", err
	}
	text := "Patroni " + st.Patroni.Version
	if st.ServerVersion > 0 {
		text += " PostgreSQL " + serverVersion(st.ServerVersion)
	}
	if m.Regent != "" {
		text += " Regent " + m.Regent
	}
	return text, nil
}

// serverVersion spells PostgreSQL's number: 150018 is 15.18.
func serverVersion(n int) string {
	if n < 100000 {
		return fmt.Sprintf("%d.%d.%d", n/10000, n/100%100, n%100)
	}
	return fmt.Sprintf("%d.%d", n/10000, n%10000)
}
