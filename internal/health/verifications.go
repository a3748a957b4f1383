package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Verification is one attempt to restore the latest backup, and to check the copy.
type Verification struct {
	Ended  time.Time       `json:"ended"`
	Member events.NodeName `json:"member"`
	System events.SystemID `json:"system_id,omitempty"`
	// Backup is the label of the backup. It is empty if none was tried, or the tool has no labels.
	Backup string `json:"backup,omitempty"`
	// Cause is why it failed, without secrets. It is empty if it passed.
	Cause string `json:"cause,omitempty"`
	// Unrestorable is set if the backup or its WAL could not be restored at all.
	Unrestorable bool `json:"unrestorable,omitempty"`
}

// Claim says that a member has begun a verification, so that the others make none. One without a member ends that.
type Claim struct {
	Began  time.Time       `json:"began"`
	Member events.NodeName `json:"member"`
}

// Verifications are in order, the latest first.
type Verifications []Verification

// set is the label of the full backup that the backup needs.
func (v Verification) set() string {
	full, _, _ := strings.Cut(v.Backup, "_")
	return full
}

// mostVerifications is enough for a year of weekly full backups.
const mostVerifications = 64

// condensed keeps the last one that passed, the last one that failed, and what Unrestorable needs.
func (all Verifications) condensed(now time.Time) Verifications {
	all = slices.DeleteFunc(all, func(v Verification) bool { return v.Ended.IsZero() || v.Ended.Sub(now) >= clockSlack })
	slices.SortFunc(all, func(x, y Verification) int { return cmp.Or(y.Ended.Compare(x.Ended), cmp.Compare(x.Member, y.Member)) })
	var kept Verifications
	for _, v := range all {
		v.Ended = v.Ended.UTC() // so that equal records compare equal
		first := !slices.ContainsFunc(kept, func(k Verification) bool { return k.Cause == "" == (v.Cause == "") })
		decides := v.Unrestorable || v.Cause == "" && slices.ContainsFunc(all, func(o Verification) bool {
			return o.Unrestorable && o.set() == v.set()
		})
		if first || decides && len(kept) < mostVerifications && !slices.ContainsFunc(kept, func(k Verification) bool {
			return k.set() == v.set() && k.Unrestorable == v.Unrestorable && k.Cause == "" == (v.Cause == "")
		}) {
			kept = append(kept, v)
		}
	}
	return kept
}

// Of returns the last one and the last that passed, for the cluster's present data. Each may be zero.
func (all Verifications) Of(view events.ClusterView) (last, passed Verification) {
	for _, v := range slices.Backward(all) {
		if (BackupRun{System: v.System}).sameSystem(view) {
			last = v
			if v.Cause == "" {
				passed = v
			}
		}
	}
	return last, passed
}

// Unrestorable returns the full backups of which one, or a backup that needs it, has not restored, and none has passed since.
// It is not known which backup of such a set has the fault.
func (all Verifications) Unrestorable() (sets []string) {
	var passed []string
	for _, v := range all {
		switch {
		case v.Cause == "":
			passed = append(passed, v.set())
		case v.Unrestorable && !slices.Contains(passed, v.set()):
			sets = append(sets, v.set())
		}
	}
	return sets
}

// Sentence says how the verification has ended, without the cause.
func (v Verification) Sentence(now time.Time) string {
	of, result := "", "passed"
	if v.Backup != "" {
		of = ", of the backup " + v.Backup + ","
	}
	if v.Cause != "" {
		result = "failed"
	}
	if v.Ended.IsZero() {
		return "No verification is recorded."
	}
	return fmt.Sprintf("The last verification%s %s %s ago on %s.", of, result, backupSpan(now.Sub(v.Ended)), v.Member)
}

func (a *assessor) checkVerifications(b BackupReport) {
	last, passed := b.Verifications.Of(a.View)
	waited := b.Now.Sub(b.VerifySince)
	if !passed.Ended.IsZero() {
		a.Backups.Verified, a.Backups.VerifiedAge = passed.Ended, max(b.Now.Sub(passed.Ended), 0)
		waited = min(waited, a.Backups.VerifiedAge)
	}
	if !a.Rules.Standby {
		a.Backups.VerifyMaxAge = b.VerifyMaxAge
	}
	if !last.Ended.IsZero() || a.Backups.VerifyMaxAge > 0 {
		a.Backups.Verification = last.Sentence(b.Now)
	}
	const verify = "`regent backup --verify` on a standby's host."
	switch {
	case a.Backups.VerifyMaxAge == 0:
	case last.Unrestorable:
		a.add(VerificationFailed, Warning, "", a.Backups.Verification, last.Cause,
			"That backup does not restore. Run `regent backup --full` on the primary's host, and then "+verify)
	case last.Cause != "":
		a.add(VerificationFailed, Warning, "", a.Backups.Verification, last.Cause,
			"Fix the cause; `journalctl -u regent-backup-verify` on that host has the whole output. Then run "+verify)
	case waited > b.VerifyMaxAge && b.Current: // without the store, one may have been missed
		a.add(VerificationOverdue, Warning, "", "A verification of the backups is overdue. "+a.Backups.Verification,
			"none has passed within "+backupSpan(b.VerifyMaxAge), "Run "+verify+" Check that regent-backup-verify.timer runs on all members.")
	}
}
