package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr/restore"
)

const (
	// claimLasts is how long a begun verification keeps other members from one. It ends before the next day's timer.
	claimLasts = 20 * time.Hour
	// yieldPolls is the head start that the member whose verification has failed gives to the others.
	yieldPolls = 30
	// watchEvery is so short that a fast disk can't use up the reserve meanwhile.
	watchEvery = 50 * time.Millisecond
)

var (
	errPromoted = errors.New("this member is no standby any more")
	errStalled  = errors.New("it has made no progress for an hour, so it was stopped, and the copy is removed: check the repository")
)

// damagedBackup matches the errors that are about the backup or its WAL. Any other may be this host's, however often it occurs.
var damagedBackup = regexp.MustCompile(strings.Join([]string{
	`ERROR: \[0(26|29)\]`, // pgBackRest: a file has another checksum, or can't be decompressed
	`ERROR: \[095\].*(cipher header|unable to flush)`,
	`unable to open missing file '[^']*/\d{8}-\d{6}F`,
	`HTTP request failed with 416|<Code>InvalidRange<`, // a file is too short; an error has only the last lines of the answer
	`the archive lacks segment \w+, and has the later`,
	`invalid page in block|WAL contains references to invalid pages`, // PostgreSQL's recovery
}, "|"))

// verify runs `regent restore --verify` in regent.backup.verify_in, and records the result.
func (j *job) verify(ctx context.Context) error {
	if j.config.Regent.Backup.VerifyIn == "" && j.Due {
		j.app.Println("No verification is due: this member has no regent.backup.verify_in.")
		return nil
	} else if j.config.Regent.Backup.VerifyIn == "" {
		return session.Fail("Nothing was verified: %s has no regent.backup.verify_in. Give `regent init` the option --verify-in, "+
			"or run `regent restore --into DIRECTORY --verify`", j.config.Source)
	}
	space, err := openWorkspace(j.config.Regent.RunDir)
	switch {
	case errors.Is(err, errBusy) && j.Due:
		j.app.Println("A verification is still running on this host.")
		return nil
	case err != nil:
		return session.Fail("Nothing was verified: %v", err)
	}
	defer space.close()
	if j.Due {
		if why, err := j.claim(ctx); err != nil {
			return session.Fail("Nothing was verified: %s", j.scrubbed(err.Error()))
		} else if why != "" {
			j.app.Println(why)
			return nil
		}
	}
	began := time.Now()
	b, latest := j.chooseBackup(ctx)
	v, err := j.restoreAndCheck(ctx, space, b)
	if errors.Is(err, errPromoted) || ctx.Err() != nil { // that says nothing about the backup
		if j.Due {
			_ = j.record(ctx, health.BackupRecord{Verifying: health.Claim{Began: time.Now().UTC()}}) // the claim also ends by itself
		}
		return session.Fail("The verification was interrupted: %v", err)
	}
	v.Ended, v.Member = time.Now().UTC(), j.config.Name
	if err != nil {
		v.Cause = shorten(j.scrubbed(err.Error()))
	}
	unrecorded := j.recordVerification(ctx, v, latest)
	j.lookIntoRepository(ctx, nil)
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

// chooseBackup returns the backup to verify, which is zero if the repository doesn't list it.
func (j *job) chooseBackup(ctx context.Context) (b restore.ListedBackup, latest bool) {
	latest = j.Set == ""
	if catalog, _ := j.catalog(ctx); catalog != nil { // the restore reports an error
		for _, listed := range catalog.Backups {
			if latest = j.Set == "" || listed.Label == j.Set; latest {
				b = listed
			}
		}
	}
	return b, latest
}

func (j *job) recordVerification(ctx context.Context, v health.Verification, latest bool) error {
	if !latest {
		c, _ := j.view(ctx) // then this host's record applies
		if why := j.whyNotRecorded(v, c); why != "" {
			j.app.Println(why)
			return nil
		}
	}
	return j.record(ctx, health.BackupRecord{Verifications: health.Verifications{v}})
}

// whyNotRecorded is for the result of an earlier backup than the latest. Whatever is recorded counts as the last verification. So
// it is recorded only to set or lift the mark of its backup, and never in place of a verification of the latest one.
func (j *job) whyNotRecorded(v health.Verification, c session.Cluster) string {
	known := j.known(c).Verifications
	full, _, _ := strings.Cut(v.Backup, "_")
	marked := slices.Contains(known.Unrestorable(), full)
	switch {
	case v.Unrestorable && !marked:
		return ""
	case v.Cause != "" || !marked:
		return "The result is not recorded, because that is not the latest backup."
	case j.verificationDue(known, c, v.Ended):
		return "That backup stays marked \"may not restore\" until the latest one is verified. Run `regent backup --verify`, and then this again."
	}
	return ""
}

func (j *job) verificationDue(known health.Verifications, c session.Cluster, now time.Time) bool {
	last, passed := known.Of(c.ClusterView)
	return last.Cause != "" || passed.Ended.Before(j.config.Regent.Backup.VerifyOn.Last(now))
}

// claim makes this member the one that verifies. Otherwise it returns why it doesn't.
func (j *job) claim(ctx context.Context) (whyNot string, err error) {
	c, standby, err := j.clusterRuns(ctx)
	if err != nil || !standby {
		return string(j.config.Name) + " is the primary. Backups are verified on a standby.", err
	}
	if last, _ := j.known(c).Verifications.Of(c.ClusterView); last.Cause != "" && last.Member == j.config.Name && len(c.Members) > 2 {
		if err := routines.Wait(ctx, yieldPolls*j.poll); err != nil { // the fault may be this host's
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
		if err == nil || routines.Wait(ctx, j.poll) != nil {
			return whyNot, err
		}
	}
}

// whyNoVerification returns "" if one is due, and no other member makes it.
func (j *job) whyNoVerification(c session.Cluster, now time.Time) string {
	known := j.known(c)
	last, _ := known.Verifications.Of(c.ClusterView)
	other := known.Verifying
	ended := slices.ContainsFunc(known.Verifications, func(v health.Verification) bool { return v.Ended.After(other.Began) })
	switch {
	case c.StandbyCluster():
		return "A standby cluster makes no backups, and verifies none."
	case known.Good.Ended.IsZero() || known.Good.System != c.Initialize.SystemID:
		return "The present data has no backup to verify."
	case !j.verificationDue(known.Verifications, c, now):
		return "No verification is due. " + last.Sentence(now)
	case other.Member != "" && other.Member != j.config.Name && now.Sub(other.Began) < claimLasts && !ended:
		return fmt.Sprintf("%s has begun the verification.", other.Member)
	}
	return ""
}

// restoreAndCheck returns the result without its end, member and cause.
func (j *job) restoreAndCheck(ctx context.Context, space *workspace, b restore.ListedBackup) (health.Verification, error) {
	c, _ := j.view(ctx) // the system identifier is optional
	v, err := j.tryTwice(b, func(set string) (string, bool, error) { return j.attempt(ctx, space, set, b.Size) })
	v.System = c.Initialize.SystemID
	return v, err
}

// tryTwice marks a backup only if two restores have failed, and both errors are about the backup.
func (j *job) tryTwice(b restore.ListedBackup, attempt func(set string) (string, bool, error)) (health.Verification, error) {
	label, restored, err := attempt(j.Set)
	v := health.Verification{Backup: label}
	switch {
	case err == nil || restored || label == "":
	case b.Newer:
		err = fmt.Errorf("the backup is from pgBackRest %s, so install that on this host: %w", b.Release, err)
	case damagedBackup.MatchString(err.Error()):
		j.app.Printf("The restore has failed: %s\nTrying again, to tell a damaged backup from a passing fault.\n", j.scrubbed(err.Error()))
		_, restored, again := attempt(label) // the first failure stands
		v.Unrestorable = !restored && again != nil && damagedBackup.MatchString(again.Error())
		if restored {
			err = fmt.Errorf("the backup has restored only at the second try: %w", err)
		}
	}
	return v, err
}

// attempt verifies the backup with that label, or the latest. label is empty if it has tried none, or was stopped from outside.
func (j *job) attempt(ctx context.Context, space *workspace, set string, size int64) (label string, restored bool, err error) {
	parent, cfg := j.config.Regent.Backup.VerifyIn, LocalServer(ctx, j.config)
	if err := checkRoom(parent, size+size/20); err != nil {
		return "", false, err
	}
	o := restore.SideRestore{Port: cfg.Port%65535 + 1}
	if o.Dir, err = space.make(parent, j.config.Scope+"/"+string(j.config.Name)); err != nil {
		return "", false, err
	}
	if set != "" {
		o.Args = []string{"--set=" + set}
	}
	watched, stop := j.watch(ctx, o.Dir)
	result, err := Verify(watched, j.app, cfg, o)
	if cause := stop(); err != nil && cause != nil {
		return "", false, errors.Join(cause, space.clear())
	}
	return result.Backup, !result.Recent.IsZero(), errors.Join(err, space.clear())
}

// watch ends a context when the disk gets too full, the work stalls, or a scheduled verification would load the primary. stop
// returns that cause.
func (j *job) watch(ctx context.Context, dir string) (_ context.Context, stop func() error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for routines.Pause(ctx, watchEvery) {
			if err := checkRoom(filepath.Dir(dir), 0); err != nil {
				cancel(fmt.Errorf("it was stopped, and the copy is removed: %w", err))
			}
			if _, err := os.Stat(filepath.Join(j.config.Postgres.DataDir, "standby.signal")); j.Due && errors.Is(err, os.ErrNotExist) {
				cancel(errPromoted)
			}
		}
	})
	watching.Go(func() {
		for p := new(progress); routines.Pause(ctx, measureEvery); {
			if p.stalled(measure(os.Getpid(), dir), time.Now()) {
				cancel(errStalled)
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
