// Package backup has the command that runs the user's backup tool on the primary, and records the result.
package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/robfig/cron/v3"
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
)

const help = "Run regent.backup.command of this host's member, if its PostgreSQL is the primary, and record the result for\n" +
	"`regent list`, `regent doctor` and the metrics. On a standby, do nothing and exit with 0. So a timer can run\n" +
	"this on all members. The leader of a standby cluster is a standby too.\n\n" +
	"The exit code is 1 if the backup fails, or if PostgreSQL can't be asked for its role. There is no time limit.\n" +
	"Run this as the owner of the data directory, or as root, which changes to that user.\n\n" +
	"With --schedule, keep running, as in a container that has no timers. The primary makes a backup whenever the\n" +
	"present data has none, or a scheduled time has passed since the last good one. A failure is tried again, with\n" +
	"pauses that grow to an hour.\n\n" +
	"The variable REGENT_BACKUP_REPOSITORY may name where the backups go. After it has changed, earlier backups\n" +
	"don't count for --first, --if-overdue, --schedule and REGENT_FIRST_BACKUP.\n\n" +
	"With --record, nothing is run. Use that after a good backup that another host has made. CONFIG then needs only\n" +
	"scope and the DCS."

// Command returns `regent backup`.
func Command(a *session.App) *cobra.Command {
	j := job{app: a, poll: time.Second, recordWithin: time.Minute}
	var record bool
	var schedule string
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] [CONFIG]", Short: "Make a backup if this host has the primary, and record it", Long: help,
		Args: func(cmd *cobra.Command, args []string) error {
			if j.first && j.overdue || record && (j.first || j.overdue) {
				return session.Usage(cmd, "Only one of --first, --if-overdue and --record can be given.")
			}
			if cmd.Flags().Changed("schedule") {
				if record || j.first || j.overdue {
					return session.Usage(cmd, "--schedule can't be given with --first, --if-overdue or --record.")
				}
				var err error
				if j.schedule, err = parseSchedule(schedule); err != nil {
					return session.Usage(cmd, "Invalid value for --schedule: %v.", err)
				}
			}
			return session.AtMostOneArg(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				a.Target.File = args[0]
			}
			signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
			if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
				signals = append(signals, syscall.SIGHUP)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), signals...)
			defer stop()
			if record {
				return j.recordOther(ctx)
			}
			return j.run(ctx)
		},
	}
	a.FileFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&j.first, "first", false, "wait until the cluster runs, however long that takes; then make a backup only if it has none")
	f.BoolVar(&j.overdue, "if-overdue", false, "make a backup only if the present data has none within regent.backup.max_age")
	f.BoolVar(&record, "record", false, "only record that a good backup was made just now")
	f.StringVar(&schedule, "schedule", "", "keep running, and make backups at the times of `CRON` in UTC, such as '30 2 * * *'")
	return cmd
}

// job is one invocation.
type job struct {
	app            *session.App
	first, overdue bool
	schedule       cron.Schedule // nil without --schedule
	// poll is the pause between tries. recordWithin is how long the store may take to accept the result.
	poll, recordWithin time.Duration
	config             *config.Config
	// neverBefore is set if the store and this host know of no good backup with this system identifier.
	neverBefore bool
}

func (j *job) run(ctx context.Context) error {
	if err := j.load(); err != nil {
		return err
	}
	if err := becomeOwner(j.config.Postgres.DataDir); err != nil {
		return err
	}
	if j.schedule != nil {
		j.keepSchedule(ctx)
		return nil
	}
	if j.first {
		if err := j.awaitCluster(ctx); err != nil {
			return err
		}
	}
	return j.backUp(ctx)
}

// backUp makes one backup, if this host has the primary and the flags call for one.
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
	if skip, err := j.needless(ctx); skip || err != nil {
		return err
	}
	began := time.Now()
	j.finishPromotion(ctx, server)
	run := health.BackupRun{Member: j.config.Name, System: server.System, Timeline: server.timeline(), LSN: server.LSN}
	run.Repository = j.repository()
	damage, err := j.runTool(ctx)
	if len(damage) > 0 {
		run.Damage = shorten(j.scrubbed(damage[0]))
	}
	if err != nil {
		return j.fail(ctx, run, err, damage...)
	}
	run.Ended = time.Now().UTC()
	if err := j.record(ctx, health.BackupRecord{Good: run, Damaged: j.damageAfter(run, damage)}); err != nil {
		return session.Fail("The backup is good, but could not be recorded: %v", err)
	}
	j.app.Printf("The backup of %s is done, after %s.\n", j.config.Scope, run.Ended.Sub(began).Round(time.Second))
	if run.Damage != "" {
		j.app.Printf("WARNING: the data of %s is damaged, and so is this backup. See `regent list`.\n", run.Member)
	}
	return nil
}

func (j *job) load() error {
	c, err := j.app.Load()
	switch {
	case err != nil:
		return err
	case c.Postgres.DataDir == "":
		return session.Fail("A backup needs the configuration of a member on this host, with postgresql.data_dir: name its file")
	case c.Regent.Backup.Command == "":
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
		if session.Wait(ctx, j.poll) != nil {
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
	last := backups.Stored(c.Stored).Merge(backups.OnHost(j.config.Regent.RunDir), time.Now()).Good
	if j.repository() != "" && last.Repository != j.repository() {
		return health.BackupRun{}
	}
	return last
}

// suffices reports whether the flags call for no backup after that one.
func (j *job) suffices(last health.BackupRun, c session.Cluster) bool {
	// After a rollback pgBackRest begins another archive, and makes no member from an earlier backup.
	if ch := c.Record.Change; ch.Kind == cutover.Upgrade && ch.Back && ch.Served && !ch.Hold && last.Ended.Before(ch.Up) {
		return false
	}
	return last.Of(c.ClusterView) && (j.first || j.overdue && time.Since(last.Ended) <= j.config.Regent.Backup.MaxAge ||
		j.schedule != nil && j.schedule.Next(last.Ended).After(time.Now()))
}

// needless reports whether the backup is left out, and says why. Without the store it goes by this host's copy of the
// record, because a backup too many does no harm.
func (j *job) needless(ctx context.Context) (bool, error) {
	c, unread := j.view(ctx)
	if c.Record.Change.Halts() || c.Record.Change.Held() { // it may yet be reverted, and its WAL is not archived
		return true, session.Fail("No backup was made: the cluster is being upgraded or restored, and is not open yet")
	}
	last := j.lastGood(c)
	j.neverBefore = unread == nil && (last.Ended.IsZero() || last.System != "" && last.System != c.Initialize.SystemID)
	if j.suffices(last, c) {
		j.app.Printf("No backup is needed. The last one ended %s ago.\n", max(time.Since(last.Ended), 0).Round(time.Second))
		return true, nil
	}
	return false, nil
}

// failEarly is for a failure before the role is known. Only the leader records it, since a standby owes no backup.
func (j *job) failEarly(ctx context.Context, cause error) error {
	c, err := j.view(ctx)
	if err != nil || c.Leader.Name != j.config.Name || c.StandbyCluster() || j.overdue {
		return session.Fail("No backup was made: %s", j.scrubbed(cause.Error()))
	}
	return j.fail(ctx, health.BackupRun{Member: j.config.Name, System: c.Initialize.SystemID}, cause)
}

func (j *job) fail(ctx context.Context, run health.BackupRun, cause error, damage ...string) error {
	run.Ended, run.Cause = time.Now().UTC(), shorten(j.scrubbed(cause.Error()))
	if err := j.record(ctx, health.BackupRecord{Failed: run, Damaged: j.damageAfter(run, damage)}); err != nil {
		j.app.Env.Log.Warn("the failure could not be recorded", "err", err)
	}
	return session.Fail("The backup has failed: %s", run.Cause)
}
