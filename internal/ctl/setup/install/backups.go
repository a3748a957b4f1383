package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/ctl/setup/render"
)

// repository is what pgBackRest has for the cluster's name.
type repository struct {
	// used is set if a cluster has created its stanza there.
	used    bool
	backups int
	// latest is the label of the latest backup, and version its major version. lastWAL is the last segment that is archived for it.
	latest, lastWAL string
	version         int
	// dynamic is that backup's dynamic configuration. It is read only for a restore.
	dynamic string
	// marked is set if it is on a share that a host of this cluster has seen.
	marked bool
}

// addsBackups reports whether this run gives a member with data its repository.
func (j *join) addsBackups() bool {
	return j.hasData() && j.before.Cluster.Backups.To == "" && j.Cluster.Backups.To != ""
}

// readRepository checks that the user postgres can use the repository. A member that already uses it is not held up by
// its outage.
func (j *join) readRepository(ctx context.Context) error {
	switch {
	case j.Cluster.Backups.To == "" && j.Restore:
		return errors.New("this cluster has no backups, so --restore has nothing to restore")
	case j.Cluster.Backups.To == "" || j.hasData() && !j.addsBackups():
		return nil
	}
	if _, err := run(ctx, j.host.postgres, "pgbackrest", "version"); err != nil {
		return fmt.Errorf("the backups need pgBackRest: install the package pgbackrest (%w)", err)
	}
	t, err := j.stage(render.Facts{DataDir: "/nonexistent", SocketDir: "/tmp"})
	if err != nil {
		return err
	}
	include, marked := "--config-include-path="+t.path(render.PgBackRestDir), false
	if share := j.Cluster.Backups.Path(); share != "" {
		// Unlike a look-up of the marker, a listing is not answered from NFS's cache.
		names, err := run(ctx, j.host.postgres, "sh", "-c", `test -w "$0" && ls "$0"`, share)
		if err != nil {
			return fmt.Errorf("%s must be a directory that the user postgres can write to, on a share that all members have mounted", share)
		}
		marked = slices.Contains(strings.Split(names, "\n"), filepath.Base(render.ShareMarker(j.Cluster)))
	} else if _, err := j.pgbackrest(ctx, include, "repo-ls"); err != nil { // info takes a missing bucket for an empty one
		cause, _, _ := strings.Cut(err.Error(), "*** Path/Query") // all headers follow
		return fmt.Errorf("pgBackRest cannot read %s: %s\nCheck the bucket, the options --s3-… of `regent init`, and the key in its secrets.yml",
			j.Cluster.Backups.To, strings.TrimRight(cause, ": \n"))
	}
	j.repository, err = j.askRepository(ctx, include)
	j.repository.marked = marked
	if err == nil && j.Restore && j.repository.backups > 0 {
		j.readDynamic(ctx, include)
	}
	return err
}

func (j *join) pgbackrest(ctx context.Context, args ...string) (string, error) {
	return run(ctx, j.host.postgres, "pgbackrest", append([]string{"--stanza=" + j.Cluster.Name, "--io-timeout=10"}, args...)...)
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
	type status struct {
		Code    int
		Message string
	}
	type database struct {
		ID      int
		Version string
	}
	var stanzas []struct {
		Status status
		Repo   []struct{ Status status }
		DB     []database
		Backup []struct {
			Label    string
			Database database
		}
		Archive []struct {
			Database database
			Max      string
		}
	}
	if err := json.Unmarshal(text, &stanzas); err != nil || len(stanzas) != 1 {
		return r, fmt.Errorf("its answer is not understood: %.200s", text)
	}
	const missingPath, noBackup, missingData = 1, 2, 3
	s := stanzas[0]
	for _, repo := range append(s.Repo, struct{ Status status }{s.Status}) {
		if !slices.Contains([]int{0, missingPath, noBackup, missingData}, repo.Status.Code) {
			return r, errors.New(repo.Status.Message)
		}
	}
	if r.used, r.backups = len(s.DB) > 0, len(s.Backup); r.backups == 0 {
		return r, nil
	}
	id := s.Backup[r.backups-1].Database.ID
	r.latest = s.Backup[r.backups-1].Label
	for _, db := range s.DB {
		if db.ID == id {
			r.version, _ = strconv.Atoi(db.Version) // with 0, any version is tried
		}
	}
	for _, archive := range s.Archive {
		if archive.Database.ID == id {
			r.lastWAL = archive.Max
		}
	}
	return r, nil
}

// checkRepository keeps an empty cluster from being created beside the backups of a lost one, and each host from having
// a repository of its own.
func (j *join) checkRepository() error {
	p, r, to := j.peers, j.repository, j.Cluster.Backups.To
	restoring := j.Restore || j.before != nil && j.before.Facts.Restore
	switch {
	case to == "" || j.hasData():
		return nil
	case restoring && r.backups == 0:
		return fmt.Errorf("%s has no backup of the cluster %s", to, j.Cluster.Name)
	case !restoring && !p.created && r.backups > 0:
		return fmt.Errorf("%s has backups of a cluster %s, and no member with its data answers.\n"+
			"If members are only down, start them first. If all are lost for good, add --restore on every host.\n"+
			"For a new, empty cluster, give `regent init` another --backups", to, j.Cluster.Name)
	case !restoring && !p.created && r.used:
		return fmt.Errorf("%s has the WAL of a cluster %s, and no member with its data answers. Start the members first. "+
			"For a new, empty cluster, give `regent init` another --backups", to, j.Cluster.Name)
	case j.Cluster.Backups.Path() != "" && len(p.answering) > 0 && !r.used && !r.marked:
		return fmt.Errorf("%s is not the directory that %s uses: it lacks the file %s. Mount the same share on all members",
			to, p.answering[0].Name, filepath.Base(render.ShareMarker(j.Cluster)))
	}
	return nil
}

// markShare writes the marker as the user postgres, because a share often gives root no rights.
func (j *join) markShare(ctx context.Context) error {
	marker := render.ShareMarker(j.Cluster)
	if marker == "" || !j.IsMember() || j.repository.marked || j.hasData() && !j.addsBackups() {
		return nil
	}
	const text = "By this file, the members of a Regent cluster know that their share is mounted. Without it they make no backup."
	if _, err := run(ctx, j.host.postgres, "sh", "-c", `echo "$1" >"$0"`, marker, text); err != nil {
		return fmt.Errorf("write %s: %w", marker, err)
	}
	return nil
}

// startBackups enables the timer. The first backup waits in a unit of its own, because this host may become the primary
// long after join has returned.
func (j *join) startBackups(ctx context.Context, first bool) error {
	if err := systemctl(ctx, "enable", "--now", "regent-backup.timer"); err != nil {
		return fmt.Errorf("enable the nightly backup: %w", err)
	}
	const unit = "regent-first-backup.service"
	if !first || unitProperty(ctx, unit, "ActiveState") == "active" {
		return nil
	}
	if _, err := run(ctx, nil, "systemd-run", "--collect", "--unit", unit, "--description", "First backup of the cluster "+j.Cluster.Name,
		"--uid", "postgres", "--gid", "postgres", "regent", "backup", "--first", render.MemberFile); err != nil {
		return fmt.Errorf("start the first backup: %w", err)
	}
	return nil
}

// firstBackupWait is ample for a new cluster, which is empty.
const firstBackupWait = 2 * time.Minute

func (j *join) awaitFirstBackup(ctx context.Context) error {
	j.app.Println("Waiting for the first backup.")
	for begun := time.Now(); ; {
		r, err := j.askRepository(ctx)
		switch {
		case err == nil && r.backups > 0:
			j.app.Printf("The first backup is in %s.\n", j.Cluster.Backups.To)
			return nil
		case time.Since(begun) > firstBackupWait:
			return errors.Join(err, fmt.Errorf("the member runs, but the cluster has no backup after %s. "+
				"On the primary's host, see `journalctl -u regent-first-backup`, and run `systemctl start regent-backup`", firstBackupWait))
		}
		if err := session.Wait(ctx, time.Second); err != nil {
			return err
		}
	}
}
