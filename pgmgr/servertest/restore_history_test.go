package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// diary is a primary whose table has one letter for each commit, and which is restored again and again.
type diary struct {
	*node
	generation string
	restores   int
}

// write commits a letter, and returns a time and an LSN just after it.
func (d *diary) write(letter string) (at, lsn string) {
	d.sql("INSERT INTO diary VALUES ('" + letter + "')")
	return restore.LogTime(time.Now()), d.sql("SELECT pg_current_wal_insert_lsn()")
}

const wholeDiary = "SELECT string_agg(letter, '' ORDER BY letter) FROM diary"

// restore checks, restores and starts as a cluster does, and returns the notes and the result.
func (d *diary) restore(o events.RestoreOptions, want string) []string {
	d.t.Helper()
	f := d.CheckRestore(d.ctx(), o, true)
	if len(f.Problems) > 0 {
		d.t.Fatalf("%+v: %q", o, f.Problems)
	}
	o.OldTimeline = d.ReadOwn(d.ctx(), o).Timeline
	d.stop()
	d.must("shelve", d.Shelve(d.ctx(), d.generation))
	o.OldData, _ = d.Shelf(d.generation)
	d.restores++
	d.generation = fmt.Sprint("g", d.restores)
	made, err := d.RestoreBackup(d.ctx(), d.generation, o, &pgmgr.Gauge{})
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

			newHost := d.Config()
			newHost.DataDir = pgtest.EmptyDataDir(t)
			for _, cfg := range []pgmgr.Config{d.Config(), newHost} {
				o := restore.SideRestore{RestoreOptions: toTime(e), Dir: pgtest.SocketDir(t), Port: cfg.Port%65535 + 1}
				t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
				server, err := restore.RestoreInto(d.ctx(), cfg, o, &pgmgr.Gauge{}, d.Log)
				d.must("restore beside", err)
				side := &node{t: t, name: "copy", member: withoutKeeper(pgmgr.Config{DataDir: server.DataDir, LocalHost: server.SocketDir,
					Port: o.Port, Superuser: cfg.Superuser})}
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
	last := restore.LogTime(time.Now())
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
	o := restore.SideRestore{RestoreOptions: toTime(last), Dir: pgtest.SocketDir(t), Port: d.Config().Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	_, err = restore.RestoreInto(d.ctx(), d.Config(), o, &pgmgr.Gauge{}, d.Log)
	wantFinding(t, []string{fmt.Sprint(err)}, "the archive lacks segment "+segment, "timeline 1 went on")
}

func TestARevertKeepsTheWALThatWaitsForTheArchive(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p := newNode(t, "p")
	p.param("archive_mode", "on")
	p.param("archive_command", "false")
	p.param("wal_keep_size", "16MB")
	p.startPrimary()
	first := p.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	p.sql("SELECT count(pg_logical_emit_message(true, '', repeat('x', 1 << 20))) FROM generate_series(1, 50)")
	p.stop()
	control, err := p.Control(p.ctx())
	p.must("read the control file", err)
	p.must("branch", p.PrepareToLead(p.ctx(), control.SystemID, 2))
	for _, name := range []string{first, "archive_status/" + first + ".ready"} {
		_, err := os.Stat(p.Config().WALPath(name))
		p.must("find the backlog", err)
	}
}
