package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
)

const thisSystem, otherSystem = "7000000000000000001", "7000000000000000002"

func hoursAgo(hours time.Duration) time.Time {
	return time.Date(2030, 1, 20, 0, 0, 0, 0, time.UTC).Add(-hours * time.Hour)
}

func ranAgo(hours time.Duration) BackupRun {
	return BackupRun{Ended: hoursAgo(hours), Member: "b", System: thisSystem, Timeline: 3, LSN: 300, Cause: "no room"}
}

// history gives the leader a timeline, and the history these pairs of a timeline and its end.
func (w trio) history(now events.Timeline, pairs ...int) {
	w.View.Members[0].Timeline = now
	for pair := range slices.Chunk(pairs, 2) {
		w.View.History.Lines = append(w.View.History.Lines, events.HistoryLine{Timeline: events.Timeline(pair[0]), LSN: events.LSN(pair[1])})
	}
}

// damaged lets the backup that c knows of find a damaged page.
func (w trio) damaged() {
	w.c.Backups.Good.Damage = "page 7"
	w.c.Backups.Damaged = []Damage{{BackupRun: w.c.Backups.Good}}
}

// In each case only c knows of a backup, which is 20 hours old, and all have expected backups for 100 hours.
var backupCases = []struct {
	name     string
	change   func(trio)
	problems string
	words    string
}{
	{"recent", func(trio) {}, "", "all is well.\nBackup: The last good backup ended 20 hours ago on b."},
	{"its maker is lost", func(w trio) { lose(w.b) }, "", "20 hours ago on b"},
	{"the leader runs Patroni", func(w trio) { w.a.Backups, w.a.Partial = nil, true }, "", "20 hours ago"},
	{"at the limit", func(w trio) { w.c.Backups.Good = ranAgo(26) }, "", "26 hours ago"},
	{"too old", func(w trio) { w.c.Backups.Good = ranAgo(27) }, "warning backup-overdue",
		"A backup is overdue. The last good backup ended 27 hours ago on b. Cause: regent.backup.max_age is 26 hours"},
	{"the strictest limit", func(w trio) { w.b.Backups.MaxAge = time.Hour }, "warning backup-overdue", "max_age is 60 minutes"},
	{"never one", func(w trio) { w.c.Backups.Good = BackupRun{} }, "warning backup-overdue", "in the 4 days since"},
	{"a new member gives no new grace", func(w trio) { w.c.Backups.Good, w.a.Backups.Since = BackupRun{}, hoursAgo(1) },
		"warning backup-overdue", ""},
	{"a new cluster", func(w trio) {
		w.c.Backups, w.a.Backups.Since, w.b.Backups.Since = nil, hoursAgo(1), time.Time{}
	}, "note backup-missing", "a is the primary. The present data has no backup"},
	{"failed", func(w trio) { w.a.Backups.Failed = ranAgo(3) }, "warning backup-failed", "failed 3 hours ago on b. Cause: no room."},
	{"damaged, which an earlier release drops", func(w trio) { w.a.Backups.Good = ranAgo(20); w.damaged() },
		"critical data-damaged", "found damaged pages on b. Cause: page 7."},
	{"damaged, then failed", func(w trio) { w.damaged(); w.a.Backups.Failed = ranAgo(3) },
		"critical data-damaged warning backup-failed", "20 hours ago on b, and has damaged pages"},
	{"damaged, and another member is clean", func(w trio) { w.damaged(); w.a.Backups.Good = ranAgo(1); w.a.Backups.Good.Member = "a" },
		"critical data-damaged", "Check the disk of b, and reinitialize it"},
	{"damaged, and down", func(w trio) { w.damaged(); lose(w.b) }, "critical data-damaged", "damaged pages on b"},
	{"damaged, and removed", func(w trio) { w.damaged(); w.c.Backups.Damaged[0].Member = "d" }, "", ""},
	{"damaged, then replaced", func(w trio) { w.damaged(); w.b.Backups.Damaged = []Damage{{BackupRun: ranAgo(20), Over: true}} }, "", ""},
	{"damaged again", func(w trio) { w.damaged(); w.b.Backups.Damaged = []Damage{{BackupRun: ranAgo(21), Over: true}} },
		"critical data-damaged", ""},
	{"failed, then good", func(w trio) { w.a.Backups.Failed = ranAgo(21) }, "", ""},
	{"failed for long", func(w trio) { w.c.Backups.Good, w.a.Backups.Failed = ranAgo(50), ranAgo(2) },
		"warning backup-failed warning backup-overdue", ""},
	{"a date in the future hides nothing", func(w trio) { w.c.Backups.Good, w.b.Backups.Good = ranAgo(27), ranAgo(-900) },
		"warning backup-overdue", ""},
	{"a standby's clock is wrong", func(w trio) { w.b.Backups.Now = hoursAgo(-900) }, "", "20 hours ago"},
	{"no store, and recent", func(w trio) { w.a.Backups.Current, w.b.Backups, w.c.Backups.Current = false, nil, false }, "", ""},
	{"no store, and old", func(w trio) { w.a.Backups.Current, w.b.Backups.Current, w.c.Backups = false, false, nil },
		"warning backup-unknown", "not known"},
	{"a major upgrade", func(w trio) { w.View.Initialize.SystemID, w.a.Backups.Failed = otherSystem, ranAgo(3) },
		"warning backup-missing", "another system identifier"},
	{"a held upgrade", func(w trio) {
		w.View.Initialize.SystemID, w.Change.Hold, w.Change.Phase = otherSystem, true, cutover.Serving
	}, "", "It is not of the present data."},
	{"a failover", func(w trio) { w.history(4, 1, 100, 2, 200, 3, 300) }, "", ""},
	{"a shortened history", func(w trio) { w.history(6, 5, 500) }, "", ""},
	{"the same timeline", func(w trio) { w.history(3, 1, 100, 2, 200) }, "", ""},
	{"a restore", func(w trio) { w.history(4, 1, 100, 2, 200, 3, 299) }, "note backup-missing", "since the restore"},
	{"a restore to an earlier timeline", func(w trio) { w.history(4, 1, 50) }, "note backup-missing", "since the restore"},
	{"a standby cluster", func(w trio) { w.a.Rules.Standby, w.c.Backups.Good = true, ranAgo(99) }, "", "makes no backups"},
	{"verified", func(w trio) { w.verifies(verified(50, "1F", ""), verified(60, "1F", "no room")) }, "", ""},
	{"verified long ago", func(w trio) { w.verifies(verified(51, "1F", "")) }, "warning verification-overdue", "1F, passed 51 hours ago on b"},
	{"never verified", func(w trio) { w.verifies() }, "warning verification-overdue", "No verification is recorded"},
	{"verifications are new", func(w trio) { w.verifies(verified(900, "1F", "")); w.c.Backups.VerifySince = hoursAgo(3) }, "", ""},
	{"a verification has failed", func(w trio) { w.verifies(verified(60, "1F", ""), verified(1, "", "no room")) },
		"warning verification-failed", "failed 60 minutes ago on b. Cause: no room."},
	{"a backup doesn't restore", func(w trio) { w.verifies(verified(1, "1F", "bad file")) }, "warning verification-failed", "--full"},
	{"verifications are turned off", func(w trio) { w.c.Backups.Verifications = Verifications{verified(1, "1F", "bad file")} }, "", ""},
	{"a gap after the last backup", func(w trio) { w.gap(1, 2) }, "warning backup-missing", "lacks the segment SEGMENT"},
	{"a segment that may be late", func(w trio) { w.gap(1, 1) }, "", ""},
	{"a backup since the gap", func(w trio) { w.gap(21, 22) }, "", ""},
	{"a copy writes to the archive", func(w trio) { w.gap(1, 1); w.c.Backups.Restorable.Foreign = 7 }, "warning archive-shared", "timeline 7"},
	{"turned off", func(w trio) {
		w.a.Backups, w.b.Backups, w.c.Backups.MaxAge, w.c.Backups.Good, w.c.Backups.Failed = nil, nil, 0, ranAgo(99), ranAgo(1)
	}, "", "4 days ago"},
}

func TestBackupsAreAssessedFromAnyMembersRecord(t *testing.T) {
	for _, c := range backupCases {
		w := newTrio()
		w.View.Initialize.SystemID = thisSystem
		for i := range w.Reports {
			w.Reports[i].Backups = &BackupReport{MaxAge: 26 * time.Hour, Since: hoursAgo(100), Now: hoursAgo(0), Current: true}
		}
		w.c.Backups.Good = ranAgo(20)
		c.change(w)
		a := Assess(*w.Cluster)
		var problems []string
		for _, p := range a.Problems {
			if strings.HasPrefix(string(p.Code), "backup-") || p.Code == DataDamaged || p.Code == ArchiveShared ||
				strings.HasPrefix(string(p.Code), "verification-") {
				problems = append(problems, p.Severity.String(), string(p.Code))
			}
		}
		text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n")
		if strings.Join(problems, " ") != c.problems || !strings.Contains(text, c.words) {
			t.Errorf("%s: want %q and %q:\n%s", c.name, c.problems, c.words, text)
		}
	}
}

func TestAClusterWithoutBackupsHearsNothingOfThem(t *testing.T) {
	if a := Assess(*newTrio().Cluster); a.Backups != nil || len(a.Problems) > 0 {
		t.Errorf("%+v", a)
	}
}
