package pgmgr

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/internal/restore"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// source is a primary with a backup. newHost returns an empty node that bootstraps from it, and writes to the same archive.
type source struct {
	*node
	newHost func() *node
}

func sources() map[string]func(t *testing.T) source {
	return map[string]func(t *testing.T) source{
		"cp": func(t *testing.T) source {
			p, archive, backup := archived(t)
			p.restoresFrom(backup, archive)
			return source{p, func() *node {
				n := emptyNode(t, "n")
				n.restoresFrom(backup, archive)
				n.param("archive_mode", "on")
				n.param("archive_command", "cp %p "+archive+"/%f")
				return n
			}}
		},
		"pgBackRest": func(t *testing.T) source {
			p, b := backedUp(t)
			p.with(func(c *spec.Config) {
				c.RecoveryConf = map[string]string{"restore_command": b.conf(p) + " archive-get %f %p"}
			})
			return source{p, func() *node {
				n := emptyNode(t, "n")
				n.with(func(c *spec.Config) {
					c.Bootstrap = Method{Name: "source", Command: b.conf(n) + " restore", NoParams: true, KeepRecoveryConf: true}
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
					n.with(func(c *spec.Config) { c.BootstrapTarget = &events.RestoreOptions{Timeline: timeline} })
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
				n.with(func(c *spec.Config) { c.Bootstrap.RecoveryConf = target })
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
	refusals := func(n *node) []string {
		f := events.Findings{From: 14, To: 15}
		n.restore.CheckArchive(n.ctx(), true, &f)
		return f.Problems
	}
	p.archiveSettles()
	if got := refusals(p.node); len(got) > 0 {
		t.Errorf("the only cluster is refused: %q", got)
	}
	n := p.newHost()
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	n.startPrimary().archiveSettles()
	p.insert(1)
	p.archiveSettles()
	wantFinding(t, refusals(n), "has written timeline 1 to the stanza shop")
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
	if err := n.Bootstrap(n.ctx()); err == nil || !strings.Contains(err.Error(), lost) || n.config().DataVersion() != 0 {
		t.Fatalf("the bootstrap has passed a gap: %v", err)
	}
	n.with(func(c *spec.Config) { c.AcceptGap = true })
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
	foreign, err := os.ReadFile(p.config().WALPath(name))
	p.must("read the segment", err)
	foreign[100]++
	p.must("archive another", os.WriteFile(archive+"/"+name, foreign, 0o600))
	wantFinding(t, p.CheckRestore(p.ctx(), events.RestoreOptions{}, true).Problems, name, "from a copy")
	o := SideRestore{Dir: pgtest.SocketDir(t) + "/copy", Port: p.config().Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	if _, err := restore.RestoreInto(p.ctx(), p.config(), o, &Gauge{}, p.instance.Log); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("a copy has followed it: %v", err)
	}
}
