package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// BackupReport is what a member knows of the cluster's backups.
type BackupReport struct {
	BackupRecord
	// MaxAge is regent.backup.max_age, or 0 if the member expects no backups. Since is when it began to expect them.
	MaxAge time.Duration `json:"max_age,omitempty"`
	Since  time.Time     `json:"since,omitzero"`
	// VerifyMaxAge and VerifySince are the same for verifications.
	VerifyMaxAge time.Duration `json:"verify_max_age,omitempty"`
	VerifySince  time.Time     `json:"verify_since,omitzero"`
	// Now is the member's clock.
	Now time.Time `json:"now"`
	// Current is set if the member hears from the store, so that it can't have missed a backup.
	Current bool `json:"current,omitempty"`
}

// Backups is the state of a cluster's backups.
type Backups struct {
	// Last is when the last good backup ended, or zero if none is recorded. Age is how long ago that was.
	Last time.Time     `json:"last,omitzero"`
	Age  time.Duration `json:"age,omitempty"`
	// MaxAge is 0 if no backups are expected.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// Summary says that in sentences.
	Summary string `json:"summary"`
	// Restorable is nil unless the repository has been looked into for the present data. Restore says it in sentences.
	Restorable *Restorable `json:"restorable,omitempty"`
	Restore    string      `json:"restore,omitempty"`
	// Verified, VerifiedAge and VerifyMaxAge are like Last, Age and MaxAge, for a verification that has passed.
	Verified     time.Time     `json:"verified,omitzero"`
	VerifiedAge  time.Duration `json:"verified_age,omitempty"`
	VerifyMaxAge time.Duration `json:"verify_max_age,omitempty"`
	// Verification says how the last one has ended. It is empty if none is recorded or expected.
	Verification string `json:"verification,omitempty"`
}

// BackupSummary is the summary of the backups, unless there is none or a problem has it.
func (a Assessment) BackupSummary() string {
	if a.Backups == nil || slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Code == BackupOverdue }) {
		return ""
	}
	return a.Backups.Summary
}

const makeBackup = "Run `regent backup` on the primary's host."

// backupReports merges the members' reports. The strictest limit applies, and the leader's clock if it reports.
func (a *assessor) backupReports() (all BackupReport, found bool) {
	for _, r := range append([]Report{a.leader}, a.Reports...) {
		b := r.Backups
		if b == nil {
			continue
		}
		if !found {
			all.Now, all.Since, all.VerifySince, found = b.Now, b.Now, b.Now, true
		}
		all.BackupRecord, all.Current = all.Merge(b.BackupRecord, all.Now), all.Current || b.Current
		if b.MaxAge > 0 {
			all.MaxAge = min(cmp.Or(all.MaxAge, b.MaxAge), b.MaxAge)
			if !b.Since.IsZero() && b.Since.Before(all.Since) {
				all.Since = b.Since
			}
		}
		if b.VerifyMaxAge > 0 {
			all.VerifyMaxAge = min(cmp.Or(all.VerifyMaxAge, b.VerifyMaxAge), b.VerifyMaxAge)
			if !b.VerifySince.IsZero() && b.VerifySince.Before(all.VerifySince) {
				all.VerifySince = b.VerifySince
			}
		}
	}
	return all, found
}

func (a *assessor) checkBackups() {
	b, found := a.backupReports()
	if !found {
		return
	}
	a.Backups = &Backups{Last: b.Good.Ended, MaxAge: b.MaxAge, Summary: "No backup is recorded."}
	waited := b.Now.Sub(b.Since)
	if !b.Good.Ended.IsZero() {
		waited = max(b.Now.Sub(b.Good.Ended), 0)
		a.Backups.Age, a.Backups.Summary = waited, fmt.Sprintf("The last good backup ended %s ago%s.", backupSpan(waited), b.Good.where())
		if b.Good.Damage != "" {
			a.Backups.Summary = fmt.Sprintf("The last backup ended %s ago%s, and has damaged pages.", backupSpan(waited), b.Good.where())
		}
		if !b.Good.Of(a.View) {
			a.Backups.Summary += " It is not of the present data."
		}
	}
	if a.Rules.Standby {
		a.Backups.MaxAge, a.Backups.Summary = 0, "A standby cluster makes no backups."
	}
	a.checkDamage(b.BackupRecord)
	a.checkRestorable(b)
	a.checkVerifications(b)
	if a.Backups.MaxAge == 0 {
		return
	}
	if f := b.Failed; f.Ended.After(b.Good.Ended) && f.Of(a.View) {
		a.add(BackupFailed, Warning, "", fmt.Sprintf("The last backup failed %s ago%s.", backupSpan(b.Now.Sub(f.Ended)), f.where()), f.Cause,
			"Fix the cause; `journalctl -u 'regent-backup*'` on that host has the tool's output. "+makeBackup)
	}
	switch {
	case waited <= b.MaxAge && b.Good.Of(a.View):
	case !b.Current:
		a.add(BackupUnknown, Warning, "", "It is not known whether the cluster has a recent backup.",
			"no member that answers knows of one, or hears from the store", "Repair the store, or ask your backup tool.")
	case waited > b.MaxAge:
		title := "A backup is overdue. " + a.Backups.Summary
		if b.Good.Ended.IsZero() {
			title = fmt.Sprintf("No backup has been made in the %s since backups were set up.", backupSpan(waited))
		}
		a.add(BackupOverdue, Warning, "", title, "regent.backup.max_age is "+backupSpan(b.MaxAge),
			makeBackup+" Check that regent-backup.timer, or your own scheduler, runs on all members.")
	case !a.Change.Held(): // no backup can be made before the cluster is opened
		a.backupMissing(b.Good)
	}
}

// checkDamage reports each member whose damage is not known to be over, also while it is down.
func (a *assessor) checkDamage(b BackupRecord) {
	for _, d := range b.Damaged {
		if d.Over || a.report(d.Member).Member == "" { // it was removed
			continue
		}
		remedy := "Act before the clean backups expire. Switch over from %[1]s, and run `regent backup` on the new primary. " +
			"If that finds no damage, check the disk of %[1]s and reinitialize it."
		if b.Good.Member != d.Member && b.Good.Damage == "" && b.Good.Ended.After(d.Ended) {
			remedy = "A later backup of another member is clean. Check the disk of %[1]s, and reinitialize it before it becomes the primary."
		}
		if len(d.Pages) == 0 {
			remedy += " Only a clean backup on %[1]s ends this problem."
		}
		a.add(DataDamaged, Critical, "", fmt.Sprintf("A backup has found damaged pages%s.", d.where()), d.Damage, fmt.Sprintf(remedy, d.Member))
	}
}

// backupMissing is for data without a backup, while the next one is not overdue yet.
func (a *assessor) backupMissing(last BackupRun) {
	switch {
	case last.Ended.IsZero():
		a.add(BackupMissing, Note, "", "The cluster has no backup yet.", "", makeBackup)
	case !last.sameSystem(a.View):
		a.add(BackupMissing, Warning, "", "The present data has no backup.",
			"the last backup has another system identifier, as after a major upgrade", makeBackup)
	default: // the backup that was restored still works, with the archive
		a.add(BackupMissing, Note, "", "No backup has been made since the restore.",
			"the last backup is from a part of the history that the cluster has left", makeBackup)
	}
}

func (r BackupRun) where() string {
	if r.Member == "" {
		return ""
	}
	return " on " + string(r.Member)
}

// backupSpan rounds a duration down to one unit.
func backupSpan(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	case d < 72*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	default:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	}
}
