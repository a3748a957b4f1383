package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/script"
)

// restoreMethod finds the method that restores a backup: the bootstrap method, or else a replica method that needs no
// member to copy from.
func (c Config) restoreMethod(o events.RestoreOptions) (Method, error) {
	methods := []Method{c.Bootstrap}
	for _, m := range c.Copies {
		if !m.NoParams {
			m.Args = append(slices.Clone(m.Args), "--role=replica", "--connstring=")
		}
		if m.KeepRecoveryConf = true; m.NoLeader || m.NoParams {
			methods = append(methods, m)
		}
	}
	i := slices.IndexFunc(methods, func(m Method) bool { return m.Command != "" && (o.Method == "" || m.Name == o.Method) })
	if i < 0 {
		return Method{}, fmt.Errorf("no %s is configured that restores a backup: set bootstrap.method, or one of create_replica_methods "+
			"with no_leader or no_params, and reload", strings.TrimSpace("method "+o.Method))
	}
	m := methods[i]
	m.Args = slices.Concat(m.Args, o.Args)
	words, err := script.Split(m.Command)
	if err != nil || len(words) == 0 {
		return m, errors.Join(fmt.Errorf("the command of method %s can't be parsed", m.Name), err)
	}
	if line, ok := asBackRest(m); ok {
		m = line.aimed(o).into(m)
	}
	if _, err := exec.LookPath(words[0]); err != nil {
		return m, fmt.Errorf("method %s: %w", m.Name, err)
	}
	return m, nil
}

// restorePlan describes how a member restores. The backup, and the fields that depend on it, are known only if the
// backup tool can be queried.
type restorePlan struct {
	method Method
	backup backup
	// locations are those of the backup's tablespaces on this member.
	locations []string
	// partial is true if some databases are left out.
	partial bool
	// course is nil if it can be chosen only when the backup is there.
	course *course
	own    ownData
	// live is set if the archive keeps growing during the recovery.
	live bool
}

// planRestore chooses the method and the backup. had lists the external directories of this member's data.
func (m *Manager) planRestore(ctx context.Context, o events.RestoreOptions, had []externalDir) (plan restorePlan, err error) {
	cfg := m.config()
	if plan.method, err = cfg.restoreMethod(o); err != nil {
		return plan, err
	}
	plan.own = m.readOwn(ctx, o)
	line, ok := asBackRest(plan.method)
	if !ok {
		return plan, nil
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return plan, err
	}
	all, err := line.backups(ctx)
	if errors.Is(err, errNotAsked) {
		return plan, nil
	} else if err != nil {
		return plan, err
	}
	named := namedTimeline(o, line.timeline(), plan.method.RecoveryConf["recovery_target_timeline"])
	if plan.course, err = line.course(ctx, all, version/10000, plan.own, o, named); err != nil {
		return plan, err
	}
	chosen, err := line.choose(ctx, all, version/10000, o, plan.course)
	if err != nil {
		return plan, err
	}
	if line, ok = line.pinned(chosen, o); ok {
		plan.backup = chosen
	}
	if plan.course != nil { // pgBackRest would check the backup against the latest timeline
		line = line.along(plan.course.setting(plan.backup.timeline()))
	}
	line, plan.locations = line.placed(cfg, plan.backup, had)
	plan.method, plan.partial = line.into(plan.method), slices.ContainsFunc(line.options, optionNamed("db-include|db-exclude"))
	return plan, nil
}

// RestoreBackup creates a primary's data from a backup. It deletes what the data directory holds. The caller has
// already retained the old data (Shelve), so any content is from an earlier call. After a failure the partial data
// stays, under a marker.
func (m *Manager) RestoreBackup(ctx context.Context, generation string, o events.RestoreOptions, g *Gauge) (made Made, err error) {
	cfg := m.config()
	if err := m.clearForRestore(ctx, cfg, generation); err != nil {
		return made, err
	}
	plan, err := m.planRestore(ctx, o, m.vacated())
	if err != nil {
		return made, err
	}
	if err := m.mark(verbMethod); err != nil {
		return made, err
	}
	cfg.Bootstrap, o.Bytes = plan.method, cmp.Or(plan.backup.Info.Size, o.Bytes)
	g.follow(func() Headway {
		return Headway{Step: "method " + cfg.Bootstrap.Name, Bytes: cfg.DataBytes(), Of: o.Bytes}
	})
	recovery, err := m.fillByMethod(ctx, cfg)
	if err != nil {
		return made, err
	}
	if err := cfg.forgetGenerated(); err != nil {
		return made, err
	}
	if _, err := m.WriteConfig(ctx, RolePrimary, nil); err != nil {
		return made, err
	}
	r, err := m.recoverBackup(ctx, cfg, plan, recovery, o, g)
	if err != nil {
		return made, err
	}
	if err := m.recordRestore(ctx, cfg, r.course.head, plan.own); err != nil {
		return made, err
	}
	if made, err = m.made(ctx, generation); err != nil {
		return made, err
	}
	made.Result, made.Gap = r.text, r.gap
	return made, m.unmark()
}

// clearForRestore deletes what an earlier call left in the data directory, and in the locations that the retained data
// came from. Files there that cannot be attributed to an earlier call are kept as leftovers.
func (m *Manager) clearForRestore(ctx context.Context, cfg Config, generation string) error {
	if generation == "" { // that retained directory would be the original data
		return asRefused("restore", errors.New("no generation is named"))
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	earlier, evictTo := Config{DataDir: cfg.retainedDir(generation)}, leftovers
	if k, marked := m.marked(); marked && k.Verb == verbMethod {
		evictTo = generation
	}
	for _, step := range []func() error{
		func() error { return m.endLeftovers(ctx) },
		m.endMoves,
		func() error { return m.files.removeRetained(earlier, false) },
		func() error { return m.Shelve(ctx, generation) },
		func() error { return m.evictAll(cfg, version/10000, evictTo) },
		func() error { return m.files.removeRetained(earlier, false) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// recordRestore writes into the new timeline's history what the cluster has left. own is the old data.
func (m *Manager) recordRestore(ctx context.Context, cfg Config, left events.Timeline, own ownData) error {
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
	return cfg.recordDeparture(d)
}

// replayed returns a function that reports how much WAL a recovery has replayed, from the startup process's title.
func (m *Manager) replayed(ctx context.Context, o events.RestoreOptions) func() Headway {
	title := regexp.MustCompile(`(?:recovering|waiting for) [0-9A-F]{8}([0-9A-F]{8})([0-9A-F]{8})`)
	control, _ := m.Control(ctx) // without it no progress is reported
	if target, err := events.ParseLSN(o.Target); err == nil && o.By == "lsn" {
		o.End = target
	}
	h := Headway{Step: "replaying WAL", Of: max(int64(o.End)-int64(control.CheckpointLSN), 0)}
	return func() Headway {
		for _, pid := range pgproc.WorkingIn(m.config().DataDir) {
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
			if at := title.FindStringSubmatch(string(line)); at != nil && control.WALSegmentSize > 0 {
				lsn := int64(pgdata.ParseTimelineHex(at[1]))<<32 + int64(pgdata.ParseTimelineHex(at[2]))*int64(control.WALSegmentSize)
				h.Bytes = max(h.Bytes, lsn-int64(control.CheckpointLSN))
			}
		}
		return h
	}
}

// EnsureRoles sets up the replication and rewind roles on the running primary, because a backup may have other
// passwords.
func (m *Manager) EnsureRoles(ctx context.Context) error {
	cfg := m.config()
	return m.asSuperuser(ctx, "create roles", func(conn *pgconn.PgConn) error {
		if err := ensureRole(ctx, conn, cfg.Replication, "REPLICATION LOGIN"); err != nil {
			return err
		}
		return ensureRewindRole(ctx, conn, cfg)
	})
}

// PrepareToLead verifies that the stopped data belongs to the cluster, and clears its synchronous standbys. If beyond
// is not 0, it moves the data to a timeline after beyond. Standbys and restores follow the archive's latest timeline,
// and that must not be a discarded one.
func (m *Manager) PrepareToLead(ctx context.Context, cluster events.SystemID, beyond events.Timeline) error {
	cfg := m.config()
	if err := m.endLeftovers(ctx); err != nil {
		return err
	}
	if d := m.observeData(ctx); d.Content != events.DataCluster || d.SystemID != cluster {
		return asBroken("lead", fmt.Errorf("%s doesn't hold usable data of cluster %s", cfg.DataDir, cluster))
	}
	if beyond != 0 {
		if err := m.branchBeyond(ctx, cfg, beyond); err != nil {
			return fmt.Errorf("begin a timeline after %d: %w", beyond, err)
		}
	}
	held, err := m.heldFor(cfg, RoleReplica) // as before a promotion: in strict mode commits must wait for a standby
	if err == nil {
		_, err = m.writeConfig(ctx, RolePrimary, nil, held)
	}
	return err
}

func (m *Manager) branchBeyond(ctx context.Context, cfg Config, beyond events.Timeline) error {
	if _, err := m.WriteConfig(ctx, RolePrimary, nil); err != nil {
		return err
	}
	// PostgreSQL takes the first number that has no history file.
	for tl := m.knownControl().Timeline() + 1; tl <= beyond; tl++ {
		if err := cfg.bridge(tl); err != nil {
			return err
		}
	}
	err := m.settle(ctx, cfg, map[string]string{"recovery_target_timeline": "current"})
	if err == nil {
		err = m.recordRestore(ctx, cfg, beyond, ownData{})
	}
	return errors.Join(err, cfg.dropBridges(beyond))
}
