package backup

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr/restore"
)

func TestWhenADifferentialBackupWillNotDo(t *testing.T) {
	sunday := time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)
	type world struct {
		all          []restore.ListedBackup
		view         events.ClusterView
		unrestorable []string
	}
	left := func(w *world, at events.LSN) { w.view.History.Lines = []events.HistoryLine{{Timeline: 1, LSN: at}} }
	for name, c := range map[string]struct {
		change func(*world)
		want   string
	}{
		"a weekday":             {func(*world) {}, ""},
		"a failover":            {func(w *world) { left(w, 200) }, ""},
		"an older set is bad":   {func(w *world) { w.unrestorable = []string{"old"} }, ""},
		"two sets are bad":      {func(w *world) { w.unrestorable = []string{"old", "new"} }, ""},
		"a new cluster":         {func(w *world) { w.all = nil }, "has none"},
		"an upgrade":            {func(w *world) { w.all[1].Present = false }, "has none"},
		"a missed Sunday":       {func(w *world) { w.all[1].Type = "diff" }, "since Sunday, January 3"},
		"in another repo":       {func(w *world) { w.all[1].Repository = 2 }, "since Sunday"},
		"a restore":             {func(w *world) { left(w, 99) }, "restored"},
		"an older pgBackRest":   {func(w *world) { w.all[1].Newer = true }, "is older"},
		"a failed verification": {func(w *world) { w.unrestorable = []string{"new"} }, "verification"},
	} {
		var w world
		for i, label := range []string{"old", "new"} {
			at := sunday.AddDate(0, 0, 7*(i-1))
			w.all = append(w.all, restore.ListedBackup{
				Label: label, Type: "full", Repository: 1, Began: at, Ended: at, Timeline: 1, LSN: 100, Present: true,
			})
		}
		c.change(&w)
		if got := whyFull(w.all, sunday, w.view, w.unrestorable); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOneStandbyVerifiesWhenItIsDue(t *testing.T) {
	now := time.Date(2020, 1, 7, 4, 30, 0, 0, time.UTC) // a Tuesday
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	ran := func(hours time.Duration, cause string) health.Verifications {
		return health.Verifications{{Ended: ago(hours), Member: "b", Cause: cause}}
	}
	for name, c := range map[string]struct {
		record health.BackupRecord
		want   string
	}{
		"the first":        {health.BackupRecord{}, ""},
		"passed on Monday": {health.BackupRecord{Verifications: ran(23, "")}, "No verification is due"},
		"Monday is missed": {health.BackupRecord{Verifications: ran(30, "")}, ""},
		"failed since":     {health.BackupRecord{Verifications: append(ran(23, ""), ran(2, "no room")...)}, ""},
		"b is at it":       {health.BackupRecord{Verifying: health.Claim{Began: ago(1), Member: "b"}}, "b has begun"},
		"b has failed":     {health.BackupRecord{Verifying: health.Claim{Began: ago(2), Member: "b"}, Verifications: ran(1, "no room")}, ""},
		"b has crashed":    {health.BackupRecord{Verifying: health.Claim{Began: ago(24), Member: "b"}}, ""},
		"b was stopped":    {health.BackupRecord{Verifying: health.Claim{Began: ago(1)}}, ""},
		"its own claim":    {health.BackupRecord{Verifying: health.Claim{Began: ago(1), Member: "a"}}, ""},
		"an upgrade":       {health.BackupRecord{Good: health.BackupRun{Ended: ago(1), System: "7000000000000000002"}}, "no backup to verify"},
	} {
		j := job{config: &config.Config{Name: "a"}}
		j.config.Regent.RunDir = t.TempDir()
		j.config.Regent.Backup.VerifyOn, _ = config.ParseDays("Mon") // it is valid
		c.record = c.record.Merge(health.BackupRecord{Good: health.BackupRun{Ended: ago(2)}}, now)
		if err := backups.Save(j.config.Regent.RunDir, c.record); err != nil {
			t.Fatal(err)
		}
		if got := j.whyNoVerification(session.Cluster{}, now); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			text, _ := json.Marshal(c.record) // it has only plain values
			t.Errorf("%s: got %q, want %q: %s", name, got, c.want, text)
		}
	}
}

func TestTheListSaysWhatCanBeRestored(t *testing.T) {
	at := time.Date(2027, 1, 3, 2, 30, 0, 0, time.UTC)
	l := listing{
		Backups: listed([]restore.ListedBackup{
			{Label: "1F", Type: "full", Set: "1F", Ended: at, Timeline: 1, Size: 5 << 30, Stored: 1 << 30, Present: true},
			{Label: "2F_3D", Type: "diff", Set: "2F", Ended: at, Timeline: 2, Present: true, Damaged: true},
		}, []string{"2F"}),
		Restorable:   &health.Restorable{Full: 1, Periods: []health.Period{{From: at, To: at.Add(time.Hour)}}},
		Verification: health.Verification{Ended: at, Member: "b", Backup: "2F_3D", Cause: "bad file"},
	}
	const want = `+--------+------+---------------------+----+--------+--------+--------------------------------+
| Backup | Type | Ended (UTC)         | TL |   Data | Stored | Remark                         |
+--------+------+---------------------+----+--------+--------+--------------------------------+
| 1F     | full | 2027-01-03 02:30:00 |  1 | 5.0 GB | 1.0 GB |                                |
| 2F_3D  | diff | 2027-01-03 02:30:00 |  2 |    0 B |    0 B | damaged pages, may not restore |
+--------+------+---------------------+----+--------+--------+--------------------------------+
A restore can go to any time from 2027-01-03 02:30:00+00 to 2027-01-03 03:30:00+00.
The last verification, of the backup 2F_3D, failed 3 hours ago on b.
Cause: bad file
`
	if got := l.text(true, at.Add(3*time.Hour)); got != want {
		t.Errorf("got:\n%s", got)
	}
}
