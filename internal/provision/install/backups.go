package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/internal/provision/plan"
)

// repository is what pgBackRest has for the cluster's name.
type repository struct {
	// used is set if a cluster has created its stanza there.
	used bool
	// filled is set if it has a backup or a segment.
	filled        bool
	backups, full int
	// old counts the full backups that ended more than seven days before the latest backup began.
	old int
	// version is the major version of the latest backup. lastWAL is the path of the last archived segment, without its suffix.
	latest  backrest.Backup
	lastWAL string
	version int
	// dynamic is that backup's dynamic configuration. It is read only for a restore.
	dynamic string
	// marked is set if it is on a share that a host of this cluster has seen.
	marked bool
}

// addsBackups reports whether this run gives a member with data its repository.
func (j *join) addsBackups() bool {
	return j.hasData() && j.before.Cluster.Backups.To == "" && j.Cluster.Backups.To != ""
}

// knowsRepository reports whether a member with data has used the plan's repository before.
func (j *join) knowsRepository() bool {
	return j.hasData() && j.before.Cluster.Backups.To == j.Cluster.Backups.To &&
		j.before.Cluster.Backups.Endpoint == j.Cluster.Backups.Endpoint
}

// readRepository checks that the user postgres can use the repository. A member that already uses it gets its new files
// during an outage too, although the check of the backups then fails the command.
func (j *join) readRepository(ctx context.Context) error {
	switch {
	case j.Cluster.Backups.To == "" && j.Restore:
		return errors.New("this cluster has no backups, so --restore has nothing to restore")
	case j.Cluster.Backups.To == "" || j.knowsRepository():
		return nil
	}
	if _, err := run(ctx, j.host.postgres, "pgbackrest", "version"); err != nil {
		return fmt.Errorf("the backups need pgBackRest: install the package pgbackrest (%w)", err)
	}
	t, err := j.stage(plan.Facts{DataDir: "/nonexistent", SocketDir: "/tmp"})
	if err != nil {
		return err
	}
	include, marked := t.include(), false
	if share := j.Cluster.Backups.Path(); share != "" {
		// Unlike a look-up of the marker, a listing is not answered from NFS's cache.
		names, err := run(ctx, j.host.postgres, "sh", "-c", `test -w "$0" && ls "$0"`, share)
		if err != nil {
			return fmt.Errorf("%s must be a directory that the user postgres can write to, on a share that all members have mounted", share)
		}
		marker := plan.ShareMarker(j.Cluster)
		if marked = slices.Contains(strings.Split(names, "\n"), filepath.Base(marker)); marked {
			if _, err := run(ctx, j.host.postgres, "test", "-w", marker); err != nil {
				return fmt.Errorf("the user postgres cannot write %s, which another member has made: give it the same user ID on all members", marker)
			}
		}
	} else if _, err := j.pgbackrest(ctx, include, "repo-ls"); err != nil { // info takes a missing bucket for an empty one
		cause, _, _ := strings.Cut(err.Error(), "*** Path/Query") // all headers follow
		return fmt.Errorf("pgBackRest cannot read %s: %s\nCheck the bucket, the options --s3-… of `regent init`, and the key in its secrets.yml",
			j.Cluster.Backups.To, strings.TrimRight(cause, ": \n"))
	}
	j.repository, err = j.askRepository(ctx, include)
	j.repository.marked = marked
	if err == nil && j.Restore && j.repository.backups > 0 {
		if err := j.checkNotMoved(ctx, include); err != nil {
			return err
		}
		if err := j.readDynamic(ctx, include); err != nil {
			j.app.Errorf("Warning: the backup's dynamic configuration cannot be read (%v). After the restore, run "+
				"`regent edit-config --replace DATA_DIR.regent/restored.dynamic.json` on the leader's host.\n", err)
		}
	}
	return err
}

// checkBackRest refuses a pgBackRest that is too old for the cluster, as a distribution's is after a major upgrade.
func (j *join) checkBackRest(ctx context.Context, major int) error {
	if j.Cluster.Backups.To == "" {
		return nil
	}
	version, _ := run(ctx, j.host.postgres, "pgbackrest", "version") // readRepository has seen it work
	if err := backrest.Reads(version, major); !errors.Is(err, backrest.ErrUnknown) {
		return err
	}
	return nil
}

// withBackRest notes what the installed pgBackRest can do. If that doesn't run, the former facts stay.
func (j *join) withBackRest(ctx context.Context, f plan.Facts) plan.Facts {
	if j.Cluster.Backups.To == "" || j.Cluster.Backups.FullOn == "" {
		f.Bundles, f.Blocks, f.Zstd = false, false, false
	} else if version, err := run(ctx, j.host.postgres, "pgbackrest", "version"); err == nil {
		f.Bundles, f.Blocks = backrest.Features(version)
		_, err = run(ctx, j.host.postgres, "pgbackrest", "--compress-type=zst", "help", "backup", "compress-type")
		f.Zstd = err == nil && j.Cluster.Backups.FastCompression
		f.Members = strings.Join(j.restAddresses()[:len(j.Cluster.Members())], " ")
	}
	return f
}

// checkVerifyDir doesn't ask for room, which may come and go. Each verification does.
func (j *join) checkVerifyDir(ctx context.Context) error {
	switch dir := j.Cluster.Backups.VerifyIn; {
	case dir == "":
	case strings.HasPrefix(filepath.Clean(dir)+"/", j.facts.DataDir+"/"):
		return fmt.Errorf("--verify-in %s must not be in the data directory", dir)
	case !j.may(ctx, "dwx", dir):
		return fmt.Errorf("--verify-in %[1]s must be a directory that the user postgres can write to, on every member: "+
			"install -d -o postgres -g postgres %[1]s", dir)
	}
	return nil
}

// defaultRetention is in full backups, or in days.
const defaultRetention = 7

// checkRetention keeps a new host with the default from deleting backups that the others were edited to keep.
func (j *join) checkRetention() error {
	const option = "repo1-retention-full"
	r, loss := j.repository, fmt.Sprintf("all but %d", defaultRetention)
	loses := r.full > defaultRetention
	if j.Cluster.KeepsByTime() || j.Settings().PgBackRest.Get(option+"-type") == "time" {
		loses, loss = r.old > 1, fmt.Sprintf("those that the last %d days don't need", defaultRetention)
	}
	if j.before != nil || !loses || j.Settings().PgBackRest.Has(option) {
		return nil
	}
	return fmt.Errorf("%s has %d full backups, and this host's first backup would delete %s. "+
		"Add the number to keep to cluster.yml, and run `regent init` again:\n\npgbackrest:\n  %s: NUMBER",
		j.Cluster.Backups.To, r.full, loss, option)
}

func (j *join) pgbackrest(ctx context.Context, args ...string) (string, error) {
	return run(ctx, j.host.postgres, "pgbackrest", append([]string{"--stanza=" + j.Cluster.Stanza(), "--io-timeout=10"}, args...)...)
}

func (j *join) askRepository(ctx context.Context, options ...string) (repository, error) {
	out, err := j.pgbackrest(ctx, append(options, "--output=json", "info")...)
	var r repository
	if err == nil {
		r, err = parseInfo([]byte(out))
	}
	if err != nil {
		return r, fmt.Errorf("pgBackRest cannot read %s:\n%w", j.Cluster.Backups.To, err)
	}
	return r, nil
}

func parseInfo(text []byte) (r repository, err error) {
	stanzas, err := backrest.ParseInfo(text)
	if err != nil || len(stanzas) != 1 {
		return r, fmt.Errorf("its answer is not understood: %.200s", text)
	}
	s := stanzas[0]
	if err := s.Unreadable(); errors.Is(err, backrest.ErrCipher) {
		return r, fmt.Errorf("%w.\nThe plan needs the same --encrypt-backups as the cluster that has made them, and its backup_key in "+
			"secrets.yml", err)
	} else if err != nil {
		return r, err
	}
	r.used, r.backups = len(s.DB) > 0, len(s.Backup)
	r.filled = r.backups > 0
	for _, a := range s.Archive {
		r.filled = r.filled || a.Max != ""
	}
	if r.backups == 0 {
		return r, nil
	}
	for _, backup := range s.Backup {
		if backup.Type == "full" {
			r.full++
			if s.Backup[r.backups-1].Timestamp.Start-backup.Timestamp.Stop > defaultRetention*24*60*60 {
				r.old++
			}
		}
	}
	r.latest = s.Backup[r.backups-1]
	for _, db := range s.DB {
		if db.Database == r.latest.Database {
			r.version, _ = strconv.Atoi(db.Version) // with 0, any version is tried
		}
		for _, a := range s.Archive {
			if a.Database == db.Database && len(a.Max) == 24 {
				r.lastWAL = fmt.Sprintf("archive/%s/%s-%d/%.16s/%[4]s", s.Name, db.Version, db.ID, a.Max)
			}
		}
	}
	return r, nil
}

// checkRepository keeps an empty cluster from being created beside the backups of a lost one, and each host from having
// a repository of its own.
func (j *join) checkRepository() error {
	p, r, to := j.peers, j.repository, j.Cluster.Backups.To
	switch {
	case to != "" && j.hasData() && j.before.Cluster.Backups.To == to && !j.knowsRepository() && !r.filled:
		return fmt.Errorf("%s has none of the cluster's backups at the new endpoint. To move them there, also give --backups another path", to)
	case to == "" || j.hasData():
		return nil
	case j.Restore && r.backups == 0:
		return fmt.Errorf("%s has no backup of the cluster %s", to, j.Cluster.Name)
	case j.Cluster.Backups.Stanza != "" && !r.used:
		return fmt.Errorf("%s lacks the backups of %s, which this cluster is to share. Mount the same share, or give `regent init` "+
			"another --backups", to, j.Cluster.Backups.Stanza)
	case j.Cluster.StandbyOf != nil && (r.used || len(p.answering) == 0): // it begins as a copy, and never empty
		return nil
	case !j.Restore && !p.created && r.backups > 0:
		return fmt.Errorf("%s has backups of a cluster %s, and no member with its data answers.\n"+
			"If members are only down, start them first. If all are lost for good, add --restore on every host.\n"+
			"But if a standby cluster has taken over, do not restore: plan this one as its standby (cluster-yml.md in the manual).\n"+
			"For a new, empty cluster, give `regent init` another --backups", to, j.Cluster.Name)
	case !j.Restore && !p.created && r.used:
		return fmt.Errorf("%s has the WAL of a cluster %s, and no member with its data answers. Start the members first. "+
			"For a new, empty cluster, give `regent init` another --backups", to, j.Cluster.Name)
	case j.Cluster.Backups.Path() != "" && len(p.answering) > 0 && !r.used && !r.marked:
		return fmt.Errorf("%s is not the directory that %s uses: it lacks the file %s. Mount the same share on all members",
			to, p.answering[0].Name, filepath.Base(plan.ShareMarker(j.Cluster)))
	}
	return nil
}

// markShare writes the marker as the user postgres, because a share often gives root no rights.
func (j *join) markShare(ctx context.Context) error {
	marker := plan.ShareMarker(j.Cluster)
	if marker == "" || !j.IsMember() || j.repository.marked || j.knowsRepository() {
		return nil
	}
	const text = "By this file, `regent join` recognizes the share that the other members use."
	if _, err := run(ctx, j.host.postgres, "sh", "-c", `echo "$1" >"$0"`, marker, text); err != nil {
		return fmt.Errorf("write %s: %w", marker, err)
	}
	return nil
}

// startBackups enables the timers, and the unit for the first backup. That one starts now, unless WAL isn't archived yet.
func (j *join) startBackups(ctx context.Context, archives bool) error {
	const verify = "regent-backup-verify.timer"
	err := errors.Join(systemctl(ctx, "enable", "--now", "regent-backup.timer"), systemctl(ctx, "enable", firstBackupUnit))
	if j.Cluster.Backups.VerifyIn != "" {
		err = errors.Join(err, systemctl(ctx, "enable", "--now", verify))
	} else if j.before != nil && j.before.Cluster.Backups.VerifyIn != "" {
		err = errors.Join(err, systemctl(ctx, "disable", "--now", verify))
	}
	if err == nil && archives {
		err = systemctl(ctx, "start", firstBackupUnit)
	}
	if err != nil {
		return fmt.Errorf("enable the backups: %w", err)
	}
	return nil
}

const firstBackupUnit = "regent-backup-first.service"

// firstBackupWait is ample for a new cluster, which is empty. For a clone it begins when firstBackupUnit has ended.
const firstBackupWait = 2 * time.Minute

// seeBackups checks that this host sees the backups that the cluster has recorded. The checks before the start can't, if
// all hosts join at once. With wait, it waits for the first backup.
func (w *watch) seeBackups(ctx context.Context, wait bool) error {
	if wait {
		w.app.Println("Waiting for the first backup.")
	}
	record := w.backupRecord(ctx)
	for begun := time.Now(); wait && record.Good.Ended.IsZero(); record = w.backupRecord(ctx) {
		if w.Cluster.CloneOf != nil && unitProperty(ctx, firstBackupUnit, "ActiveState") == "active" {
			begun = time.Now()
		}
		if !record.Failed.Ended.IsZero() || time.Since(begun) > firstBackupWait {
			return fmt.Errorf("the member runs, but the cluster has no backup: %s\nOn the primary's host, see `journalctl -u 'regent-backup*'`, "+
				"and run `regent backup`", cmp.Or(session.Printable(record.Failed.Cause), "none has ended within "+firstBackupWait.String()))
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
	if record.Good.Ended.IsZero() {
		return nil
	}
	for begun := time.Now(); ; { // NFS may remember for a minute that a file was missing
		ask, cancel := context.WithTimeout(ctx, time.Minute)
		r, err := w.askRepository(ask)
		cancel()
		switch {
		case err != nil:
			return fmt.Errorf("the member runs, but %w", err)
		case r.backups > 0 && wait:
			w.app.Printf("The first backup is in %s.\n", w.Cluster.Backups.To)
			return nil
		case r.backups > 0:
			return nil
		case time.Since(begun) > shareWait:
			return fmt.Errorf("the member runs, but %s lacks the backup that %s has made. All members must have the same share mounted there. "+
				"Until they do, WAL and backups are lost with that host", w.Cluster.Backups.To, record.Good.Member)
		}
		if err := routines.Wait(ctx, time.Second); err != nil {
			return err
		}
	}
}

const shareWait = 65 * time.Second

// backupRecord is zero if the store can't be read.
func (w *watch) backupRecord(ctx context.Context) health.BackupRecord {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	v, _ := w.store.View(ctx, dcs.Linearizable)
	return backups.Stored(v)
}
