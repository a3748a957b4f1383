package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	agents "github.com/pgregent/regent/internal/cutover"
)

const changingHelp = "The agents do the work, and continue after a crash. This command only watches, and --resume watches again. If\n" +
	"the new data cannot be created or started, the cluster rolls back by itself. `regent list`, GET /patroni and\n" +
	"the web page show the progress. A member that was down catches up when it returns.\n\n" +
	"With --hold, only the superuser can use the new data at first. Applications cannot log in, health checks\n" +
	"answer 503, and no WAL is archived. Check the data, and then use --open. Or use --revert, which at this point\n" +
	"loses no write of an application.\n\n" +
	"Members retain their old data in DATA_DIR.kept-* until --finish. Until then, new standbys are copied only by\n" +
	"pg_basebackup. Once applications have been let in, --revert loses their writes, and needs --discard-writes."

// options is what the operator wants of pg-upgrade or restore.
type options struct {
	want                          cutover.Change
	check, resume, revert, finish bool
	force, discard, open          bool
	member                        string
}

func changingFlags(a *session.App, cmd *cobra.Command, o *options) {
	f := cmd.Flags()
	f.BoolVar(&o.check, "check", false, "only check, and say what would be done")
	f.BoolVar(&o.resume, "resume", false, "watch a running operation until it is done")
	f.BoolVar(&o.revert, "revert", false, "roll back to the old data")
	f.BoolVar(&o.discard, "discard-writes", false, "with --revert: lose all writes made since the upgrade or restore")
	f.BoolVar(&o.want.Hold, "hold", false, "keep applications out of the new data until --open")
	f.BoolVar(&o.open, "open", false, "let applications in after --hold")
	f.BoolVar(&o.finish, "finish", false, "delete the retained old data; you cannot roll back afterwards")
	f.BoolVar(&o.force, "force", false, "do not ask for confirmation")
	cmdline.TargetFlags(a, cmd)
}

// validate refuses options that contradict each other. groups lists the options that describe a new change. At most one
// of each group may be given.
func (o *options) validate(cmd *cobra.Command, args []string, groups ...string) error {
	for _, group := range append(groups, "check", "hold") {
		given := slices.DeleteFunc(strings.Fields(group+" resume revert finish open"), func(name string) bool {
			return !cmd.Flags().Changed(name)
		})
		if len(given) > 1 {
			return cmdline.Usage(cmd, "--%s and --%s can't be given together.", given[0], given[1])
		}
	}
	if atGap := o.resume && o.want.Kind == cutover.Restore; o.discard && !o.revert && !atGap {
		return cmdline.Usage(cmd, "--discard-writes goes with --revert, or with `restore --resume` after a gap in the archive.")
	}
	return cmdline.AtMostOneArg(cmd, args)
}

func runChange(ctx context.Context, s *session.Session, c session.Cluster, o options) error {
	now, kind := c.Record.Change, o.want.Kind
	switch {
	case now.Open() && now.Kind != kind:
		return session.Fail("A %[1]s has begun: end it by `regent %[1]s --finish` or --revert first", now.Kind)
	case (o.resume || o.revert || o.finish || o.open) && now.Kind != kind:
		return session.Fail("No %s has begun in cluster %s", kind, s.Name)
	case o.revert:
		return revertChange(ctx, s, c, o)
	case o.finish:
		return finishChange(ctx, s, c, o)
	case o.open:
		return openChange(ctx, s, c)
	case o.discard, now.Short() && !o.resume && !o.check && o.want.Hold == now.Hold && reflect.DeepEqual(o.want.Restore, now.Restore):
		err := editRecord(ctx, s, c, func(r *cutover.Record) error {
			return r.PassGap(o.discard, s.Env.Now())
		})
		if err != nil {
			return decided(kind, err)
		}
		return watchChange(ctx, s, false)
	case o.resume:
		return watchChange(ctx, s, now.Back && now.Failure == "")
	case now.Open() && kind == cutover.Upgrade && !now.Back && !o.check && now.Upgrade.BinDir == o.want.Upgrade.BinDir &&
		(now.Hold || !o.want.Hold):
		s.Println("This upgrade has begun already.")
		return watchChange(ctx, s, false)
	case now.Open():
		return session.Fail("A %s has begun already: give --resume, --revert or --finish", kind)
	}
	if err := beginChange(ctx, s, c, o); err != nil || o.check {
		return err
	}
	return watchChange(ctx, s, false)
}

// mayHalt returns an error if the agents can't be asked to stop the cluster.
func mayHalt(c session.Cluster) error {
	switch {
	case c.Paused():
		return session.Fail("Cluster %s is in maintenance mode, in which the agents don't stop or start PostgreSQL: resume it first", c.Name)
	case c.Move != nil && !c.Move.Is(events.MoveSettled):
		return session.Fail("Cluster %s is being moved to another store: let that end first", c.Name)
	}
	if found := c.Orphans(); len(found) > 0 {
		return session.Fail(
			"%s runs as a primary without its agent, and would keep running alongside the next primary: start the agent, or stop that PostgreSQL",
			session.Printable(found[0].Name))
	}
	for _, m := range c.All {
		if m.Regent == "" {
			return session.Fail("%s is run by Patroni, which would keep using the old data: switch it to Regent first", m.Name)
		}
	}
	return nil
}

// assignRoles decides which member does what, or returns why the change can't begin.
func assignRoles(c session.Cluster, o options) (cutover.Change, error) {
	p := o.want
	p.Members = session.MemberNames(c.All, func(session.Member) bool { return true })
	if len(p.Members) == 0 {
		return p, session.Fail("Cluster %s has no members: start the agents, which do the work", c.Name)
	}
	p.Last, p.Named = c.Leader.Name, o.member != ""
	if m, _ := c.Find(p.Last); m.IsPrimary() && m.State == "running" {
		p.Former = m.Name
	}
	able := session.MemberNames(c.All, func(m session.Member) bool { return !m.Tags.NoFailover })
	p.Primary = cmp.Or(events.NodeName(o.member), p.Last, append(able, p.Members...)[0])
	if p.From = c.Record.Generation; c.Initialize.SystemID.Valid() && p.From.System != c.Initialize.SystemID {
		p.From = cutover.Generation{System: c.Initialize.SystemID}
	}
	p.To = cutover.Generation{Major: p.From.Major, BinDir: p.From.BinDir}
	switch {
	case c.StandbyCluster():
		return p, session.Fail("Cluster %s is a standby cluster, whose data is that of the cluster it follows", c.Name)
	case !slices.Contains(p.Members, p.Primary):
		return p, session.Fail("%s is not a member of cluster %s", p.Primary, c.Name)
	case p.Kind == cutover.Upgrade && (p.Former == "" || !p.From.System.Valid()):
		return p, session.Fail("Cluster %s has no running primary", c.Name)
	case p.Last == "" && c.Failsafe.Version != 0 && !p.Named:
		return p, refused(cutover.ErrHiddenPrimary)
	case c.Failover.Pending():
		return p, session.Fail("A switchover is pending: let it happen, or flush it")
	}
	return p, mayHalt(c)
}

// refused turns a refusal into the command's error.
func refused(err error) error {
	if why := cutover.Refusal(""); errors.As(err, &why) {
		return session.Fail("%s", why)
	}
	return err
}

// inCutover is the cluster as the decisions on upgrades and restores see it.
func inCutover(c session.Cluster) cutover.Cluster { return cutover.ClusterOf(c.ClusterView) }

// beginChange has the members run their checks, asks for confirmation, and starts the change.
func beginChange(ctx context.Context, s *session.Session, c session.Cluster, o options) error {
	p, err := assignRoles(c, o)
	if err != nil {
		return err
	}
	drawn := session.DrawHex(3)
	p.To.ID = s.Env.Now().UTC().Format("20060102-") + drawn
	defer func() { // a leftover proposal would only be checked, never carried out
		_ = editRecord(context.WithoutCancel(ctx), s, c, func(r *cutover.Record) error {
			if r.Proposed != nil && r.Proposed.To.ID == p.To.ID {
				r.Proposed = nil
			}
			return nil
		})
	}()
	if err := editRecord(ctx, s, c, func(r *cutover.Record) error { r.Proposed = &p; return nil }); err != nil {
		return fmt.Errorf("ask the members to check: %w", err)
	}
	if err := checkChange(ctx, s, c, &p); err != nil {
		return err
	}
	if err := planChange(s, c, &p); err != nil {
		return err
	}
	if o.check {
		s.Println("All checks have passed. Nothing was changed.")
		return nil
	}
	if err := confirmChange(ctx, s, o, "Are you sure you want to stop cluster "+s.Name+" for this?"); err != nil {
		return err
	}
	if p.Restore.By == "time" && p.Former != "" {
		_ = archiveNow(ctx, s.App, s.Name, false) // without it, a recovery that misses its target is rolled back
	}
	if err := prepareFallback(ctx, s, c, &p); err != nil {
		return err
	}
	if err := prepareStop(ctx, s, c, &p); err != nil {
		return err
	}
	return decided(p.Kind, agents.Update(ctx, s.Store, c.Record.Serial, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		now, err := assignRoles(session.ReadCluster(s.Name, v), o)
		changed := now.Last != p.Last || now.Former != p.Former || now.From.System != p.From.System || !slices.Equal(now.Members, p.Members)
		if err == nil && changed {
			err = session.Fail("The leader or the members have changed since the checks. Nothing was changed: run the command again")
		}
		r.Begin(p, s.Env.Now())
		agents.Bar(v, t)
		if p.Kind == cutover.Restore && len(unguarded(c)) > 0 {
			return errors.Join(err, checkTimelines(t))
		}
		return err
	}))
}

// decided adds advice to the error of a write that may have succeeded.
func decided(kind cutover.Kind, err error) error {
	if errors.Is(err, dcs.ErrUnknown) || errors.Is(err, agents.ErrOvertaken) {
		return fmt.Errorf("%w: `regent %s --resume` shows the current state", err, kind)
	}
	return refused(err)
}

func confirmChange(ctx context.Context, s *session.Session, o options, question string) error {
	if o.force {
		return nil
	}
	return s.Insist(ctx, question, "Aborted "+string(o.want.Kind))
}

// editRecord changes only the record, unless another command has overtaken this one since c was read.
func editRecord(ctx context.Context, s *session.Session, c session.Cluster, edit func(*cutover.Record) error) error {
	return agents.Update(ctx, s.Store, c.Record.Serial, func(r *cutover.Record, _ dcs.View, _ *dcs.Txn) error { return edit(r) })
}
