package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/ctl/cutover"
	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// claimLasts is how long a begun verification keeps other members from one. It ends before the next day's timer.
	claimLasts = 20 * time.Hour
	// yieldPolls is the head start that the member whose verification has failed gives to the others.
	yieldPolls = 30
	// watchEvery is so short that a fast disk can't use up the reserve meanwhile.
	watchEvery = 50 * time.Millisecond
)

var errPromoted = errors.New("this member is no standby any more")

// verify runs `regent restore --verify` in regent.backup.verify_in, and records the result.
func (j *job) verify(ctx context.Context) error {
	if j.config.Regent.Backup.VerifyIn == "" && j.due {
		j.app.Println("No verification is due: this member has no regent.backup.verify_in.")
		return nil
	} else if j.config.Regent.Backup.VerifyIn == "" {
		return session.Fail("Nothing was verified: %s has no regent.backup.verify_in. Give `regent init` the option --verify-in, "+
			"or run `regent restore --into DIRECTORY --verify`", j.config.Source)
	}
	space, err := openWorkspace(j.config.Regent.RunDir)
	switch {
	case errors.Is(err, errBusy) && j.due:
		j.app.Println("A verification is still running on this host.")
		return nil
	case err != nil:
		return session.Fail("Nothing was verified: %v", err)
	}
	defer space.close()
	if j.due {
		if why, err := j.claim(ctx); err != nil {
			return session.Fail("Nothing was verified: %s", j.scrubbed(err.Error()))
		} else if why != "" {
			j.app.Println(why)
			return nil
		}
	}
	began := time.Now()
	v, err := j.restoreAndCheck(ctx, space)
	if errors.Is(err, errPromoted) || ctx.Err() != nil { // that says nothing about the backup
		if j.due {
			_ = j.record(ctx, health.BackupRecord{Verifying: health.Claim{Began: time.Now().UTC()}}) // the claim also ends by itself
		}
		return session.Fail("The verification was interrupted: %v", err)
	}
	v.Ended, v.Member = time.Now().UTC(), j.config.Name
	if err != nil {
		v.Cause = shorten(j.scrubbed(err.Error()))
	}
	unrecorded := j.record(ctx, health.BackupRecord{Verifications: health.Verifications{v}})
	j.lookIntoRepository(ctx)
	took := v.Ended.Sub(began).Round(time.Second)
	switch {
	case err != nil:
		return session.Fail("The verification has failed after %s: %s", took, j.scrubbed(err.Error()))
	case unrecorded != nil:
		return session.Fail("The backup is verified, but that could not be recorded: %v", unrecorded)
	default:
		j.app.Printf("The backup is verified. That took %s, and the copy is removed.\n", took)
		return nil
	}
}

// claim makes this member the one that verifies. Otherwise it returns why it doesn't.
func (j *job) claim(ctx context.Context) (whyNot string, err error) {
	c, standby, err := j.clusterRuns(ctx)
	if err != nil || !standby {
		return string(j.config.Name) + " is the primary. Backups are verified on a standby.", err
	}
	if last, _ := j.known(c).Verifications.Of(c.ClusterView); last.Cause != "" && last.Member == j.config.Name && len(c.Members) > 2 {
		if err := session.Wait(ctx, yieldPolls*j.poll); err != nil { // the fault may be this host's
			return "", err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, j.recordWithin)
	defer cancel()
	for {
		err := j.withStore(ctx, func(s *session.Session) error {
			c, err := s.View(ctx)
			if whyNot = j.whyNoVerification(c, time.Now()); err != nil || whyNot != "" {
				return err
			}
			own := health.Claim{Began: time.Now().UTC(), Member: j.config.Name}
			return backups.Publish(ctx, s.Store, c.Stored, health.BackupRecord{Verifying: own}) // it fails if the view is outdated
		})
		if err == nil || session.Wait(ctx, j.poll) != nil {
			return whyNot, err
		}
	}
}

// whyNoVerification returns "" if one is due, and no other member makes it.
func (j *job) whyNoVerification(c session.Cluster, now time.Time) string {
	known := j.known(c)
	last, passed := known.Verifications.Of(c.ClusterView)
	other := known.Verifying
	ended := slices.ContainsFunc(known.Verifications, func(v health.Verification) bool { return v.Ended.After(other.Began) })
	switch {
	case c.StandbyCluster():
		return "A standby cluster makes no backups, and verifies none."
	case known.Good.Ended.IsZero() || known.Good.System != c.Initialize.SystemID:
		return "The present data has no backup to verify."
	case last.Cause == "" && !passed.Ended.Before(j.config.Regent.Backup.VerifyOn.Last(now)):
		return "No verification is due. " + last.Sentence(now)
	case other.Member != "" && other.Member != j.config.Name && now.Sub(other.Began) < claimLasts && !ended:
		return fmt.Sprintf("%s has begun the verification.", other.Member)
	}
	return ""
}

// restoreAndCheck returns the result without its end, member and cause. It blames the backup only if that fails to restore
// twice, and nothing points to this host.
func (j *job) restoreAndCheck(ctx context.Context, space *workspace) (v health.Verification, err error) {
	if c, err := j.view(ctx); err == nil {
		v.System = c.Initialize.SystemID
	}
	var b pgmgr.ListedBackup
	if catalog, _ := j.catalog(ctx); catalog != nil { // the restore reports an error
		for _, listed := range catalog.Backups {
			if j.set == "" || listed.Label == j.set {
				b = listed
			}
		}
	}
	var restored bool
	v.Backup, restored, err = j.attempt(ctx, space, j.set, b.Size)
	switch {
	case err == nil || restored || v.Backup == "" || ctx.Err() != nil:
	case b.Newer:
		err = fmt.Errorf("the backup is from pgBackRest %s, so install that on this host: %w", b.Release, err)
	default:
		j.app.Printf("The restore has failed: %s\nTrying again, to tell a damaged backup from a passing fault.\n", j.scrubbed(err.Error()))
		label, restored, _ := j.attempt(ctx, space, v.Backup, b.Size) // the first failure stands
		v.Unrestorable = label != "" && !restored
		if restored {
			err = fmt.Errorf("the backup has restored only at the second try: %w", err)
		}
	}
	return v, err
}

// attempt verifies the backup with that label, or the latest. label is empty if it has tried none, or was stopped from outside.
func (j *job) attempt(ctx context.Context, space *workspace, set string, size int64) (label string, restored bool, err error) {
	parent, cfg := j.config.Regent.Backup.VerifyIn, cutover.LocalServer(ctx, j.config)
	if err := checkRoom(parent, size+size/20); err != nil {
		return "", false, err
	}
	o := pgmgr.SideRestore{Port: cfg.Port%65535 + 1}
	if o.Dir, err = space.make(parent, j.config.Scope+"/"+string(j.config.Name)); err != nil {
		return "", false, err
	}
	if set != "" {
		o.Args = []string{"--set=" + set}
	}
	watched, stop := j.watch(ctx, o.Dir)
	result, err := cutover.Verify(watched, j.app, cfg, o)
	if cause := stop(); err != nil && cause != nil {
		return "", false, errors.Join(cause, space.clear())
	}
	return result.Backup, !result.Recent.IsZero(), errors.Join(err, space.clear())
}

// watch ends a context when the disk gets too full, or a scheduled verification would load the primary. stop returns that cause.
func (j *job) watch(ctx context.Context, dir string) (_ context.Context, stop func() error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for routines.Pause(ctx, watchEvery) {
			if err := checkRoom(filepath.Dir(dir), 0); err != nil {
				cancel(fmt.Errorf("it was stopped, and the copy is removed: %w", err))
			}
			if _, err := os.Stat(filepath.Join(j.config.Postgres.DataDir, "standby.signal")); j.due && errors.Is(err, os.ErrNotExist) {
				cancel(errPromoted)
			}
		}
	})
	return ctx, func() error {
		cause := context.Cause(ctx)
		cancel(nil)
		watching.Wait()
		return cause
	}
}
