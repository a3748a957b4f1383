package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr/restore"
)

// listing is the output of --list. Backups and Restorable are nil if the tool can't tell.
type listing struct {
	Backups    []listedBackup     `json:"backups"`
	Restorable *health.Restorable `json:"restorable"`
	// LastBackup is the last good one that `regent backup` has recorded.
	LastBackup time.Time `json:"last_backup,omitzero"`
	// Verification is the last one, and Verified the last that has passed.
	Verification health.Verification `json:"verification,omitzero"`
	Verified     health.Verification `json:"verified,omitzero"`
}

type listedBackup struct {
	Label      string          `json:"label"`
	Type       string          `json:"type"`
	Repository int             `json:"repository"`
	Began      time.Time       `json:"began"`
	Ended      time.Time       `json:"ended"`
	Timeline   events.Timeline `json:"timeline"`
	Size       int64           `json:"size"`
	Copied     int64           `json:"copied"`
	Stored     int64           `json:"stored"`
	// OtherData is set for a backup from before a major upgrade, or from a reverted one.
	OtherData    bool `json:"other_data"`
	Damaged      bool `json:"damaged"`
	Unrestorable bool `json:"unrestorable"`
	// Release is that of pgBackRest. If it is newer than this host's, this host may be unable to restore the backup.
	Release string `json:"pgbackrest"`
	newer   bool
}

// list asks the repository, and records the answer, so that the page and the metrics show the same.
func (j *job) list(ctx context.Context) error {
	j.recordWithin = interruptedWithin
	c, unread := j.view(ctx)
	if unread != nil {
		j.app.Errorf("Warning: the DCS cannot be read, so a recent verification may be missing: %s\n", j.scrubbed(unread.Error()))
	}
	known := j.known(c)
	catalog, r, err := j.restorable(ctx, nil, known)
	l := listing{LastBackup: known.Good.Ended}
	l.Verification, l.Verified = known.Verifications.Of(c.ClusterView)
	if catalog != nil {
		l.Backups = listed(catalog.Backups, known.Verifications.Unrestorable())
	}
	if catalog != nil && err == nil {
		l.Restorable = &r
		_ = j.recordRestorable(ctx, r) // it has warned
	}
	if j.JSON {
		text, _ := json.MarshalIndent(l, "", "  ") // it has only plain values
		j.app.Printf("%s\n", text)
	} else {
		j.app.Printf("%s", l.text(err == nil, time.Now()))
	}
	if err != nil {
		return session.Fail("It is not known to when the cluster can be restored: %s", shorten(j.scrubbed(err.Error())))
	}
	return nil
}

func listed(all []restore.ListedBackup, unrestorable []string) []listedBackup {
	list := []listedBackup{}
	for _, b := range all {
		list = append(list, listedBackup{
			Label: b.Label, Type: b.Type, Repository: b.Repository, Began: b.Began, Ended: b.Ended, Timeline: b.Timeline,
			Size: b.Size, Copied: b.Copied, Stored: b.Stored,
			OtherData: !b.Present, Damaged: b.Damaged, Unrestorable: slices.Contains(unrestorable, b.Set),
			Release: b.Release, newer: b.Newer,
		})
	}
	return list
}

func (l listing) text(answered bool, now time.Time) string {
	var lines []string
	if len(l.Backups) > 0 {
		t := session.Table{
			Header: []string{"Backup", "Type", "Ended (UTC)", "TL", "Data", "Stored", "Remark"},
			Right:  []bool{false, false, false, true, true, true, false},
		}
		for _, b := range l.Backups {
			t.Rows = append(t.Rows, []string{
				b.Label, b.Type, b.Ended.Format(time.DateTime), fmt.Sprint(uint32(b.Timeline)), events.Size(b.Size), events.Size(b.Stored), b.remark(),
			})
		}
		lines = append(lines, strings.TrimSuffix(t.String(), "\n"))
	}
	switch r := l.Restorable; {
	case r != nil && r.Gap == "" && r.Full > 0 && !l.Backups[len(l.Backups)-1].Unrestorable:
		lines = append(lines, r.Sentences(), "Without a target, a restore gets all archived commits.")
	case r != nil:
		lines = append(lines, r.Sentences())
	case answered && l.LastBackup.IsZero():
		lines = append(lines, onlyBackRest, "No backup is recorded.")
	case answered:
		lines = append(lines, onlyBackRest, "The last good backup ended at "+l.LastBackup.Format(time.DateTime)+" UTC.")
	}
	lines = append(lines, l.Verification.Sentence(now))
	if l.Verification.Cause != "" {
		lines = append(lines, "Cause: "+session.Printable(l.Verification.Cause))
		if v := l.Verified; !v.Ended.IsZero() {
			lines = append(lines, "The last one that passed ended at "+v.Ended.Format(time.DateTime)+" UTC.")
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

const onlyBackRest = "Ask your backup tool for its backups: this member has no method that restores with pgBackRest."

func (b listedBackup) remark() string {
	var all []string
	for _, r := range []struct {
		applies bool
		text    string
	}{
		{b.OtherData, "not of the present data"}, {b.Damaged, "damaged pages"}, {b.Unrestorable, "may not restore"},
		{b.newer, "may need pgBackRest " + b.Release}, {b.Repository > 1, fmt.Sprint("repo", b.Repository)},
	} {
		if r.applies {
			all = append(all, r.text)
		}
	}
	return strings.Join(all, ", ")
}
