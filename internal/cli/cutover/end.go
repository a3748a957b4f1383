package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/client/session"
	agents "github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/internal/health/backups"
)

// planRevert returns the member that would lead with the old data, and what a revert would lose.
func planRevert(c session.Cluster, named events.NodeName) (primary events.NodeName, losses []string, err error) {
	if primary, losses, err = c.Record.Change.WayBack(inCutover(c), named); err != nil {
		return "", nil, refused(err)
	}
	return primary, losses, mayHalt(c)
}

// confirmOldData returns the cluster once the member that would lead has confirmed that it still has its old data. A
// revert can't be undone, and without that data the cluster would stay down.
func confirmOldData(ctx context.Context, s *session.Session, c session.Cluster, named events.NodeName) (session.Cluster, error) {
	var asked int64
	err := editRecord(ctx, s, c, func(r *cutover.Record) error {
		r.LookAgain(s.Env.Now())
		asked = r.Serial
		return nil
	})
	if err != nil {
		return c, fmt.Errorf("ask the members what they keep: %w", err)
	}
	began := time.Now()
	err = pollUntil(ctx, s, func(now session.Cluster) (bool, error) {
		if c = now; c.Record.Serial != asked {
			return false, session.Fail("Another command has superseded this one")
		}
		primary, _, err := planRevert(c, named)
		r := c.Record.Change.Reports[primary]
		if err == nil && r.Tidied != asked && time.Since(began) > session.ReplyTimeout {
			err = session.Fail("%s doesn't say whether it still has the old data (%s). Nothing was changed",
				primary, cmp.Or(session.Printable(r.Problem), "see its log"))
		}
		return r.Tidied == asked, err
	})
	return c, err
}

func revertChange(ctx context.Context, s *session.Session, c session.Cluster, o options) error {
	ch := c.Record.Change
	switch {
	case ch.Back && (o.member == "" || !ch.Halts()):
		return watchChange(ctx, s, true)
	case ch.Phase == cutover.Finished:
		return session.Fail("The %s was finished, and the old data deleted", ch.Kind)
	}
	named := events.NodeName(o.member)
	if !ch.Halts() && (o.discard || ch.Hold) { // otherwise the revert is refused anyway
		var err error
		if c, err = confirmOldData(ctx, s, c, named); err != nil {
			return err
		}
	}
	primary, losses, err := planRevert(c, named)
	if err != nil {
		return err
	}
	lost := strings.Join(losses, ", and ")
	if lost != "" && !o.discard {
		return session.Fail("The cluster would lose %s. Give --discard-writes to accept that. Nothing was changed", lost)
	}
	if why := emptiesUnlogged(ch, primary); why != "" { // any failover does that too, so it needs no --discard-writes
		lost = strings.Join(append(losses, "the rows of unlogged tables, because "+why), ", and ")
	}
	s.Printf("Cluster %s stops, and goes back to its data from before the %s. It loses %s.\n", s.Name, ch.Kind, cmp.Or(lost, "nothing"))
	if ch.Held() {
		s.Println("What you have changed as the superuser during the hold stays in the new data.")
	}
	if err := confirmChange(ctx, s, o, "Are you sure you want to go back?"); err != nil {
		return err
	}
	err = agents.Update(ctx, s.Store, c.Record.Serial, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		now := session.ReadCluster(s.Name, v)
		if still, _, err := planRevert(now, named); err != nil || still != primary { // the prompt may have been open for long
			return cmp.Or(err, session.Fail("%s can't lead any more. Nothing was changed: run the command again", primary))
		}
		r.Revert(inCutover(now), primary, o.member != "", s.Env.Now())
		agents.Bar(v, t)
		return nil
	})
	if err != nil {
		return decided(ch.Kind, err)
	}
	return watchChange(ctx, s, true)
}

// emptiesUnlogged says why a revert to that primary empties the unlogged tables, or returns "" if it doesn't.
func emptiesUnlogged(ch cutover.Change, primary events.NodeName) string {
	switch {
	case ch.Former != "" && primary != ch.Former:
		return string(primary) + " leads with a replica's data"
	case ch.Kind == cutover.Restore && ch.Served && !ch.Hold:
		return "the old data begins a new timeline by a recovery"
	}
	return ""
}

// openChange ends a hold, and returns when applications can connect.
func openChange(ctx context.Context, s *session.Session, c session.Cluster) error {
	kind := c.Record.Change.Kind
	if ch := c.Record.Change; !ch.Hold && !ch.Back && !ch.Halts() {
		s.Printf("Cluster %s is open already.\n", s.Name)
		return nil
	}
	err := editRecord(ctx, s, c, func(r *cutover.Record) error {
		return r.Release(s.Env.Now())
	})
	if err != nil {
		return decided(kind, err)
	}
	began := time.Now()
	err = pollUntil(ctx, s, func(now session.Cluster) (bool, error) {
		c = now
		late := session.MemberNames(c.All, func(m session.Member) bool {
			return m.State == "running" && c.Record.Change.Reports[m.Name].Tidied != c.Record.Serial
		})
		switch {
		case c.Leader.Locked() && len(late) == 0:
			return true, nil
		case time.Since(began) <= session.ReplyTimeout:
			return false, nil
		case len(late) == 0:
			return false, session.Fail("The hold has ended, but nobody leads: see `regent why`")
		}
		return false, session.Fail("The hold has ended, but these members don't confirm it: %s. See their logs", cutover.Names(late))
	})
	if err != nil {
		return err
	}
	if kind == cutover.Upgrade {
		s.Printf("Cluster %s is open to applications, and WAL is no longer held back.\n", s.Name)
		err = awaitArchive(ctx, s)
	} else {
		s.Printf("Cluster %s is open to applications, and archives WAL again. Make a new backup.\n", s.Name)
	}
	if slices.ContainsFunc(c.All, lacksWorkers) {
		s.Printf("Subscriptions, schedulers and parallel queries stay off until PostgreSQL is restarted: "+
			"run `regent restart %s --pending`.\n", s.Name)
	}
	return err
}

// lacksWorkers reports whether a member's server was started without background workers, as a hold does.
func lacksWorkers(m session.Member) bool {
	return m.Doc.Get("pending_restart_reason").Get("max_worker_processes").Get("old_value").Text() == "0"
}

func finishChange(ctx context.Context, s *session.Session, c session.Cluster, o options) error {
	began := time.Now()
	err := pollUntil(ctx, s, func(now session.Cluster) (bool, error) { // a standby restarts once for its copies of logical slots
		c = now
		return !slices.ContainsFunc(c.All, func(m session.Member) bool { return m.RestartDue }) || time.Since(began) > time.Minute, nil
	})
	if err != nil {
		return err
	}
	ch := c.Record.Change
	here := session.MemberNames(c.All, func(session.Member) bool { return true })
	if err := c.Record.MayFinish(inCutover(c), here); err != nil {
		return refused(err)
	}
	if kept := keptData(ch, here); kept != "" {
		s.Printf("This permanently deletes:\n%s", kept)
	}
	upgraded := ch.Kind == cutover.Upgrade && !ch.Back
	if last := backups.Stored(c.Stored).Good; upgraded && (last.System != ch.To.System || !last.Of(c.ClusterView)) {
		s.Printf("PostgreSQL %d has no backup, unless you have made one since the upgrade. Older backups can't be restored into it.\n",
			ch.To.Major)
	}
	if err := confirmChange(ctx, s, o, "Are you sure you want to finish? You cannot roll back afterwards."); err != nil {
		return err
	}
	err = agents.Update(ctx, s.Store, c.Record.Serial, func(r *cutover.Record, v dcs.View, _ *dcs.Txn) error {
		return r.Finish(inCutover(session.ReadCluster(s.Name, v)), here, s.Env.Now()) // the prompt may have been open for long
	})
	if err != nil {
		return decided(ch.Kind, err)
	}
	err = pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		all := true
		for _, name := range here {
			r := c.Record.Change.Reports[name]
			if _, there := c.Find(name); r.Tidied != c.Record.Serial && (r.Problem != "" || !there) {
				return false, session.Fail("%s will delete it when it can: %s", name, cmp.Or(session.Printable(r.Problem), "its agent is down"))
			}
			all = all && r.Tidied == c.Record.Serial
		}
		return all, nil
	})
	if err == nil {
		s.Printf("Finished on %s. A member that is down keeps its data until --finish is given again.\n", cutover.Names(here))
	}
	return err
}

// keptData has a line for each directory that these members keep.
func keptData(ch cutover.Change, of []events.NodeName) string {
	var b strings.Builder
	for _, name := range of {
		r, note := ch.Reports[name], ""
		if ch.Open() && (ch.Spent(name) || r.Reused && name != ch.Fallback) {
			note = " (used up by --link)"
		}
		for _, dir := range r.Kept {
			fmt.Fprintf(&b, "  %s: %s%s\n", name, session.Printable(dir), note)
		}
	}
	return b.String()
}
