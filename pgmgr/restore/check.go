package restore

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// CheckRestore checks whether this member can take part in a restore. Its server need not run. On the member that
// restores, Bytes is the backup's size, if the tool reports it.
func (m *Restorer) CheckRestore(ctx context.Context, o events.RestoreOptions, restores bool) events.Findings {
	cfg := m.Config()
	f := events.Findings{Bytes: retained.DataBytes(cfg)}
	tight := retained.CheckRetention(cfg, &f)
	if _, err := m.ServerVersion(ctx); err != nil {
		f.Refuse("%v", err)
		return f
	}
	m.checkOwnStart(ctx, &f)
	plan, err := m.PlanRestore(ctx, o, retained.ExternalDirs(cfg))
	if plan.Backup.Label != "" {
		CheckRoom(cfg, plan, &f, restores)
	} else {
		for _, text := range tight {
			f.Note("%s if the backup is as large", text)
		}
	}
	if !restores {
		return f
	}
	f.Way = plan.method.Name
	switch {
	case err != nil:
		f.Refuse("%v", err)
	case plan.Backup.Label == "":
		f.Note("not checked, because method %s can't be queried: whether it has a backup from before the target, that backup's "+
			"size and PostgreSQL version, and where it puts tablespaces", f.Way)
	default:
		f.Bytes = plan.Backup.Info.Size
		f.Note("backup %s (%s) will be restored, which ended at %s on timeline %d; not checked: its files, and the WAL after it",
			plan.Backup.Label, events.Size(f.Bytes), plan.Backup.ended(), plan.Backup.timeline())
		if o.By == "name" || o.By == "xid" || o.By == events.BeforeXID {
			f.Note("not checked: whether the target comes after that backup; if it doesn't, name an earlier one with --arg=--set=LABEL")
		}
		if plan.Backup.Error {
			f.Note("that backup has damaged pages, which the restored data gets too; `regent backup --list` shows whether an earlier one " +
				"has none, and --arg=--set=LABEL chooses it")
		}
		CheckLocations(cfg, plan, &f)
	}
	if err == nil {
		old := plan.own.of(cmp.Or(plan.Backup.system, plan.own.control.SystemID))
		m.checkPasswords(ctx, old, o, &f)
		m.checkCourse(ctx, plan, o, &f)
		ctx, cancel := context.WithTimeout(ctx, infoTimeout)
		defer cancel()
		if err := old.mustBeOwnWAL(func(name string) ([]byte, error) { return m.readArchived(ctx, name) }); err != nil {
			f.Refuse("%v", err)
		}
	}
	failing, err := m.AskIn(ctx, cfg.AgentDatabase(),
		"SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity')")
	if err == nil && len(failing) > 0 {
		f.Note("archiving fails at %s: what was written since can't be restored", failing[0])
	}
	const stopped = "are disabled, because publishers don't resend what the restored data lacks; re-create them after --finish"
	if names, err := m.AskIn(ctx, cfg.AgentDatabase(), upgrade.SubscriptionsSQL); err != nil {
		f.Note("subscriptions, if there are any, %s", stopped)
	} else if len(names) > 0 {
		f.Note("subscriptions %s: %s", stopped, strings.Join(names, ", "))
	}
	return f
}

// checkCourse names the timeline. If the backup is not known yet, it assumes one of this cluster.
func (m *Restorer) checkCourse(ctx context.Context, plan RestorePlan, o events.RestoreOptions, f *events.Findings) {
	if plan.course != nil {
		f.Note("the recovery will follow %s", plan.course)
		f.Notes = append(f.Notes, plan.course.notes()...)
		return
	}
	line, _ := AsBackRest(plan.method)
	named := namedTimeline(o, line.timeline(), plan.method.RecoveryConf["recovery_target_timeline"])
	if plan.own.Timeline == 0 && named == "" {
		f.Note("this member has no data, so the timeline is chosen by the archive's history when the backup is there")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	c, err := chronology{
		own: plan.own, backups: []sighting{{plan.own.Timeline, time.Now()}},
		archived: func(tl events.Timeline) (pgdata.Lineage, bool) {
			return takeHistory(m.FetchArchived(ctx, m.Config(), pgdata.HistoryFile(tl)))
		},
	}.choose(o, named)
	switch {
	case err != nil && !c.unarchived: // the archive may be another cluster's
		f.Refuse("%v", err)
		return
	case named == "latest":
		f.Note("the recovery will follow the archive's latest timeline")
	case named != "":
		f.Note("the recovery will follow %s", c)
	default:
		f.Note("the recovery will follow %s; with another cluster's backup, it follows that cluster's history", c)
	}
	if _, restored := lastDeparture(c.timeline, c.lineage); restored || c.timeline != 0 && c.timeline != c.head {
		f.Note("the method must restore a backup from the history of timeline %d; one from abandoned WAL fails after the cluster has stopped",
			c.timeline)
	}
	for _, text := range c.notes() {
		f.Note("with a backup of this cluster: %s", text)
	}
}

// CheckRoom compares the backup with the free space of all disks that it goes to. It refuses only what can't fit.
func CheckRoom(c pgmgr.Config, plan RestorePlan, f *events.Findings, restores bool) {
	var free, used int64
	seen := map[uint64]bool{}
	for _, place := range append([]string{c.Home()}, plan.Locations...) {
		var it unix.Stat_t
		var st unix.Statfs_t
		if place = NearestExisting(place); unix.Stat(place, &it) == nil && unix.Statfs(place, &st) == nil && !seen[it.Dev] {
			seen[it.Dev] = true
			free, used = free+int64(st.Bavail)*st.Bsize, used+int64(st.Blocks-st.Bfree)*st.Bsize
		}
	}
	const text = "the backup needs %s in addition to the old data, and %s are free"
	switch size := plan.Backup.Info.Size; {
	case size+size/20 <= free:
	case restores && size > free && used >= f.Bytes && !plan.partial: // a file system that compresses uses less than its files' sizes
		f.Refuse(text+": free some disk space", events.Size(size), events.Size(free))
	default:
		f.Note(text, events.Size(size), events.Size(free))
	}
}

// CheckLocations finds the tablespace locations that pgBackRest would refuse.
func CheckLocations(c pgmgr.Config, plan RestorePlan, f *events.Findings) {
	others, err := pgmgr.FindOthersTablespaces(c)
	if err != nil && len(plan.Locations) > 0 {
		f.Refuse("cannot tell whether another server on this host uses the backup's tablespace locations: %v", err)
	}
	for _, dir := range plan.Locations {
		own := slices.ContainsFunc(retained.ExternalDirs(c), func(o retained.ExternalDir) bool { return o.Place == disk.RealPath(dir) }) ||
			pgmgr.PathWithin(dir, c.DataDir)
		there := retained.ExternalDir{Place: dir, Prefix: retained.TablespacePrefix(plan.Backup.Major)}.Entries()
		switch {
		case slices.Contains(others, disk.RealPath(dir)) && len(there) > 0:
			f.Refuse("the backup has a tablespace in %s, which another server on this host uses: "+
				"name another place with --arg=--tablespace-map=NAME=DIR", dir)
		case own:
		case len(there) > 0:
			f.Refuse("the backup has a tablespace in %s, where %s is in the way and isn't part of the current data: move it elsewhere",
				dir, filepath.Base(there[0]))
		case unix.Access(NearestExisting(dir), unix.W_OK) != nil:
			f.Refuse("the backup has a tablespace in %s: create that directory, and give it to the agent's user", dir)
		}
	}
}

// NearestExisting is the path itself, or its nearest parent that is there.
func NearestExisting(path string) string {
	for {
		if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// checkOwnStart tries this member's configuration on an empty cluster. A failure forbids the restore only if the
// configuration files are outside the data directory. Otherwise the backup brings its own.
func (m *Restorer) checkOwnStart(ctx context.Context, f *events.Findings) {
	cfg := m.Config()
	if cfg.DataVersion() == 0 {
		f.Note("not checked, because this member has no data: whether PostgreSQL starts with its configuration")
		return
	}
	cfg.RunDir = filepath.Join(cfg.RunDir, "restore-check")
	cfg.DataDir = filepath.Join(cfg.RunDir, "data")
	scratch := pgmgr.Offline(cfg, m.Log)
	err := errors.Join(os.MkdirAll(cfg.RunDir, 0o700), scratch.EndLeftovers(ctx), os.RemoveAll(cfg.DataDir))
	defer func() { _ = os.RemoveAll(cfg.RunDir) }() // the next check removes it too
	if err == nil {
		_, err = scratch.RunTool(ctx, pgmgr.Tool{Name: "initdb", Commands: true, Args: []string{
			"--pgdata=" + cfg.DataDir, "--username=" + cfg.Superuser.Username, "--auth=reject",
			"--no-sync", "--locale=C", "--wal-segsize=1",
		}})
	}
	if err != nil {
		f.Note("not checked: whether PostgreSQL starts with this member's configuration (%v)", err)
		return
	}
	switch err := m.Upgrader.TryStarts(ctx, scratch, f); {
	case err == nil:
	case cfg.ConfApart():
		f.Refuse("PostgreSQL doesn't start with this member's configuration: %v", err)
	default:
		f.Note("PostgreSQL doesn't start with the configuration files in the current data directory, so the restore fails "+
			"unless the backup has working ones: %v", err)
	}
}
