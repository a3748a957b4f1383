package install

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// `regent apply` moves the backups in three steps. Until the last, the former repository gets all WAL, and so stays whole.
//
//  1. Each member's join makes the new repository the first, and keeps the former as another one in formerFile.
//  2. The primary makes a full backup, which goes to the first (BackUpMoved).
//  3. Each member deletes formerFile (EndMove). So that file also says that a move is unfinished.

func formerFile(c plan.Cluster) string { return plan.PgBackRestFile(c.Name + ".former") }

const (
	// formerRepo is the last repository that every release of pgBackRest allows. So the plan's own further ones can stay.
	formerRepo = "repo4-"
	formerCA   = plan.TLSDir + "/former-" + plan.S3CAFile
)

// moves reports whether this run gives a member with data another place for its backups.
func (j *join) moves() bool {
	return j.hasData() && j.before.Cluster.Backups.To != "" && j.changes(`^pgbackrest\.repo1-(type|path|s3-bucket)$`)
}

func (j *join) isMoving() bool {
	return j.moves() || j.IsMember() && exists(j.host.path(formerFile(j.Cluster)))
}

// beginMove runs before any other file changes, because only the member's present file has the former repository's keys.
func (j *join) beginMove(ctx context.Context) error {
	if !j.moves() {
		return nil
	}
	t, err := j.stage(j.facts)
	if err == nil {
		_, err = j.pgbackrest(ctx, t.include(), "--no-online", "stanza-create") // so a standby can do it
	}
	if err = errors.Join(err, nolink.RemoveAll(trialDir)); err != nil {
		return fmt.Errorf("prepare %s: %w", j.Cluster.Backups.To, err)
	}
	return j.keepFormer()
}

// keepFormer writes formerFile. That of an unfinished move stays, because only its repository is known to be whole.
func (j *join) keepFormer() error {
	path := plan.PgBackRestFile(j.Cluster.Name)
	s := j.steps[slices.IndexFunc(j.steps, func(s step) bool { return s.Path == path })] // moves has found a change in it
	former := plan.File{Path: formerFile(j.Cluster), Text: asFormer(path, s.found, j.Cluster), Access: plan.PostgresGroup}
	if kept, err := nolink.Read(j.host.path(former.Path)); err == nil {
		if placeIn(kept) != placeIn(asFormer(path, s.Text, j.Cluster)) {
			return nil
		}
		former.Text = nil // the move is taken back, and pgBackRest refuses a repository twice
	}
	if ca, err := nolink.Read(j.host.path(plan.TLSDir + "/" + plan.S3CAFile)); err == nil { // the new one may replace it
		if err := j.host.write(plan.File{Path: formerCA, Text: ca, Access: plan.PostgresGroup}); err != nil {
			return err
		}
	}
	return j.host.write(former)
}

// asFormer turns the first repository of a file into one from which nothing expires.
func asFormer(path string, file []byte, c plan.Cluster) []byte {
	text := "# The former repository gets the WAL too, until `regent apply` has moved the backups.\n[" + c.Stanza() + "]\n" +
		formerRepo + "retention-full=9999999\n"
	d, _ := plan.ParseDocument(path, file) // pgBackRest's file always parses
	for _, key := range slices.Sorted(maps.Keys(d.Values)) {
		if name, is := strings.CutPrefix(key, plan.PgBackRest+".repo1-"); is && !strings.HasPrefix(name, "retention-") {
			for _, value := range d.Values[key] {
				text += formerRepo + name + "=" + strings.Replace(value, plan.TLSDir+"/"+plan.S3CAFile, formerCA, 1) + "\n"
			}
		}
	}
	return []byte(text)
}

func placeIn(former []byte) (place string) {
	for line := range strings.Lines(string(former)) {
		if strings.HasPrefix(line, formerRepo+"path=") || strings.HasPrefix(line, formerRepo+"s3-bucket=") {
			place += line
		}
	}
	return place
}

// installedMember is for the steps that follow the joins.
func installedMember() (*join, error) {
	j := &join{host: tree{root: "/"}}
	r, err := readRecord(j.host)
	if err != nil || r.Host == nil {
		return nil, errors.Join(errors.New("this host is no member"), err)
	}
	j.Cluster, j.facts = r.Host.Cluster, r.Host.Facts
	j.host.postgres, err = lookUpPostgres()
	return j, err
}

// BackUpMoved makes a full backup on this host's primary, and returns its label in the new repository.
func BackUpMoved(ctx context.Context) (string, error) {
	j, err := installedMember()
	if err != nil {
		return "", err
	}
	// A restore needs the histories of the timelines, and PostgreSQL archives each only once.
	histories, _ := filepath.Glob(filepath.Join(j.facts.DataDir, "pg_wal", "*.history")) // the first timeline has none
	onlyNew := "--config=" + plan.PgBackRestFile(j.Cluster.Name)
	for _, file := range histories {
		if _, err := j.pgbackrest(ctx, onlyNew, "--no-archive-async", "archive-push", file); err != nil {
			return "", fmt.Errorf("archive %s: %w", file, err)
		}
	}
	begun := time.Now().Unix()
	// The variable keeps the expiry that follows a backup away from the former repository.
	if _, err := run(ctx, nil, "env", "PGBACKREST_REPO=1", "regent", "backup", "--full", plan.MemberFile); err != nil {
		return "", fmt.Errorf("%w\nThe WAL goes to both repositories. If the former is gone for good, empty %s on all members, "+
			"and wait until the primary archives again, which can take ten minutes", err, formerFile(j.Cluster))
	}
	r, err := j.askRepository(ctx, "--repo=1")
	if err == nil && r.latest.Timestamp.Start < begun {
		err = fmt.Errorf("%s has got no backup, perhaps because the primary has changed", j.Cluster.Backups.To)
	}
	return r.latest.Label, err
}

// EndMove gives up the former repository, when this host sees that backup or a later one. A standby cluster has no label, because
// it makes no backups.
func EndMove(ctx context.Context, label string) error {
	j, err := installedMember()
	for begun := time.Now(); err == nil; err = routines.Wait(ctx, time.Second) {
		switch r, err := j.askRepository(ctx, "--repo=1"); {
		case err != nil:
			return err
		case r.latest.Label >= label && (r.backups > 0 || j.Cluster.Backups.Stanza == ""):
			if err := j.markMoved(ctx); err != nil {
				return err
			}
			return errors.Join(nolink.Remove(formerFile(j.Cluster)), nolink.Remove(formerCA))
		case time.Since(begun) > shareWait:
			return fmt.Errorf("%s lacks the primary's backup. All members must have the same share mounted there", j.Cluster.Backups.To)
		}
	}
	return err
}
