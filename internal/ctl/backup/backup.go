// Package backup has the command that runs the user's backup tool on the primary, and records the result.
package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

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
	"With --record, nothing is run. Use that after a good backup that another host has made. CONFIG then needs only\n" +
	"scope and the DCS."

// Command returns `regent backup`.
func Command(a *session.App) *cobra.Command {
	j := job{app: a, poll: time.Second, recordWithin: time.Minute}
	var record bool
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] [CONFIG]", Short: "Make a backup if this host has the primary, and record it", Long: help,
		Args: func(cmd *cobra.Command, args []string) error {
			if j.first && j.overdue || record && (j.first || j.overdue) {
				return session.Usage(cmd, "Only one of --first, --if-overdue and --record can be given.")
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
	return cmd
}

// job is one invocation.
type job struct {
	app            *session.App
	first, overdue bool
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
	if j.first {
		if err := j.awaitCluster(ctx); err != nil {
			return err
		}
	}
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
	run := health.BackupRun{Member: j.config.Name, System: server.System, Timeline: server.timeline(), LSN: server.LSN}
	if err := j.runTool(ctx); err != nil {
		return j.fail(ctx, run, err)
	}
	run.Ended = time.Now().UTC()
	if err := j.record(ctx, health.BackupRecord{Good: run}); err != nil {
		return session.Fail("The backup is good, but could not be recorded: %v", err)
	}
	j.app.Printf("The backup of %s is done, after %s.\n", j.config.Scope, run.Ended.Sub(began).Round(time.Second))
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
		err := j.clusterRuns(ctx)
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

func (j *job) clusterRuns(ctx context.Context) error {
	server, err := j.askServer(ctx)
	if err != nil {
		return err
	}
	c, err := j.view(ctx)
	switch {
	case err != nil:
		return err
	case c.Initialize.SystemID != server.System || c.Leader.Name == "":
		return errors.New("it has no leader with this data yet")
	case c.Record.Change.Halts() || c.Record.Change.Held():
		return errors.New("its data is being replaced")
	case server.Standby && c.Leader.Name == j.config.Name && !c.StandbyCluster():
		return errors.New("this member is being promoted")
	}
	return nil
}

// needless reports whether the backup is left out, and says why. Without the store it goes by this host's copy of the
// record, because a backup too many does no harm.
func (j *job) needless(ctx context.Context) (bool, error) {
	c, unread := j.view(ctx)
	if c.Record.Change.Halts() || c.Record.Change.Held() { // it may yet be reverted, and its WAL is not archived
		return true, session.Fail("No backup was made: the cluster is being upgraded or restored, and is not open yet")
	}
	now := time.Now()
	last := backups.Stored(c.Stored).Merge(backups.OnHost(j.config.Regent.RunDir), now).Good
	j.neverBefore = unread == nil && (last.Ended.IsZero() || last.System != "" && last.System != c.Initialize.SystemID)
	if age := max(now.Sub(last.Ended), 0); last.Of(c.ClusterView) && (j.first || j.overdue && age <= j.config.Regent.Backup.MaxAge) {
		j.app.Printf("No backup is needed. The last one ended %s ago.\n", age.Round(time.Second))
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

func (j *job) fail(ctx context.Context, run health.BackupRun, cause error) error {
	run.Ended, run.Cause = time.Now().UTC(), shorten(j.scrubbed(cause.Error()))
	if err := j.record(ctx, health.BackupRecord{Failed: run}); err != nil {
		j.app.Env.Log.Warn("the failure could not be recorded", "err", err)
	}
	return session.Fail("The backup has failed: %s", run.Cause)
}
