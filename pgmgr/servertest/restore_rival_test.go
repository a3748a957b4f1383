package servertest

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// source is a primary with a backup. newHost returns an empty node that bootstraps from it, and writes to the same archive.
type source struct {
	*node
	archive string
	newHost func() *node
}

func sources() map[string]func(t *testing.T) source {
	return map[string]func(t *testing.T) source{
		"cp": func(t *testing.T) source {
			p, archive, backup := archived(t)
			p.restoresFrom(backup, archive)
			return source{p, archive, func() *node {
				n := emptyNode(t, "n")
				n.restoresFrom(backup, archive)
				n.param("archive_mode", "on")
				n.param("archive_command", "cp %p "+archive+"/%f")
				return n
			}}
		},
		"pgBackRest": func(t *testing.T) source {
			p, b := backedUp(t)
			p.with(func(c *pgmgr.Config) {
				c.RecoveryConf = map[string]string{"restore_command": b.conf(p) + " archive-get %f %p"}
			})
			return source{p, b.repo, func() *node {
				n := emptyNode(t, "n")
				n.with(func(c *pgmgr.Config) {
					c.Bootstrap = pgmgr.Method{Name: "source", Command: b.conf(n) + " restore", NoParams: true, KeepRecoveryConf: true}
				})
				n.param("archive_mode", "on")
				n.param("archive_command", b.conf(n)+" archive-push %p")
				return n
			}}
		},
	}
}

func TestARehearsalThatWritesToTheArchiveMisleadsNoRestore(t *testing.T) {
	testset.OnlyAll(t)
	for name, begin := range sources() {
		t.Run(name, func(t *testing.T) {
			p := begin(t)
			p.sql("CREATE TABLE orders AS SELECT generate_series(1, 100)")
			p.archiveSettles()
			restored := func(timeline string) *node {
				n := p.newHost()
				if timeline != "" {
					n.with(func(c *pgmgr.Config) { c.BootstrapTarget = &events.RestoreOptions{Timeline: timeline} })
				}
				n.must("bootstrap", n.Bootstrap(n.ctx()))
				return n.startPrimary()
			}
			if tl := p.ForeignTimeline(p.ctx()); tl != 0 {
				t.Errorf("timeline %d is foreign before the rehearsal", tl)
			}
			rehearsal := restored("")
			rehearsal.sql("DELETE FROM orders")
			rehearsal.archiveSettles()
			rehearsal.stop()
			if tl := p.ForeignTimeline(p.ctx()); tl != 2 {
				t.Errorf("the primary finds the foreign timeline %d", tl)
			}
			p.eventually("archives, although it is idle", func() error {
				return wants(p.sql("SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"), "0")
			})
			p.stop()

			for _, target := range []map[string]string{nil, {"recovery_target_name": "archived"}} {
				n := p.newHost()
				n.with(func(c *pgmgr.Config) { c.Bootstrap.RecoveryConf = target })
				if err := n.Bootstrap(n.ctx()); err == nil || !strings.Contains(err.Error(), "--timeline 1 or --timeline 2") {
					t.Fatalf("a restore to %v has chosen between two histories: %v", target, err)
				}
			}
			for _, timeline := range []string{"1", ""} { // the choice is recorded
				n := restored(timeline)
				if got := n.sql("SELECT count(*) FROM orders"); got != "100" {
					t.Errorf("timeline %q has %s orders", timeline, got)
				}
				n.archiveSettles()
				n.stop()
			}
		})
	}
}

func TestACopyDoesNotUpgradeTheOriginalsStanza(t *testing.T) {
	testset.OnlyAll(t)
	p := sources()["pgBackRest"](t)
	const primary, standby = true, false
	check := func(n *node, role bool) events.Findings {
		f := events.Findings{From: 14, To: 15}
		n.CheckArchive(n.ctx(), role, true, &f)
		return f
	}
	p.archiveSettles()
	if got := check(p.node, primary).Problems; len(got) > 0 {
		t.Errorf("the only cluster is refused: %q", got)
	}
	n := p.newHost()
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	n.startPrimary().insert(1)
	n.archiveSettles()
	wantFinding(t, check(p.node, primary).Problems, "has written timeline 2 to the stanza shop")
	if got := check(p.node, standby).Problems; len(got) > 0 {
		t.Errorf("a standby on an earlier timeline takes its primary for another cluster: %q", got)
	}
	p.insert(1)
	p.archiveSettles()
	for _, role := range []bool{primary, standby} {
		wantFinding(t, check(n, role).Problems, "has written timeline 1 to the stanza shop")
	}

	p.must("lose the share", os.Rename(p.archive, p.archive+".away"))
	t.Cleanup(func() { _ = os.Rename(p.archive+".away", p.archive) })
	wantFinding(t, check(n, primary).Problems, "cannot tell whether another cluster writes")
	wantFinding(t, check(n, standby).Notes, "can't read its archive")
	p.must("get the share back", os.Rename(p.archive+".away", p.archive))

	later := emptyNode(t, "u") // it has the stanza of other data
	later.must("bootstrap", later.Bootstrap(later.ctx()))
	later.param("archive_mode", "on")
	later.param("archive_command", n.sql("SHOW archive_command"))
	original := events.SystemID(p.sql("SELECT system_identifier FROM pg_control_system()"))
	if _, err := later.UpgradeStanza(later.ctx(), original, time.Now().Add(-time.Hour)); err == nil ||
		!strings.Contains(err.Error(), "WAL of the former data from another server") {
		t.Errorf("an upgraded copy has taken the stanza that the original still writes to: %v", err)
	}
	if lacks, err := p.StanzaLacksBackup(p.ctx(), original, 1); lacks || err != nil {
		t.Errorf("the original's backup is not found: %v", err)
	}
	if lacks, err := p.StanzaLacksBackup(p.ctx(), original, 1<<40); !lacks {
		t.Errorf("the original's backup is taken for a later one: %v", err)
	}
	problems := check(later, standby).Problems
	wantFinding(t, problems, "is for other data")
	later.shell(strings.Split(problems[0], "`")[1])
	if got := check(later, standby).Problems; len(got) > 0 {
		t.Errorf("refused after the command that %q advises: %q", problems, got)
	}
	control, err := later.Control(later.ctx())
	p.must("read the control file", err)
	if lacks, err := later.StanzaLacksBackup(later.ctx(), control.SystemID, 0); !lacks {
		t.Errorf("a backup of the former data counts after stanza-upgrade: %v", err)
	}
	_, err = p.UpgradeStanza(p.ctx(), control.SystemID, time.Now().Add(-time.Hour))
	p.must("take back a stanza that nobody has written to", err)
	wantFinding(t, check(later, standby).Problems, "is for other data")
}

func TestABootstrapStaysClosedAfterAGapUntilTheLossIsAccepted(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	lost := p.threeSegments(func() { p.archiveAll(archive) })
	p.insert(1)
	p.archiveAll(archive)
	p.must("make a gap", os.Remove(archive+"/"+lost))
	n := emptyNode(t, "n")
	n.restoresFrom(backup, archive)
	if err := n.Bootstrap(n.ctx()); err == nil || !strings.Contains(err.Error(), lost) || n.Config().DataVersion() != 0 {
		t.Fatalf("the bootstrap has passed a gap: %v", err)
	}
	n.with(func(c *pgmgr.Config) { c.AcceptGap = true })
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	if got := n.startPrimary().sql("SELECT count(*) FROM orders"); got != "2" {
		t.Errorf("%s rows are from before the gap", got)
	}
}

func TestARestoreRefusesASegmentThatACopyHasArchivedOnTheSameTimeline(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	p.archiveAll(archive)
	p.param("archive_command", "false")
	p.stop()
	p.startPrimary().insert(1)
	name := p.sql("SELECT pg_walfile_name(pg_switch_wal())")
	if f := p.CheckRestore(p.ctx(), events.RestoreOptions{}, true); len(f.Problems) > 0 {
		t.Fatal(f.Problems)
	}
	p.must("close the archive", os.Chmod(archive, 0))
	problems := p.CheckRestore(p.ctx(), events.RestoreOptions{}, true).Problems
	p.must("open the archive", os.Chmod(archive, 0o700))
	wantFinding(t, problems, "cannot tell whether a copy", "Permission denied")
	foreign, err := os.ReadFile(p.Config().WALPath(name))
	p.must("read the segment", err)
	foreign[100]++
	p.must("archive another", os.WriteFile(archive+"/"+name, foreign, 0o600))
	wantFinding(t, p.CheckRestore(p.ctx(), events.RestoreOptions{}, true).Problems, name, "from a copy")
	o := restore.SideRestore{Dir: pgtest.SocketDir(t) + "/copy", Port: p.Config().Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	if _, err := restore.RestoreInto(p.ctx(), p.Config(), o, &pgmgr.Gauge{}, p.Log); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("a copy has followed it: %v", err)
	}
}

func TestAForeignTimelineOutlastsAFailingArchiveAndAFailedSwitch(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	const function, segment = "ALTER FUNCTION pg_catalog.", "SELECT pg_walfile_name(pg_current_wal_insert_lsn())"
	finds := func(when string, want events.Timeline, switches bool) {
		t.Helper()
		before := p.sql(segment)
		if tl := p.ForeignTimeline(p.ctx()); tl != want || (p.sql(segment) != before) != switches {
			t.Errorf("%s: timeline %d, and the WAL went from %s to %s", when, tl, before, p.sql(segment))
		}
	}
	p.must("archive a history", os.WriteFile(archive+"/00000002.history", []byte("1\t0/3000000\tno recovery target specified\n"), 0o600))
	p.sql(function + "pg_switch_wal RENAME TO away")
	finds("while the switch fails", 2, false)
	p.sql(function + "away RENAME TO pg_switch_wal")
	finds("at the next check", 2, true)
	p.must("close the archive", os.Chmod(archive, 0))
	finds("while the archive fails", 2, false)
	p.must("repair the archive", errors.Join(os.Chmod(archive, 0o700), os.Remove(archive+"/00000002.history")))
	finds("without the file", 0, false)
}

func TestABootstrapWithItsOwnTargetDoesNotStartUnlessItsTimelineIsChecked(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.archiveAll(archive)
	const beforeTheBackup = "1\t0/1000028\tafter LSN 0/1000000; left timeline 1 at 2026-01-01 00:00:00+00\n"
	p.must("archive a history", os.WriteFile(archive+"/00000002.history", []byte(beforeTheBackup), 0o600))
	n := emptyNode(t, "n")
	n.restoresFrom(backup, archive)
	n.with(func(c *pgmgr.Config) {
		c.Bootstrap.RecoveryConf = map[string]string{"recovery_target_name": "archived"}
	})
	if err := n.Bootstrap(n.ctx()); err == nil || !strings.Contains(err.Error(), "not in the history of timeline 2") {
		t.Errorf("the choice was left to PostgreSQL: %v", err)
	}
}
