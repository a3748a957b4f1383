package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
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
		{name: "not archived", own: 2, want: "1 …doesn't have this member's timeline 2"},
		{name: "a namesake", archive: stray, own: 2, ownFile: "1\t0/2000000" + failover, want: "2 …doesn't have this member's timeline 2"},
	} {
		h := chronology{backups: []sighting{c.backup}, archived: func(tl events.Timeline) (pgdata.Lineage, bool) {
			l, err := pgdata.ParseHistory(c.archive[tl])
			return l, err == nil && len(l) > 0
		}}
		h.own = ownData{timeline: c.own, current: c.stopped == 0, control: pgdata.Control{CheckpointLSN: c.stopped}}
		if c.ownFile != "" {
			h.own.dir = t.TempDir()
			path := Config{DataDir: h.own.dir}.walPath(pgdata.HistoryFile(c.own))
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
		if wantFinding(t, []string{got}, parts...); !strings.HasPrefix(got, parts[0]) || len(parts) == 1 && got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestABackupPastAForkThatALaterRestoreUndercutIsNotInTheHistory(t *testing.T) {
	t.Parallel()
	c := course{timeline: 3, lineage: pgdata.Lineage{{Timeline: 1, LSN: 500}, {Timeline: 2, LSN: 300}}}
	if !c.includes(1, 300) || c.includes(1, 400) || c.includes(2, 600) || !c.includes(3, 900) || c.includes(4, 100) {
		t.Errorf("%+v", straightened(c.lineage))
	}
}

func TestAResultWarnsIfTheDataEndsFarBeforeTheTarget(t *testing.T) {
	t.Parallel()
	o, backup := events.RestoreOptions{By: "time", Target: "2026-01-01 10:30:00+00"}, parseLogTime("2026-01-01 02:30:00+00")
	for commit, want := range map[string]string{
		"2026-01-01 15:59:30.5+05:30": "the last replayed commit was at 2026-01-01 10:29:30.5+00",
		"2026-01-01 11:00:00+01":      "at 2026-01-01 10:00:00+00; warning: the restored data ends 30m0s before the target",
		"":                            "no commit was replayed after the backup of 2026-01-01 02:30:00+00; warning: the restored data ends 8h",
	} {
		var r recoveryResult
		r.describe(o, backup, parseLogTime(commit))
		if !strings.Contains(r.text, want) || strings.Contains(r.text, "warning") != strings.Contains(want, "warning") {
			t.Errorf("%q: %s", commit, r.text)
		}
	}
}

// diary is a primary whose table has one letter for each commit, and which is restored again and again.
type diary struct {
	*node
	generation string
	restores   int
}

// write commits a letter, and returns a time and an LSN just after it.
func (d *diary) write(letter string) (at, lsn string) {
	d.sql("INSERT INTO diary VALUES ('" + letter + "')")
	return logTime(time.Now()), d.sql("SELECT pg_current_wal_insert_lsn()")
}

const wholeDiary = "SELECT string_agg(letter, '' ORDER BY letter) FROM diary"

// restore checks, restores and starts as a cluster does, and returns the notes and the result.
func (d *diary) restore(o events.RestoreOptions, want string) []string {
	d.t.Helper()
	f := d.CheckRestore(d.ctx(), o, true)
	if len(f.Problems) > 0 {
		d.t.Fatalf("%+v: %q", o, f.Problems)
	}
	o.OldTimeline = d.readOwn(d.ctx(), o).timeline
	d.stop()
	d.must("shelve", d.Shelve(d.ctx(), d.generation))
	o.OldData, _ = d.Shelf(d.generation)
	d.restores++
	d.generation = fmt.Sprint("g", d.restores)
	made, err := d.RestoreBackup(d.ctx(), d.generation, o, &Gauge{})
	d.must(fmt.Sprintf("restore %+v", o), err)
	d.t.Logf("%s %s: %q: %s", o.By, o.Target, f.Notes, made.Result)
	if got := d.startPrimary().sql(wholeDiary); got != want || made.Gap != "" {
		d.t.Fatalf("restored %q, want %q: %+v", got, want, made)
	}
	d.archiveSettles()
	return append(f.Notes, made.Result)
}

func (n *node) archiveSettles() {
	n.t.Helper()
	n.sql("SELECT pg_create_restore_point('archived')")
	file := n.sql("SELECT pg_walfile_name(pg_switch_wal())")
	n.eventually("archives "+file, func() error {
		if n.sql("SELECT count(*) FROM pg_stat_archiver WHERE last_archived_wal >= '"+file+"'") != "1" {
			return errors.New("not yet")
		}
		return nil
	})
}

// nextSecond waits until pgBackRest counts its last backup as earlier than now.
func (n *node) nextSecond() {
	n.sql("SELECT pg_sleep(1.01 - extract(epoch FROM now())::numeric % 1)")
}

func toTime(at string) events.RestoreOptions { return events.RestoreOptions{By: "time", Target: at} }

func TestATimeMeansWhatTheClusterHeldThen(t *testing.T) {
	testset.OnlyAll(t)
	for _, tool := range []string{"pgbackrest", "cp"} {
		t.Run(tool, func(t *testing.T) {
			d, backUp := &diary{}, func() {}
			if tool == "cp" {
				p, archive, backup := archived(t)
				p.restoresFrom(backup, archive)
				d.node = p
			} else {
				s := newShop(t, "repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=secret")
				s.backRest("stanza-create")
				d.node, backUp = s.node, func() { s.backRest("backup"); s.nextSecond() }
			}
			backUp()
			d.sql("CREATE TABLE diary (letter text)")
			a, _ := d.write("a")
			b, lsn := d.write("b")
			d.write("c")
			backUp() // the first restore abandons it
			last, _ := d.write("d")
			d.restore(toTime(a), "a")
			e, _ := d.write("e")
			d.write("f")
			wantFinding(t, d.CheckRestore(d.ctx(), events.RestoreOptions{By: "lsn", Target: lsn}, true).Problems, "--timeline 1", "--timeline 2")
			said := d.restore(toTime(b), "ab")
			wantFinding(t, said, "will follow timeline 1, which the cluster was on at the target")
			wantFinding(t, said, "the last replayed commit was at")
			d.write("g")
			d.restore(events.RestoreOptions{}, "abg")
			d.restore(toTime(e), "ae")
			d.restore(toTime(last), "abcd") // timeline 1 has no later commit

			newHost := d.config()
			newHost.DataDir = pgtest.EmptyDataDir(t)
			for _, cfg := range []Config{d.config(), newHost} {
				o := SideRestore{RestoreOptions: toTime(e), Dir: pgtest.SocketDir(t), Port: cfg.Port%65535 + 1}
				t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
				server, err := cfg.RestoreInto(d.ctx(), o, &Gauge{}, d.log)
				d.must("restore beside", err)
				side := &node{t: t, name: "copy", Manager: &Manager{
					cfg: Config{DataDir: server.DataDir, LocalHost: server.SocketDir, Port: o.Port, Superuser: cfg.Superuser},
				}}
				if got := side.sql(wholeDiary); got != "ae" {
					t.Errorf("the copy has %q", got)
				}
				d.tool("pg_ctl", "stop", "-D", server.DataDir)
			}
		})
	}
}

func TestARestoreStopsBeforeATransactionAndARevertCountsAsHistory(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	d := &diary{node: p}
	d.sql("CREATE TABLE diary (letter text)")
	d.write("a")
	xid := d.sql("INSERT INTO diary VALUES ('b') RETURNING txid_current()")
	d.archiveSettles()
	segment := d.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	again := d.sql("INSERT INTO diary VALUES ('c') RETURNING txid_current()")
	last := logTime(time.Now())
	d.restore(events.RestoreOptions{By: events.BeforeXID, Target: xid}, "a")
	wantFinding(t, d.CheckRestore(d.ctx(), events.RestoreOptions{By: "xid", Target: xid}, true).Notes, "give --timeline 1")
	wantFinding(t, d.CheckRestore(d.ctx(), events.RestoreOptions{By: "xid", Target: again}, true).Problems, "--timeline 1", "--timeline 2")
	during, _ := d.write("d")
	d.write("e")
	d.stop()
	d.must("revert", errors.Join(d.Shelve(d.ctx(), d.generation), d.Unshelve("")))
	d.generation = ""
	control, err := d.Control(d.ctx())
	d.must("read the control file", err)
	d.must("branch", d.PrepareToLead(d.ctx(), control.SystemID, 2))
	d.startPrimary().archiveSettles()
	after, _ := d.write("f")
	d.write("g")
	d.restore(toTime(during), "ad")
	d.restore(toTime(after), "abcf")
	d.restore(events.RestoreOptions{By: "xid", Target: xid, Timeline: "1"}, "ab")

	// The end of what the archive has of an abandoned timeline is not the end of that timeline.
	d.must("lose a segment", os.Remove(filepath.Join(archive, segment)))
	o := SideRestore{RestoreOptions: toTime(last), Dir: pgtest.SocketDir(t), Port: d.config().Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	_, err = d.config().RestoreInto(d.ctx(), o, &Gauge{}, d.log)
	wantFinding(t, []string{fmt.Sprint(err)}, "the archive lacks segment "+segment, "timeline 1 went on")
}

func TestATimelineInPgBackRestsOptionsCounts(t *testing.T) {
	for option, want := range map[string]string{
		"--target-timeline 3": "3", "--recovery-option recovery_target_timeline=4": "4", "--recovery-option=recovery_target=immediate": "",
	} {
		if line, ok := asBackRest(Method{Command: "pgbackrest " + option + " restore"}); !ok || line.timeline() != want {
			t.Errorf("%s: %q, want %q", option, line.timeline(), want)
		}
	}
}
