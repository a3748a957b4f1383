package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/changeover"
)

const changingHelp = "The agents do the work, and go on after a crash; the command watches, and --resume watches again. If the new data\n" +
	"can't be made, the cluster goes back to the old by itself. `regent list`, GET /patroni and the web page tell how far\n" +
	"it is. A member that was down follows when it is back. Each keeps its old data in DATA_DIR.kept-* until --finish,\n" +
	"and until then replicas are made by pg_basebackup alone. --revert goes back at any time before; once the new data\n" +
	"has served that takes --discard-writes, and the new data is kept in its turn."

// changing is what the operator wants of pg-upgrade or restore.
type changing struct {
	want                          changeover.Change
	check, resume, revert, finish bool
	force, discard                bool
	member                        string
}

func (a *App) changingFlags(cmd *cobra.Command, o *changing) {
	f := cmd.Flags()
	f.BoolVar(&o.check, "check", false, "only check, and say what would be done")
	f.BoolVar(&o.resume, "resume", false, "watch what has begun until it is done")
	f.BoolVar(&o.revert, "revert", false, "go back to the old data")
	f.BoolVar(&o.discard, "discard-writes", false, "with --revert: do without what the old data lacks")
	f.BoolVar(&o.finish, "finish", false, "delete the data that was kept")
	f.BoolVar(&o.force, "force", false, "do not ask for confirmation")
	a.Target(cmd)
}

// judge refuses options that contradict each other. Of each group of those that describe a new change one may be given.
func (o *changing) judge(cmd *cobra.Command, args []string, groups ...string) error {
	for _, group := range append(groups, "check") {
		given := slices.DeleteFunc(strings.Fields(group+" resume revert finish"), func(name string) bool { return !cmd.Flags().Changed(name) })
		if len(given) > 1 {
			return usage(cmd, "--%s and --%s can't be given together.", given[0], given[1])
		}
	}
	if o.discard && !o.revert {
		return usage(cmd, "--discard-writes goes with --revert.")
	}
	return atMostOne(cmd, args)
}

func (s *session) change(ctx context.Context, o changing) error {
	c, err := s.view(ctx)
	if err != nil {
		return err
	}
	now, kind := c.record.Change, o.want.Kind
	switch {
	case now.Open() && now.Kind != kind:
		return fail("A %[1]s has begun: end it by `regent %[1]s --finish` or --revert first", now.Kind)
	case (o.resume || o.revert || o.finish) && now.Kind != kind:
		return fail("No %s has begun in cluster %s", kind, s.name)
	case o.revert:
		return s.revertChange(ctx, c, o)
	case o.finish:
		return s.finishChange(ctx, c, o)
	case o.resume:
		return s.watchChange(ctx, now.Back && now.Failure == "")
	case now.Open() && kind == changeover.Upgrade && !now.Back && !o.check && now.Upgrade.BinDir == o.want.Upgrade.BinDir:
		s.app.println("This upgrade has begun already.")
		return s.watchChange(ctx, false)
	case now.Open():
		return fail("A %s has begun already: give --resume, --revert or --finish", kind)
	}
	if err := s.beginChange(ctx, c, o); err != nil || o.check {
		return err
	}
	return s.watchChange(ctx, false)
}

// mayHalt says why the agents can't be asked to stop the cluster.
func (c cluster) mayHalt() error {
	switch {
	case c.paused():
		return fail("Cluster %s is in maintenance mode, in which agents stop and start nothing: resume it first", c.name)
	case c.Move != nil && !c.Move.Is(events.MoveSettled):
		return fail("Cluster %s is being moved to another store: let that end first", c.name)
	}
	if found := c.orphans(); len(found) > 0 {
		return fail("%s runs as a primary without its agent, and would go on beside the next: start the agent, or stop that PostgreSQL", printable(found[0].name))
	}
	for _, m := range c.members {
		if m.Regent == "" {
			return fail("%s is run by Patroni, which would go on with the data that it has: give it to Regent first", m.Name)
		}
	}
	return nil
}

// cast fills in who does what, or says why the change can't begin.
func (c cluster) cast(o changing) (changeover.Change, error) {
	p := o.want
	p.Members = memberNames(c.members, func(member) bool { return true })
	if len(p.Members) == 0 {
		return p, fail("Cluster %s has no members: start the agents, which do the work", c.name)
	}
	p.Last, p.Named = c.Leader.Name, o.member != ""
	if m, _ := c.member(p.Last); m.IsPrimary() && m.State == "running" {
		p.Former = m.Name
	}
	able := memberNames(c.members, func(m member) bool { return !m.Tags.NoFailover })
	p.Primary = cmp.Or(events.NodeName(o.member), p.Last, append(able, p.Members...)[0])
	if p.From = c.record.Generation; c.Initialize.SystemID.Valid() && p.From.System != c.Initialize.SystemID {
		p.From = changeover.Generation{System: c.Initialize.SystemID}
	}
	p.To = changeover.Generation{Major: p.From.Major, BinDir: p.From.BinDir}
	switch {
	case c.standbyCluster():
		return p, fail("Cluster %s is a standby cluster, whose data is that of the cluster it follows", c.name)
	case !slices.Contains(p.Members, p.Primary):
		return p, fail("%s is not a member of cluster %s", p.Primary, c.name)
	case p.Kind == changeover.Upgrade && (p.Former == "" || !p.From.System.Valid()):
		return p, fail("Cluster %s has no running primary", c.name)
	case p.Last == "" && c.Failsafe.Version != 0 && !p.Named:
		return p, errHiddenPrimary
	case c.Failover.Pending():
		return p, fail("A switchover is pending: let it happen, or flush it")
	}
	return p, c.mayHalt()
}

var errHiddenPrimary = fail("Nobody leads, and in failsafe mode a primary may run without the store: make sure that none does, and give --member")

// beginChange has the members check, asks, and gives the word.
func (s *session) beginChange(ctx context.Context, c cluster, o changing) error {
	p, err := c.cast(o)
	if err != nil {
		return err
	}
	drawn, err := drawHex(3)
	if err != nil {
		return err
	}
	p.To.ID = s.app.env.Now().UTC().Format("20060102-") + drawn
	update := func(ctx context.Context, edit func(*changeover.Record, dcs.View, *dcs.Txn) error) error {
		return changeover.Update(ctx, s.store, c.record.Serial, edit)
	}
	defer func() { // one that stays is only checked
		_ = update(context.WithoutCancel(ctx), func(r *changeover.Record, _ dcs.View, _ *dcs.Txn) error {
			if r.Proposed != nil && r.Proposed.To.ID == p.To.ID {
				r.Proposed = nil
			}
			return nil
		})
	}()
	if err := update(ctx, func(r *changeover.Record, _ dcs.View, _ *dcs.Txn) error { r.Proposed = &p; return nil }); err != nil {
		return fmt.Errorf("ask the members to check: %w", err)
	}
	if err := s.checkChange(ctx, &p); err != nil {
		return err
	}
	if p.Kind == changeover.Restore {
		s.planRestore(c, &p)
	} else if err := s.planUpgrade(c, &p); err != nil {
		return err
	}
	if o.check {
		s.app.println("No check forbids it. Nothing was changed.")
		return nil
	}
	if err := s.agreed(ctx, o, "Are you sure you want to stop cluster "+s.name+" for this?"); err != nil {
		return err
	}
	return decided(p.Kind, update(ctx, func(r *changeover.Record, v dcs.View, t *dcs.Txn) error {
		now, err := readCluster(s.name, v).cast(o)
		if err == nil && (now.Last != p.Last || now.Former != p.Former || now.From.System != p.From.System || !slices.Equal(now.Members, p.Members)) {
			err = fail("The leader or the members have changed since the checks. Nothing was changed: run the command again")
		}
		p.Reports, p.Down = nil, s.app.env.Now()
		r.Generation, r.Proposed, r.Change = p.From, nil, p
		r.Enter(changeover.Stopping, p.Down)
		changeover.Bar(v, t)
		if p.Kind == changeover.Restore && len(c.unguarded()) > 0 {
			return errors.Join(err, checkTimelines(t))
		}
		return err
	}))
}

// decided tells what to do about a decision that may have been written.
func decided(kind changeover.Kind, err error) error {
	if errors.Is(err, dcs.ErrUnknown) || errors.Is(err, changeover.ErrOvertaken) {
		return fmt.Errorf("%w: `regent %s --resume` shows what holds", err, kind)
	}
	return err
}

func (s *session) agreed(ctx context.Context, o changing, question string) error {
	if o.force {
		return nil
	}
	yes, err := s.app.confirm(ctx, question)
	if err == nil && !yes {
		return fail("Aborted %s", o.want.Kind)
	}
	return err
}

// checkChange waits for every member's findings, and prints them. A check may take long; its beginning doesn't.
func (s *session) checkChange(ctx context.Context, p *changeover.Change) error {
	s.app.printf("Checking on %s ...\n", nameList(p.Members))
	began := time.Now()
	err := s.until(ctx, func(c cluster) (bool, error) {
		if now := c.record.Proposed; now == nil || now.To.ID != p.To.ID {
			return false, fail("Another command has taken this one's place")
		}
		p.Reports = c.record.Proposed.Reports
		all := true
		for _, name := range p.Members {
			r, begun := p.Reports[name]
			if _, there := c.member(name); !there || !begun && time.Since(began) > shortPatience {
				return false, fail("%s doesn't check: its agent is down, or of an older release. Nothing was changed", name)
			}
			if r.Problem != "" {
				return false, fail("%s: %s. Nothing was changed", name, printable(r.Problem))
			}
			all = all && r.Findings != nil
		}
		return all, nil
	})
	if err != nil {
		return err
	}
	var lines []string
	who := map[string][]events.NodeName{}
	for _, name := range p.Members {
		f := p.Reports[name].Findings
		for i, text := range slices.Concat(f.Problems, f.Notes) {
			line := "Note: " + text
			if i < len(f.Problems) {
				line, err = "Problem: "+text, fail("The checks have failed. Nothing was changed")
			}
			if who[line] = append(who[line], name); len(who[line]) == 1 {
				lines = append(lines, line)
			}
		}
	}
	for _, line := range lines {
		s.app.printf("  %s [%s]\n", printable(line), nameList(who[line]))
	}
	return err
}

func (s *session) planCopies(c cluster, p *changeover.Change) {
	others := slices.DeleteFunc(slices.Clone(p.Members), func(n events.NodeName) bool { return n == p.Primary })
	if len(others) == 0 {
		return
	}
	meanwhile := "new writes are on " + string(p.Primary) + " alone"
	if c.commitsNeedStandby() {
		meanwhile = "COMMITS WAIT (synchronous_mode_strict)"
	}
	s.app.printf("  3. New copies are made on %s. Until the first is done, %s.\n", nameList(others), meanwhile)
}

func (c cluster) commitsNeedStandby() bool {
	return c.synchronous() && isOn(c.config.Get("synchronous_mode_strict"))
}

func nameList(names []events.NodeName) string {
	var words []string
	for _, name := range names {
		words = append(words, string(name))
	}
	return strings.Join(words, ", ")
}
