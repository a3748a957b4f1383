// Package backup has the command that runs the user's backup tool on the primary, and records the result.
// It also lists and verifies the backups.
package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
)

// Options say what `regent backup` is to do. The zero value makes one backup.
type Options struct {
	// First, Overdue and Schedule make backups only when they are needed. Full rules out a differential one.
	First, Overdue, Full bool
	Schedule             cron.Schedule
	// Record, List and Verify make no backup. JSON is for List, and Due for Verify.
	Record, List, Verify, JSON, Due bool
	// Set is the label of the backup to verify, or empty for the latest.
	Set string
}

// reads reports whether the repository is only read.
func (o Options) reads() bool { return o.List || o.Verify }

// Run does what the options say, on this host.
func Run(ctx context.Context, a *session.App, o Options) error {
	j := job{Options: o, app: a, poll: time.Second, recordWithin: time.Minute}
	if o.Record {
		return j.recordOther(ctx)
	}
	switch err := j.prepare(); {
	case err != nil:
		return err
	case o.List:
		return j.list(ctx)
	case o.Verify:
		return j.verify(ctx)
	}
	return j.run(ctx)
}

// job is one invocation.
type job struct {
	Options
	app *session.App
	// poll is the pause between tries. recordWithin is how long the store may take to accept the result.
	poll, recordWithin time.Duration
	config             *config.Config
	// neverBefore is set if the store and this host know of no good backup with this system identifier.
	neverBefore bool
	// looked is when the last look into the repository began.
	looked time.Time
	// found is when this member's stanza was last seen to have another host's backup, so that --schedule does not keep asking.
	found time.Time
}

func (j *job) run(ctx context.Context) error {
	defer j.sweep() // last, because that disk may hang
	if j.Schedule != nil {
		j.keepSchedule(ctx)
		return nil
	}
	if j.First {
		if err := j.awaitCluster(ctx); err != nil {
			return err
		}
	}
	return j.backUp(ctx)
}

// backUp makes one backup, if this host has the primary and the flags call for one. With or without one, the primary then
// records what can be restored.
func (j *job) backUp(ctx context.Context) error {
	unlock, err := j.lock(ctx)
	if err != nil {
		return j.failEarly(ctx, err)
	}
	defer unlock()
	server, err := j.askServer(ctx)
	if err != nil {
		return j.failEarly(ctx, fmt.Errorf("PostgreSQL can't be asked whether it is the primary: %w", err))
	}
	if server.Standby {
		j.app.Printf("%s is a standby. Backups are made on the primary.\n", j.config.Name)
		return nil
	}
	c, unread := j.view(ctx)
	skip, err := j.needless(ctx, c, unread)
	var catalog *restore.Catalog
	if !skip {
		catalog, err = j.makeBackup(ctx, c, server)
	}
	unlock()
	if err == nil {
		j.lookIntoRepository(ctx, catalog)
	}
	return err
}

// makeBackup returns the catalog that has the new backup, or nil if that can't be read.
func (j *job) makeBackup(ctx context.Context, c session.Cluster, server server) (catalog *restore.Catalog, err error) {
	began, kind := time.Now(), j.chooseType(ctx, c)
	j.finishPromotion(ctx, server)
	run := health.BackupRun{Member: j.config.Name, System: server.System, Timeline: server.timeline(), LSN: server.LSN}
	run.Repository = j.repository()
	damage, err := j.runTool(ctx, kind)
	run.Ended = time.Now().UTC()
	made, reported := restore.ListedBackup{}, damage
	if err == nil {
		catalog, _ = j.catalog(ctx) // lookIntoRepository reports it
		made, reported = j.made(ctx, catalog, began)
	}
	if len(damage) == 0 {
		damage = reported
	}
	if len(damage) > 0 {
		run.Damage = shorten(j.scrubbed(damage[0]))
	}
	if err != nil {
		return nil, j.fail(ctx, run, err, damage...)
	}
	found := j.damageAfter(run, damage, made.Type == "full" || readsAll(j.config.Regent.Backup.Command))
	if kind == "diff" && made.Label == "" && run.Damage == "" { // only the repository knows of damage in the files that it has skipped
		found = nil
	}
	if err := j.record(ctx, health.BackupRecord{Good: run, Damaged: found}); err != nil {
		return nil, session.Fail("The backup is good, but could not be recorded: %v", err)
	}
	j.app.Printf("The backup of %s is done, after %s.\n", j.config.Scope, run.Ended.Sub(began).Round(time.Second))
	if run.Damage != "" {
		j.app.Printf("WARNING: the data of %s is damaged, and so is this backup. See `regent list`.\n", run.Member)
	}
	return catalog, nil
}

func (j *job) load() error {
	c, err := j.app.Load()
	switch {
	case err != nil:
		return err
	case c.Postgres.DataDir == "":
		return session.Fail("A backup needs the configuration of a member on this host, with postgresql.data_dir: name its file")
	case c.Regent.Backup.Command == "" && !j.reads():
		return session.Fail("No backup was made: %s has no regent.backup.command", c.Source)
	}
	j.config = c
	return nil
}

// awaitCluster waits until the cluster is created, and this member's PostgreSQL runs in the role that the store gives it.
func (j *job) awaitCluster(ctx context.Context) error {
	for said := ""; ; {
		_, _, err := j.clusterRuns(ctx)
		if err == nil {
			return nil
		}
		if why := j.scrubbed(err.Error()); why != said {
			j.app.Printf("Waiting for the cluster: %s\n", why)
			said = why
		}
		if routines.Wait(ctx, j.poll) != nil {
			return session.ErrAborted
		}
		_ = j.load() // the file may be corrected meanwhile; while it is invalid, the former content applies
	}
}

// clusterRuns fails unless this member's PostgreSQL runs in the role that the store gives it.
func (j *job) clusterRuns(ctx context.Context) (c session.Cluster, standby bool, err error) {
	server, err := j.askServer(ctx)
	if err == nil {
		c, err = j.view(ctx)
	}
	switch {
	case err != nil:
	case c.Initialize.SystemID != server.System || c.Leader.Name == "":
		err = errors.New("it has no leader with this data yet")
	case c.Record.Change.Halts() || c.Record.Change.Held():
		err = errors.New("its data is being replaced")
	case server.Standby && c.Leader.Name == j.config.Name && !c.StandbyCluster():
		err = errors.New("this member is being promoted")
	}
	return c, server.Standby, err
}

// repository returns a digest of REGENT_BACKUP_REPOSITORY, which may have a password, or "" if that is not set.
func (j *job) repository() string {
	for _, variable := range j.app.Env.Environ {
		if name, is := strings.CutPrefix(variable, "REGENT_BACKUP_REPOSITORY="); is && name != "" {
			return fmt.Sprintf("%.8x", sha256.Sum256([]byte(name)))
		}
	}
	return ""
}

// lastGood returns the last good backup. It is zero if that went to another repository.
func (j *job) lastGood(c session.Cluster) health.BackupRun {
	last := j.known(c).Good
	if j.repository() != "" && last.Repository != j.repository() {
		return health.BackupRun{}
	}
	return last
}

// suffices reports whether the flags call for no backup after that one. It fails if that is unknown.
func (j *job) suffices(ctx context.Context, last health.BackupRun, c session.Cluster) (bool, error) {
	// After a rollback pgBackRest begins another archive, and makes no member from an earlier backup.
	if ch := c.Record.Change; ch.Kind == cutover.Upgrade && ch.Back && ch.Served && !ch.Hold && last.Ended.Before(ch.Up) {
		return false, nil
	}
	recent := j.First || j.Overdue && time.Since(last.Ended) <= j.config.Regent.Backup.MaxAge ||
		j.Schedule != nil && j.Schedule.Next(last.Ended).After(time.Now())
	if !recent || !last.Of(c.ClusterView) {
		return false, nil
	}
	has, err := j.hasHere(ctx, last, cmp.Or(c.Initialize.SystemID, last.System))
	// That look may have failed here before, and only a good backup ends the warning about it.
	failed := j.known(c).Failed
	warned := failed.Member == j.config.Name && last.Member != j.config.Name && failed.Ended.After(last.Ended)
	return has && !warned, err
}

// hasHere reports whether the stanza that gets this member's WAL has that backup or a later one. Members may have their own
// repositories, and WAL restores nothing without a backup in the same one. A member's own backup is not looked for: if its tool
// writes elsewhere, one backup would follow the other.
func (j *job) hasHere(ctx context.Context, last health.BackupRun, system events.SystemID) (bool, error) {
	if last.Member == j.config.Name || time.Since(j.found) < lookEvery {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	lacks, err := restore.New(pgmgr.Offline(LocalServer(ctx, j.config), j.app.Env.Log)).StanzaLacksBackup(ctx, system, last.LSN)
	if err != nil {
		return false, fmt.Errorf("it is unknown whether this member's repository has the last backup: %w", err)
	}
	if !lacks {
		j.found = time.Now()
	}
	return !lacks, nil
}

// needless reports whether the backup is left out, and says why. Without the store it goes by this host's copy of the
// record, because a backup too many does no harm.
func (j *job) needless(ctx context.Context, c session.Cluster, unread error) (bool, error) {
	if c.Record.Change.Halts() || c.Record.Change.Held() { // it may yet be reverted, and its WAL is not archived
		return true, session.Fail("No backup was made: the cluster is being upgraded or restored, and is not open yet")
	}
	last := j.lastGood(c)
	j.neverBefore = unread == nil && (last.Ended.IsZero() || last.System != "" && last.System != c.Initialize.SystemID)
	switch enough, err := j.suffices(ctx, last, c); {
	case err != nil:
		return true, j.failEarly(ctx, err)
	case enough:
		j.app.Printf("No backup is needed. The last one ended %s ago.\n", max(time.Since(last.Ended), 0).Round(time.Second))
		return true, nil
	}
	return false, nil
}

// failEarly is for a failure before the tool runs. Only the leader records it, since a standby owes no backup.
func (j *job) failEarly(ctx context.Context, cause error) error {
	c, err := j.view(ctx)
	if err != nil || c.Leader.Name != j.config.Name || c.StandbyCluster() || j.Overdue {
		return session.Fail("No backup was made: %s", j.scrubbed(cause.Error()))
	}
	return j.fail(ctx, health.BackupRun{Member: j.config.Name, System: c.Initialize.SystemID}, cause)
}

func (j *job) fail(ctx context.Context, run health.BackupRun, cause error, damage ...string) error {
	run.Ended, run.Cause = time.Now().UTC(), shorten(j.scrubbed(cause.Error()))
	if err := j.record(ctx, health.BackupRecord{Failed: run, Damaged: j.damageAfter(run, damage, false)}); err != nil {
		j.app.Env.Log.Warn("the failure could not be recorded", "err", err)
	}
	return session.Fail("The backup has failed: %s", run.Cause)
}
