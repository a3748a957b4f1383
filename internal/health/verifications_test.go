package health

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
)

func verified(hours time.Duration, backup, cause string) Verification {
	return Verification{
		Ended: hoursAgo(hours), Member: "b", System: thisSystem, Backup: backup, Cause: cause, Unrestorable: cause == "bad file",
	}
}

// verifies makes c expect a verification within 50 hours, since 100 hours, and know of some.
func (w trio) verifies(all ...Verification) {
	w.c.Backups.VerifyMaxAge, w.c.Backups.VerifySince, w.c.Backups.Verifications = 50*time.Hour, hoursAgo(100), all
}

func (w trio) gap(seen, since time.Duration) {
	w.c.Backups.Restorable = Restorable{Seen: hoursAgo(seen), System: thisSystem, Full: 1, Gap: "SEGMENT", GapSince: hoursAgo(since)}
}

func TestTheRecordRemembersWhichBackupsDoNotRestore(t *testing.T) {
	all := Verifications{
		verified(900, "0F", ""), verified(800, "1F_1D", "bad file"), verified(700, "2F", "bad file"), verified(690, "2F_1D", ""),
		verified(600, "3F", ""), verified(590, "3F_1D", "bad file"), verified(500, "4F", ""), verified(-5, "3F", ""),
	}
	for hours := range time.Duration(200) {
		all = append(all, verified(hours+1, fmt.Sprint("5F_", hours), "no room"))
	}
	var forward, backward BackupRecord
	for i := range all {
		forward = forward.Merge(BackupRecord{Verifications: all[i : i+1]}, hoursAgo(0))
	}
	backward = BackupRecord{Verifications: all[100:]}.Merge(BackupRecord{Verifications: all[:100]}, hoursAgo(0))
	last, passed := forward.Verifications.Of(newTrio().View)
	if got := forward.Verifications.Unrestorable(); !slices.Equal(got, []string{"3F", "1F"}) || len(forward.Verifications) > 8 ||
		last != all[8] || passed.Backup != "4F" || !reflect.DeepEqual(backward.Verifications.Unrestorable(), got) {
		t.Errorf("%v don't restore by %+v", got, forward.Verifications)
	}
}
