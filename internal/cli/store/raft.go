package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	agents "github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/pgmgr"
)

func raftGroup(a *session.App) *cobra.Command {
	raft := cmdline.Group(&cobra.Command{
		Use:   "raft COMMAND [ARGS]...",
		Short: "Manage the embedded store: list and change its voters, or recover a lost majority",
	})
	member := cmdline.Group(&cobra.Command{
		Use:   "member COMMAND [ARGS]...",
		Short: "List, add and remove the members of the embedded store",
		Long: "List, add and remove the members of the embedded store. These differ from the cluster's members: a witness\n" +
			"votes without running PostgreSQL, and stopping a member does not remove its vote.",
	})
	member.AddCommand(raftListCommand(a), raftAddCommand(a), raftRemoveCommand(a))
	raft.AddCommand(member, raftRecoverCommand(a))
	return raft
}

// onRaft is like App.On, for commands that need the embedded store's own client.
func onRaft(
	a *session.App, work func(ctx context.Context, s *session.Session, m session.RaftMembers, args []string) error,
) func(*cobra.Command, []string) error {
	return cmdline.Run(a, func(ctx context.Context, args []string) error {
		s, err := a.Open(ctx, "")
		if err != nil {
			return err
		}
		defer s.Close()
		m, ok := s.Store.(session.RaftMembers)
		if !ok {
			return session.Fail("This cluster's store isn't the embedded one: it has no members here")
		}
		return work(ctx, s, m, args)
	})
}

func raftListCommand(a *session.App) *cobra.Command {
	format := "pretty"
	cmd := &cobra.Command{
		Use:   "list [OPTIONS]",
		Short: "List the voters and their state",
		Args:  cmdline.NoArgs,
		RunE: onRaft(a, func(ctx context.Context, s *session.Session, m session.RaftMembers, _ []string) error {
			ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
			defer cancel()
			members, err := m.Members(ctx)
			if err != nil {
				return err
			}
			slices.SortFunc(members, func(x, y embedded.Member) int { return strings.Compare(x.ID, y.ID) })
			if format == "json" {
				return raftJSON(a, members)
			}
			raftTable(a, s.Name, members)
			return nil
		}),
	}
	cmdline.FormatFlag(cmd, &format, "output format: pretty or json", "pretty", "json")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// raftRole returns a server's role, as far as a client can tell.
func raftRole(m embedded.Member) string {
	switch {
	case m.Status != nil && m.Status.Role == embedded.RoleLeader:
		return embedded.RoleLeader
	case m.Voter:
		return embedded.RoleVoter
	default:
		return embedded.RoleNonVoter
	}
}

func raftTable(a *session.App, name string, members []embedded.Member) {
	t := session.Table{
		Title:  "Raft: " + name,
		Header: []string{"Member", "Id", "Address", "Role", "State", "Term", "Entry", "Age"},
		Right:  []bool{false, false, false, false, false, true, true, true},
	}
	sited := slices.ContainsFunc(members, func(m embedded.Member) bool { return m.Site != "" })
	if sited {
		t.Header, t.Right = slices.Insert(t.Header, 0, "Site"), slices.Insert(t.Right, 0, false)
	}
	voters, answering := 0, 0
	for _, m := range members {
		row := []string{m.Name, strings.TrimPrefix(m.ID, m.Name+"-"), m.Addr, raftRole(m), "running", "", "", ""}
		if m.Voter {
			voters++
		}
		switch {
		case m.Status == nil:
			row[4] = "doesn't answer"
		default:
			if m.Voter {
				answering++
			}
			switch {
			case m.Status.Trouble != "":
				row[4] = "can't write"
			case m.Status.Slow:
				row[4] = "slow disk"
			}
			row[5], row[6] = strconv.FormatUint(m.Status.Term, 10), strconv.FormatUint(m.Status.Applied, 10)
			if m.Status.Age >= 0 && m.Status.Role != embedded.RoleLeader { // a leader's copy is always current
				row[7] = m.Status.Age.Round(time.Millisecond).String()
			}
		}
		if sited {
			row = slices.Insert(row, 0, string(m.Site))
		}
		t.Rows = append(t.Rows, row)
	}
	a.Printf("%s", t)
	needed := voters/2 + 1
	verdict := "the store works"
	if answering < needed {
		verdict = "the store has no majority"
	}
	a.Printf(" %d of %d voters answer, %d are needed: %s\n", answering, voters, needed, verdict)
	for _, m := range members {
		if m.Error != nil {
			a.Printf(" %s: %v\n", m.Name, m.Error)
		} else if m.Status != nil && m.Status.Trouble != "" {
			a.Printf(" %s: %s\n", m.Name, m.Status.Trouble)
		}
	}
}

func raftJSON(a *session.App, members []embedded.Member) error {
	type row struct {
		Site    string  `json:"Site,omitempty"`
		Member  string  `json:"Member"`
		ID      string  `json:"Id"`
		Address string  `json:"Address"`
		Role    string  `json:"Role"`
		Term    uint64  `json:"Term,omitempty"`
		Entry   uint64  `json:"Entry,omitempty"`
		Age     float64 `json:"Age in seconds,omitempty"`
		Error   string  `json:"Error,omitempty"`
	}
	rows := []row{}
	for _, m := range members {
		r := row{Site: string(m.Site), Member: m.Name, ID: m.ID, Address: m.Addr, Role: raftRole(m)}
		if m.Status != nil {
			r.Term, r.Entry, r.Age = m.Status.Term, m.Status.Applied, m.Status.Age.Seconds()
		}
		if m.Error != nil {
			r.Error = m.Error.Error()
		} else if m.Status != nil {
			r.Error = m.Status.Trouble
		}
		rows = append(rows, r)
	}
	out, err := json.Marshal(rows)
	if err != nil {
		return fmt.Errorf("print members: %w", err)
	}
	a.Println(string(out))
	return nil
}

func raftAddCommand(a *session.App) *cobra.Command {
	var nonVoter bool
	cmd := &cobra.Command{
		Use:   "add [OPTIONS] HOST:PORT",
		Short: "Add a running node",
		Long: "Add a running agent or witness to the store, by its raft.self_addr. It gets its vote when it has caught up.\n" +
			"Repeating the command is harmless.",
		Args: cmdline.ExactlyOneArg("HOST:PORT"),
		RunE: onRaft(a, func(ctx context.Context, _ *session.Session, m session.RaftMembers, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, session.RaftTimeout)
			defer cancel()
			added, err := m.AddMember(ctx, args[0], !nonVoter)
			if err != nil {
				return session.RaftFailure(err)
			}
			vote := "has a vote"
			if !added.Voter {
				vote = "follows without a vote"
			}
			a.Printf("%s at %s is a member of the store and %s (id %s)\n", added.Name, added.Addr, vote, added.ID)
			return nil
		}),
	}
	cmd.Flags().BoolVar(&nonVoter, "non-voter", false, "give it no vote")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func raftRemoveCommand(a *session.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "remove [OPTIONS] MEMBER",
		Short: "Remove a member, by name, id or address",
		Long: "Remove a member of the store by name, id or address. It does not have to be running. If its agent is running,\n" +
			"it keeps using the store through the other members. The command is refused if no working majority would be\n" +
			"left.",
		Args: cmdline.ExactlyOneArg("MEMBER"),
		RunE: onRaft(a, func(ctx context.Context, _ *session.Session, m session.RaftMembers, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, session.RaftTimeout)
			defer cancel()
			gone, err := m.RemoveMember(ctx, args[0], force)
			if err != nil {
				return session.RaftFailure(err)
			}
			a.Printf("%s at %s is no longer a member of the store (id %s)\n", gone.Name, gone.Addr, gone.ID)
			return nil
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "remove it even if no working majority is left, which stops the primary")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func raftRecoverCommand(a *session.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "recover [OPTIONS]",
		Short: "Recover the store from this node's copy, after its majority is lost for good",
		Long: "Make this node the store's only voter, after a majority of the voters is lost for good. This is the last\n" +
			"resort. If the lost voters ever come back together, they form a second cluster.\n\n" +
			"Stop the agent or witness on this host first. The command prints what this copy of the store holds, how much\n" +
			"WAL this host's PostgreSQL has, and what may be lost. Then it asks for confirmation.",
		Args: cmdline.NoArgs,
		RunE: cmdline.Run(a, func(ctx context.Context, _ []string) error { return recoverRaft(ctx, a, force) }),
	}
	cmd.Flags().BoolVar(&force, "force", false, "don't ask")
	cmdline.FileFlag(a, cmd)
	return cmd
}

func recoverRaft(ctx context.Context, a *session.App, force bool) error {
	c, err := a.Load()
	switch {
	case err != nil:
		return err
	case c.Store != "raft" || c.Raft.DataDir == "" || c.Raft.SelfAddr.String() == "" || c.Name == "":
		return session.Fail("Give the file of this node by -c FILE: it must have name, and raft: with self_addr and data_dir")
	}
	if err := requireOwnDir(c.Raft.DataDir); err != nil {
		return err
	}
	held, err := embedded.Inspect(c.Raft.DataDir, c.Name)
	if err != nil {
		return err
	}
	a.Printf("This node's copy of the store of cluster %s, in %s:\n", c.Scope, c.Raft.DataDir)
	holder := cmp.Or(held.Holder, "nobody")
	a.Printf("  last entry   %d of term %d (compare with the other survivors: the higher term has more, then the higher entry)\n",
		held.Index, held.Term)
	a.Printf("  content      revision %d, %d keys; leader: %s\n", held.Revision, held.Keys, holder)
	a.Printf("  PostgreSQL   %s\n", describeWAL(ctx, c))
	for _, server := range held.Servers {
		a.Printf("  member       %s at %s\n", server.Name, server.Addr)
	}
	a.Printf("%s", recoverWarning)
	if !force {
		typed, err := a.Ask(ctx, "Type the cluster's name to go on", "abort")
		if err != nil {
			return err
		}
		if typed != c.Scope {
			a.Println("Nothing was changed")
			return session.ErrAborted
		}
	}
	got, err := embedded.Recover(c.Raft.DataDir, c.Name, c.Raft.SelfAddr.String())
	if err != nil {
		return fmt.Errorf("%w\nNothing else uses this directory: repeat the command", err)
	}
	a.Printf("This node is the store now, alone (id %s). Start it. Then, for each of the others: move its raft directory away,\n"+
		"start it, and run `regent raft member add HOST:PORT` with its raft.self_addr.\n", got.ID)
	return nil
}

// describeWAL is heldWAL with the binaries that match the data, if this user may run them.
func describeWAL(ctx context.Context, c *config.Config) string {
	c, _ = agents.WithPrograms(ctx, c) // on an error the file's binaries are tried
	for _, name := range []string{"postgres", "pg_controldata", "pg_waldump"} {
		if path := filepath.Join(c.Postgres.BinDir, cmp.Or(c.Postgres.BinName[name], name)); !child.Trusted(path) {
			return fmt.Sprintf("cannot find out how much WAL it has: %s is missing, or another user than root can change it", path)
		}
	}
	return heldWAL(ctx, c)
}

// heldWAL says how much WAL this node's PostgreSQL has. The recovered node becomes the leader, and the others discard
// any WAL beyond its own. So that decides what is lost, and not the store's last entry.
func heldWAL(ctx context.Context, c *config.Config) string {
	dir := c.Postgres.DataDir
	if dir == "" {
		return "none in this node's file: recover a node that has one, if any is left"
	}
	h, err := pgmgr.ReadHeld(ctx, c.Postgres.ForPrograms(), dir)
	switch {
	case err != nil && h.Sure == 0:
		return fmt.Sprintf("cannot find out how much WAL %s has: %v", dir, err)
	case err != nil:
		return fmt.Sprintf("timeline %d, has WAL up to %s for sure, perhaps more: %v", h.Timeline, h.Sure, err)
	}
	runs := ""
	if h.Runs {
		runs = "; it runs, and may get more: stop it first"
	}
	return fmt.Sprintf("timeline %d, WAL up to %s (%s for sure)%s\n"+
		"               (compare this first: begin where the timeline is highest, then the WAL; the others lose what they have beyond it)",
		h.Timeline, h.End, h.Sure, runs)
}

const recoverWarning = `
This copy becomes the whole store. That is right only if the other voters are lost for good, or stopped.
* This node's PostgreSQL is meant to become the primary. If it isn't promoted, "regent why" says why. Rows that only another
  survivor has are lost, so begin on the member with the most WAL.
* If a majority of the old voters still runs, or comes back together with its old raft directories while this node can't
  be reached, there are two stores, and each elects a primary: two primaries, whose histories part. Stop the others and
  move their raft directories away first.
* What the others decided after this copy's last entry is forgotten: who leads, the dynamic configuration, and in
  synchronous mode which standby has everything. A standby that was synchronous by the old list may be promoted without
  transactions that were acknowledged since. PostgreSQL's own data is not touched.
* Entries at the end of this copy that were never decided count as decided from now on.
`

// requireOwnDir refuses to write into another user's directory: its agent couldn't use it then.
func requireOwnDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("raft directory: %w", err)
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return session.Fail(
			"The raft directory %s belongs to the user with id %d: run this command as that user, or its agent can't use the directory",
			dir, st.Uid)
	}
	return nil
}
