package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/retained"
)

// RestorePlan describes how a member restores. The backup, and the fields that depend on it, are known only if the
// backup tool can be queried.
type RestorePlan struct {
	method pgmgr.Method
	Backup backup
	// Locations are those of the backup's tablespaces on this member.
	Locations []string
	// partial is true if some databases are left out.
	partial bool
	// course is nil if it can be chosen only when the backup is there.
	course *course
	own    ownData
	// live is set if the archive keeps growing during the recovery.
	live bool
	// unfiltered is the restore_command of a copy without its filter, which must see the segments in order.
	unfiltered string
	// at is when the plan was made.
	at time.Time
}

// PlanRestore chooses the method and the backup. had lists the external directories of this member's data.
func (m *Restorer) PlanRestore(ctx context.Context, o events.RestoreOptions, had []retained.ExternalDir) (plan RestorePlan, err error) {
	cfg := m.Config()
	if plan.method, err = restoreMethod(cfg, o); err != nil {
		return plan, err
	}
	plan.own, plan.at = m.ReadOwn(ctx, o), time.Now()
	line, ok := AsBackRest(plan.method)
	if !ok {
		return plan, nil
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return plan, err
	}
	all, err := line.Backups(ctx)
	if errors.Is(err, errNotAsked) {
		return plan, nil
	} else if err != nil {
		return plan, err
	}
	named := namedTimeline(o, line.timeline(), plan.method.RecoveryConf["recovery_target_timeline"])
	if plan.course, err = line.course(ctx, all, version/10000, plan.own, o, named); err != nil {
		return plan, err
	}
	chosen, err := line.Choose(ctx, all, version/10000, o, plan.course)
	if err != nil {
		return plan, err
	}
	if line, ok = line.pinned(chosen, o); ok {
		plan.Backup = chosen
		line = line.despiteDamage(ctx, chosen)
	}
	if plan.course != nil { // pgBackRest would check the backup against the latest timeline
		line = line.along(plan.course.setting(plan.Backup.timeline()))
	}
	line, plan.Locations = line.placed(cfg, plan.Backup, had)
	plan.method, plan.partial = line.into(plan.method), slices.ContainsFunc(line.options, optionNamed("db-include|db-exclude"))
	return plan, nil
}

// RestoreBackup creates a primary's data from a backup. It deletes what the data directory holds. The caller has
// already retained the old data (Shelve), so any content is from an earlier call. After a failure the partial data
// stays, under a marker.
func (m *Restorer) RestoreBackup(
	ctx context.Context, generation string, o events.RestoreOptions, g *pgmgr.Gauge,
) (made retained.Made, err error) {
	cfg := m.Config()
	if err := m.ClearForRestore(ctx, cfg, generation); err != nil {
		return made, err
	}
	plan, err := m.PlanRestore(ctx, o, m.Retained.Vacated())
	if err != nil {
		return made, err
	}
	if err := m.MarkAs(pgmgr.Marker{Verb: pgmgr.VerbMethod, Restore: true}); err != nil {
		return made, err
	}
	endTracking := m.TrackMethod(ctx)
	defer endTracking()
	cfg.Bootstrap, o.Bytes = plan.method, cmp.Or(plan.Backup.Info.Size, o.Bytes)
	g.Follow(func() pgmgr.Headway {
		return pgmgr.Headway{Step: "method " + cfg.Bootstrap.Name, Bytes: retained.DataBytes(cfg), Of: o.Bytes}
	})
	recovery, err := m.FillByMethod(ctx, cfg)
	if err != nil {
		return made, err
	}
	if err := pgmgr.KeepRestoredCache(cfg); err != nil {
		m.Log.Warn("the backup's dynamic configuration could not be saved", "err", err)
	}
	if err := pgmgr.ForgetGenerated(cfg); err != nil {
		return made, err
	}
	if _, err := m.WriteConfig(ctx, pgmgr.RolePrimary, nil); err != nil {
		return made, err
	}
	defer endRetrying(cfg)
	if err := m.retry(ctx, cfg, recovery); err != nil {
		return made, err
	}
	var unknown error
	old := plan.own.of(m.KnownControl().SystemID)
	if cfg.AfterRecovery, unknown = m.presentPasswords(ctx, old); unknown != nil && o.By != "" && !o.Held {
		return made, refusePasswords(unknown)
	}
	var disabled []string
	cfg.Unsubscribed = func(names []string) { disabled = append(disabled, names...) }
	r, err := m.recoverBackup(ctx, cfg, plan, recovery, o, g)
	if err != nil {
		return made, err
	}
	if len(disabled) > 0 {
		r.warn("the subscriptions " + strings.Join(disabled, ", ") + " are disabled, because they would skip what the restored data lacks: " +
			"don't enable them. Re-create them once the restore is final (docs/restore.md). Until then their slots keep WAL on the publisher")
	}
	switch {
	case o.By == "" && r.gap == "":
	case unknown != nil:
		r.warn(passwordsGoBack(unknown).Error())
	case old.control.State != pgdata.StateShutDown:
		r.warn("a password that was changed after both the target and " + LogTime(old.checkpointed) + " has gone back, " +
			"because this member was not shut down as a primary")
	}
	if err := m.recordRestore(ctx, cfg, r.course.head, plan.own); err != nil {
		return made, err
	}
	if made, err = retained.Describe(ctx, m.Manager, generation); err != nil {
		return made, err
	}
	made.Result, made.Gap = r.text, r.gap
	endTracking()
	return made, m.Unmark()
}

// ClearForRestore deletes what an earlier call left in the data directory, and in the locations that the retained data
// came from. Files there that cannot be attributed to an earlier call are kept as leftovers.
func (m *Restorer) ClearForRestore(ctx context.Context, cfg pgmgr.Config, generation string) error {
	if generation == "" { // that retained directory would be the original data
		return pgmgr.Refused("restore", errors.New("no generation is named"))
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	earlier, evictTo := pgmgr.Config{DataDir: cfg.RetainedDir(generation)}, retained.Leftovers
	if k, marked := m.Marked(); marked && k.Verb == pgmgr.VerbMethod && !k.Foreign {
		evictTo = generation
	}
	for _, step := range []func() error{
		func() error { return m.EndLeftovers(ctx) },
		m.Retained.EndMoves,
		func() error { return m.Retained.Files.RemoveRetained(earlier, false) },
		func() error { return m.Retained.Shelve(ctx, generation) },
		func() error { return m.Retained.EvictAll(cfg, version/10000, evictTo) },
		func() error { return m.Retained.Files.RemoveRetained(earlier, false) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// recordRestore writes into the new timeline's history what the cluster has left. own is the old data.
func (m *Restorer) recordRestore(ctx context.Context, cfg pgmgr.Config, left events.Timeline, own ownData) error {
	control, nextXID, _, err := m.checkpointOf(ctx, cfg.DataDir)
	if err != nil {
		return err
	}
	d := departure{left: left, entered: control.Timeline(), at: time.Now()}
	// Only after a primary's clean shutdown is the last checkpoint the end of the timeline.
	if own = own.of(control.SystemID); own.control.CheckpointTL == left && own.control.State == pgdata.StateShutDown {
		d.end, d.nextXID = own.control.CheckpointLSN, own.nextXID
		d.firstXID = nextXID - 1 // setting up the superuser has used one since the fork
	}
	return recordDeparture(cfg, d)
}

// replayed returns a function that reports how much WAL a recovery has replayed, from the startup process's title.
func (m *Restorer) replayed(ctx context.Context, o events.RestoreOptions) func() pgmgr.Headway {
	title := regexp.MustCompile(`(?:recovering|waiting for) ([0-9A-F]{24})`)
	control, _ := m.Control(ctx) // without it no progress is reported
	if target, err := events.ParseLSN(o.Target); err == nil && o.By == "lsn" {
		o.End = target
	}
	h := pgmgr.Headway{Step: "replaying WAL", Of: max(int64(o.End)-int64(control.CheckpointLSN), 0)}
	return func() pgmgr.Headway {
		for _, pid := range pgproc.WorkingIn(m.Config().DataDir) {
			if at := title.FindStringSubmatch(pgproc.TitleOf(pid)); at != nil && control.WALSegmentSize > 0 {
				lsn, _ := control.SegmentStart(at[1])
				h.Bytes = max(h.Bytes, int64(lsn)-int64(control.CheckpointLSN))
			}
		}
		return h
	}
}

// EnsureRoles sets up the replication and rewind roles on the running primary, because a backup may have other
// passwords.
func (m *Restorer) EnsureRoles(ctx context.Context) error {
	return m.AsSuperuser(ctx, "create roles", func(conn *pgconn.PgConn) error {
		return pgmgr.EnsureMemberRoles(ctx, conn, m.Config())
	})
}

// PrepareToLead verifies that the stopped data belongs to the cluster, and clears its synchronous standbys. If beyond
// is not 0, it moves the data to a timeline after beyond. Standbys and restores follow the archive's latest timeline,
// and that must not be a discarded one.
func (m *Restorer) PrepareToLead(ctx context.Context, cluster events.SystemID, beyond events.Timeline) error {
	cfg := m.Config()
	if err := m.EndLeftovers(ctx); err != nil {
		return err
	}
	if d := m.ObserveData(ctx); d.Content != events.DataCluster || d.SystemID != cluster {
		return pgmgr.Broken("lead", fmt.Errorf("%s doesn't hold usable data of cluster %s", cfg.DataDir, cluster))
	}
	if beyond != 0 {
		if err := m.branchBeyond(ctx, cfg, beyond); err != nil {
			return fmt.Errorf("begin a timeline after %d: %w", beyond, err)
		}
	}
	held, err := m.HeldFor(cfg, pgmgr.RoleReplica) // as before a promotion: in strict mode commits must wait for a standby
	if err == nil {
		_, err = m.WriteWithNames(ctx, pgmgr.RolePrimary, nil, held)
	}
	return err
}

func (m *Restorer) branchBeyond(ctx context.Context, cfg pgmgr.Config, beyond events.Timeline) error {
	if _, err := m.WriteConfig(ctx, pgmgr.RolePrimary, nil); err != nil {
		return err
	}
	// PostgreSQL takes the first number that has no history file.
	for tl := m.KnownControl().Timeline() + 1; tl <= beyond; tl++ {
		if err := pgmgr.WriteBridge(cfg, tl); err != nil {
			return err
		}
	}
	err := m.Settle(ctx, cfg, map[string]string{"recovery_target_timeline": "current"}, pgmgr.KeepAllWAL(cfg.DataVersion()))
	if err == nil {
		err = m.recordRestore(ctx, cfg, beyond, ownData{})
	}
	return errors.Join(err, pgmgr.DropBridges(cfg, beyond))
}
