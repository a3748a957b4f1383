package restore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestTheTimelineIsChosenByTheClustersHistory(t *testing.T) {
	t.Parallel()
	at := func(clock string) string { return "2026-01-01 " + clock + ":00+00" }
	const failover, old = "\tno recovery target specified", "1\t0/3000000\tbefore 2026-01-01 11:05:00+01"
	left := func(tl events.Timeline, clock string, end events.LSN) string {
		return departure{left: tl, at: parseLogTime(at(clock)), end: end, firstXID: 700, nextXID: 800}.record() + "\n"
	}
	type files = map[events.Timeline]string
	// A failover, a restore at 11:00, a second one at 12:00, and a failover.
	restored := files{2: "1\t0/2000000" + failover + "\n"}
	restored[3] = restored[2] + "2\t0/3000000\tbefore " + at("10:00") + left(2, "11:00", 0x8000000)
	restored[4] = restored[2] + "2\t0/5000000\tat restore point \"a; b\"" + left(3, "12:00", 0x4000000)
	restored[5] = restored[4] + "4\t0/9000000" + failover + "\n"
	reverted := files{2: old + left(1, "11:00", 0x8000000), 3: "1\t0/8000100" + failover + left(2, "12:00", 0)}
	stray := files{2: "1\t0/3000000" + failover}
	for _, c := range []struct {
		name             string
		archive          files
		own              events.Timeline
		ownFile          string
		stopped          events.LSN
		backup           sighting
		by, target, flag string
		want             string
	}{
		{name: "no target", archive: restored, own: 5, want: "5 "},
		{name: "after the restores", archive: restored, own: 5, by: "time", target: at("12:30"), want: "5 "},
		{name: "between the restores", archive: restored, own: 5, by: "time", target: at("11:30"), want: "3 "},
		{name: "abandoned by both", archive: restored, own: 5, by: "time", target: at("10:45"), want: "2 "},
		{name: "on a new host", archive: restored, by: "time", target: at("11:30"), want: "3 "},
		{name: "the operator's", archive: restored, own: 5, by: "time", target: at("11:30"), flag: "2", want: "2 "},
		{name: "the latest", archive: restored, own: 5, by: "time", target: at("11:30"), flag: "latest", want: "5 "},
		{name: "the backup's", archive: restored, own: 5, flag: "current", want: "0 "},
		{name: "an LSN before the forks", archive: restored, own: 5, by: "lsn", target: "0/2800000", want: "5 "},
		{name: "an LSN after the abandoned WAL", archive: restored, own: 5, by: "lsn", target: "0/8800000", want: "5 "},
		{name: "an LSN used twice", archive: restored, own: 5, by: "lsn", target: "0/6000000", want: "refused…--timeline 5…--timeline 2"},
		{name: "an XID used once", archive: restored, own: 5, by: "xid", target: "800", want: "5 "},
		{name: "an XID from before the forks", archive: restored, own: 5, by: "xid", target: "699", want: "5 …--timeline 3…--timeline 2"},
		{name: "an XID used twice", archive: restored, own: 5, by: events.BeforeXID, target: "4294968095", want: "refused…--timeline 3"},
		{name: "a name", archive: restored, own: 5, by: "name", target: "x", want: "5 …--timeline 3 (in use until " + at("12:00") + "…2"},
		{name: "before a reverted restore", archive: reverted, own: 3, by: "time", target: at("10:30"), want: "1 "},
		{name: "during a reverted restore", archive: reverted, own: 3, by: "time", target: at("11:30"), want: "2 "},
		{name: "after a revert", archive: reverted, own: 3, by: "time", target: at("12:30"), want: "3 "},
		{name: "a lost history", archive: files{3: reverted[3]}, own: 3, by: "time", target: at("11:30"), want: "refused…--timeline 2"},
		{name: "no record", archive: files{2: old}, own: 2, by: "time", target: at("10:30"), want: "refused…--timeline 1…--timeline 2"},
		{name: "no record, before the fork", archive: files{2: old}, own: 2, by: "time", target: at("10:00"), want: "1 "},
		{
			name: "no record, but a backup since", archive: files{2: old}, own: 2, backup: sighting{2, parseLogTime(at("11:00"))},
			by: "time", target: at("11:30"), want: "2 ",
		},
		{name: "a test restore", archive: stray, own: 1, want: "1 …timeline 2 is not the cluster's"},
		{name: "a stopped member is behind", archive: stray, own: 1, stopped: 0x2000000, want: "2 …give --timeline 1"},
		{name: "a stopped member has more", archive: stray, own: 1, stopped: 0x4000000, want: "refused…--timeline 1 or --timeline 2"},
		{name: "archiving began later", own: 2, backup: sighting{timeline: 2}, want: "2 "},
		{name: "not archived", own: 2, want: "refused…lacks this member's timeline 2…--timeline 1"},
		{name: "not archived, but named", own: 2, flag: "1", want: "1 "},
		{name: "not archived, with a target", own: 2, by: "time", target: at("10:00"), want: "1 …doesn't have this member's timeline 2"},
		{name: "a namesake", archive: stray, own: 2, ownFile: "1\t0/2000000" + failover, want: "refused…timeline 2…--timeline 2"},
	} {
		h := chronology{backups: []sighting{c.backup}, archived: func(tl events.Timeline) (pgdata.Lineage, bool) {
			l, err := pgdata.ParseHistory(c.archive[tl])
			return l, err == nil && len(l) > 0
		}}
		h.own = ownData{Timeline: c.own, Current: c.stopped == 0, control: pgdata.Control{CheckpointLSN: c.stopped}}
		if c.ownFile != "" {
			h.own.dir = t.TempDir()
			path := pgmgr.Config{DataDir: h.own.dir}.WALPath(pgdata.HistoryFile(c.own))
			if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(c.ownFile), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		course, err := h.choose(events.RestoreOptions{By: c.by, Target: c.target}, c.flag)
		got := fmt.Sprintf("%d %s", course.timeline, strings.Join(course.notes(), "; "))
		if err != nil {
			got = "refused: " + err.Error()
		}
		parts := strings.Split(c.want, "…")
		wantFinding(t, []string{got}, parts...)
		if !strings.HasPrefix(got, parts[0]) || len(parts) == 1 && got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestABackupPastAForkThatALaterRestoreUndercutIsNotInTheHistory(t *testing.T) {
	t.Parallel()
	c := course{timeline: 3, lineage: pgdata.Lineage{{Timeline: 1, LSN: 500}, {Timeline: 2, LSN: 300}}}
	if !c.includes(1, 300) || c.includes(1, 400) || c.includes(2, 600) || !c.includes(3, 900) || c.includes(4, 100) {
		t.Errorf("%+v", pgmgr.Straightened(c.lineage))
	}
}

// wantFinding fails unless one of the texts has all the parts.
func wantFinding(t *testing.T, found []string, parts ...string) {
	t.Helper()
	if !slices.ContainsFunc(found, func(text string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
	}) {
		t.Errorf("nothing says %q in %q", parts, found)
	}
}
