package patronictl

import (
	"cmp"
	"context"
	"slices"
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

func formats() []string { return []string{"pretty", "tsv", "json", "yaml", "yml"} }

// listOptions are the options of commands that show members.
type listOptions struct {
	format    string
	extended  bool
	timestamp bool
	watch     bool
	every     float64 // seconds
	tree      bool
}

func listCommand(a *session.App) *cobra.Command {
	o, acknowledged := listOptions{format: "pretty"}, ""
	cmd := &cobra.Command{
		Use:   "list [OPTIONS] [CLUSTER_NAMES]...",
		Short: "List the members of a cluster, and its problems",
		Long: "List the members of a cluster: their roles, states, timelines and how far they are behind.\n" +
			"The table is followed, on stderr, by the cluster's problems with their remedies, and by what a failover would do now.",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if acknowledged == "" {
			return cmdline.Run(a, func(ctx context.Context, args []string) error { return showMembers(ctx, a, args, o) })(cmd, args)
		}
		if err := cmdline.AtMostOneArg(cmd, args); err != nil {
			return err
		}
		return cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			return acknowledgeLostWAL(ctx, s, c, events.NodeName(acknowledged))
		})(cmd, args)
	}
	f := cmd.Flags()
	f.StringVar(&acknowledged, "acknowledge", "",
		"dismiss the note on the WAL that this `MEMBER` lost when it rejoined; the copy of that WAL stays")
	f.BoolVarP(&o.extended, "extended", "e", false, "also show the columns that are empty for all members")
	f.BoolVarP(&o.timestamp, "timestamp", "t", false, "print the time first")
	cmdline.FormatFlag(cmd, &o.format, "output format: pretty, tsv, json or yaml", formats()...)
	watchFlags(cmd, &o)
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func topologyCommand(a *session.App) *cobra.Command {
	o := listOptions{format: "pretty", tree: true}
	cmd := &cobra.Command{
		Use:   "topology [OPTIONS] [CLUSTER_NAMES]...",
		Short: "Show which member streams from which",
		Long:  "List the members of a cluster as a tree: who replicates from whom.",
		RunE:  cmdline.Run(a, func(ctx context.Context, args []string) error { return showMembers(ctx, a, args, o) }),
	}
	watchFlags(cmd, &o)
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func watchFlags(cmd *cobra.Command, o *listOptions) {
	cmd.Flags().BoolVarP(&o.watch, "refresh", "W", false, "repeat every two seconds, until interrupted")
	cmd.Flags().Float64VarP(&o.every, "watch", "w", 0, "repeat every so many `SECONDS`, until interrupted")
}

// showMembers prints the clusters once, or again and again.
func showMembers(ctx context.Context, a *session.App, names []string, o listOptions) error {
	if len(names) == 0 {
		c, err := a.Load()
		if err != nil {
			return err
		}
		if _, err := a.StoreAddress(c, ""); err != nil {
			return err
		}
		if c.Scope == "" {
			a.Env.Log.Warn("Listing members: No cluster names were provided")
			a.NoteFailure()
			return nil
		}
		names = []string{""}
	}
	listings := make([]listing, len(names))
	for i, name := range names {
		listings[i] = listing{app: a, name: name, options: o}
		defer listings[i].close()
	}
	return repeat(ctx, a, o, func() error {
		if o.pause() > 0 && a.Env.Terminal {
			a.Printf("\x1b[2J\x1b[1;1H")
		}
		if o.timestamp {
			a.Println(a.Env.Now().Format("2006-01-02 15:04:05"))
		}
		for i := range listings {
			if err := listings[i].show(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// pause returns the time between two refreshes. With 0 or less, the list is shown once.
func (o listOptions) pause() time.Duration {
	if o.every <= 0 && o.watch {
		return 2 * time.Second
	}
	return time.Duration(o.every * float64(time.Second))
}

// repeat shows the list once, or repeatedly until it is interrupted. A watch tolerates a missing cluster, because the
// operator may be waiting for it to appear.
func repeat(ctx context.Context, a *session.App, o listOptions, look func() error) error {
	if o.pause() <= 0 {
		return look()
	}
	a.Target.MustExist = false
	for {
		if err := look(); err != nil {
			return err
		}
		if err := routines.Wait(ctx, o.pause()); err != nil {
			return session.ErrAborted
		}
	}
}

// memberTable prints a cluster in the format asked for. Members are sorted by site, and then by name.
func memberTable(s *session.Session, c session.Cluster, o listOptions) string {
	c.All = slices.SortedStableFunc(slices.Values(c.All), func(a, b session.Member) int {
		return cmp.Compare(a.Site.Folded(), b.Site.Folded())
	})
	cols := columnsOf(c, o.extended, s.Legacy)
	group := s.Target.Group
	if group != "" && o.format != "" && o.format != "pretty" {
		cols = slices.Insert(cols, 0, column{name: "Group", cell: func(session.Cluster, session.Member) pyjson.Value {
			return pyfmt.Decimal(string(group))
		}})
	}
	switch o.format {
	case "json":
		return records(c, cols).JSON() + "\n"
	case "yaml", "yml":
		return pyfmt.YAML(records(c, cols)) + "\n"
	case "tsv":
		return tsv(c, cols)
	}
	t := session.Table{Title: title(c, group, s.Legacy)}
	for _, col := range cols {
		t.Header, t.Right = append(t.Header, cmp.Or(col.head, col.name)), append(t.Right, col.right)
	}
	for _, n := range arrange(c, o.tree) {
		row := make([]string, len(cols))
		for i, col := range cols {
			switch {
			case col.name == "Member":
				row[i] = n.prefix + string(n.member.Name)
			case col.name == "Tags" && o.tree:
				row[i] = cellText(flow(col.cell(c, n.member)))
			case col.pretty != nil:
				row[i] = col.pretty(n.member)
			default:
				row[i] = cellText(col.cell(c, n.member))
			}
		}
		t.Rows = append(t.Rows, row)
	}
	return t.String() + footers(c)
}

// title is the upper rule's text. 3.0.4 had no system identifier in it.
func title(c session.Cluster, group session.CitusGroup, legacy bool) string {
	id := string(c.Initialize.SystemID)
	if c.Initialize.Version == 0 {
		id = "uninitialized"
	} else if id == "" {
		id = "initializing"
	}
	switch {
	case group != "":
		return "Citus cluster: " + c.Name + " (group: " + string(group) + ", " + id + ")"
	case legacy:
		return "Cluster: " + c.Name
	default:
		return "Cluster: " + c.Name + " (" + id + ")"
	}
}

// records is the machine-readable form: empty cells are left out.
func records(c session.Cluster, cols []column) pyjson.Value {
	var rows []pyjson.Value
	for _, m := range c.All {
		row := pyjson.Object()
		row.Set("Cluster", pyjson.String(c.Name))
		for _, col := range cols {
			if v := col.cell(c, m); !isEmpty(v) {
				row.Set(col.name, v)
			}
		}
		rows = append(rows, row)
	}
	return pyjson.List(rows...)
}

func tsv(c session.Cluster, cols []column) string {
	var b strings.Builder
	head := []string{"Cluster"}
	for _, col := range cols {
		head = append(head, col.name)
	}
	b.WriteString(strings.Join(head, "\t") + "\n")
	for _, m := range c.All {
		row := []string{c.Name}
		for _, col := range cols {
			v := col.cell(c, m)
			separator := ", "
			if col.name == "Tags" {
				v, separator = flow(v), " " // a long one is folded at blanks
			}
			lines := strings.Split(cellText(v), "\n")
			for i, line := range lines {
				lines[i] = strings.Trim(strings.ReplaceAll(line, "\t", " "), " ")
			}
			row = append(row, strings.Join(lines, separator))
		}
		b.WriteString(strings.Join(row, "\t") + "\n")
	}
	return b.String()
}

// node is a member's place in the tree.
type node struct {
	prefix string
	member session.Member
}

// arrange lists the members in their order, or as a tree with the leader on top.
func arrange(c session.Cluster, tree bool) []node {
	if !tree {
		out := make([]node, len(c.All))
		for i, m := range c.All {
			out[i] = node{member: m}
		}
		return out
	}
	children := map[string][]session.Member{}
	for _, m := range c.All {
		p := parent(c, m)
		children[p] = append(children[p], m)
	}
	var out []node
	seen := map[string]bool{}
	var walk func(m session.Member, level int)
	walk = func(m session.Member, level int) {
		if seen[string(m.Name)] {
			return
		}
		seen[string(m.Name)] = true
		prefix := ""
		if level > 0 {
			prefix = strings.Repeat("  ", level-1) + "+ "
		}
		out = append(out, node{prefix, m})
		for _, child := range children[string(m.Name)] {
			walk(child, level+1)
		}
	}
	for _, m := range children[""] {
		if m.Name == c.Leader.Name {
			walk(m, 0)
		} else {
			walk(m, 1) // the top level is reserved for the leader, even if there is none
		}
	}
	// Members that replicate in a circle have no root. List them anyway.
	for _, m := range c.All {
		walk(m, 0)
	}
	return out
}

// parent returns the member that m replicates from, or "" for a root.
func parent(c session.Cluster, m session.Member) string {
	if m.Name == c.Leader.Name {
		return ""
	}
	if from, ok := c.Find(m.Tags.ReplicateFrom); ok && from.Name != c.Leader.Name && from.Name != m.Name {
		return string(from.Name)
	}
	if _, ok := c.Find(c.Leader.Name); ok {
		return string(c.Leader.Name)
	}
	return ""
}

// duplicateHosts reports whether two members share a host, so that only the port tells them apart.
func duplicateHosts(ms []session.Member) bool {
	var hosts []string
	for _, m := range ms {
		if m.Host == "" {
			continue
		}
		if m.Port != 5432 || slices.Contains(hosts, m.Host) {
			return true
		}
		hosts = append(hosts, m.Host)
	}
	return false
}
